package lab

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// TestTheRunbookIsRightWordForWord plays the guides and troubleshooting pages on bare hosts: it makes the fault, and then does what the page says, in its order. What
// is typed comes out of the page, and screens must be like those that it shows.
func TestTheRunbookIsRightWordForWord(t *testing.T) {
	playPages(t, []playedPage{
		{"First steps", (*reader).readsAll}, {"A node is unreachable", nodeLost}, {"The witness is unreachable", witnessLostPage}, {"The daemon is not running", daemonDead}, {"Cold start", coldStart},
		{"Draining a node", maintenance}, {"Upgrading over SSH", upgradePage}, {"A failover is waiting for approval", waitingForAPerson}, {"Replacing a member", replacing}, {"No quorum", bothLost},
		{"Remote access", alice}, {"Starting the console", console}, {"Certificates", (*reader).readsAll}, {"Collecting diagnostics", (*reader).readsAll}, {"Changing a member's address", anotherAddress},
		{"Removing a member", removing}, {"Creating a backup", restoring},
	})
}

// TestTheRunbookOfVolumesIsRightWordForWord does the same with the pages about a service that gets data, whose copy is lost, and that gives them back.
func TestTheRunbookOfVolumesIsRightWordForWord(t *testing.T) {
	playPages(t, []playedPage{
		{"Migration steps", fromKeepalived}, {"Editing the spec", changingTheSpec}, {"A service fails to start", doesNotRun}, {"Replicating an existing directory", becomesAVolume},
		{"A volume's disk is lost", diskOfAVolume}, {"Turning a volume back into a directory", givenBack},
	})
}

type playedPage struct {
	title string
	play  func(*reader)
}

func playPages(t *testing.T, pages []playedPage) {
	t.Helper()
	quickOffice(t, 8*time.Minute).plays(pages)
}

func (o *office) plays(pages []playedPage) {
	for _, p := range pages {
		ok := o.Run(p.title, func(t *testing.T) {
			at := *o
			at.T = t
			p.play(at.opens(p.title))
			o.token = at.token
		})
		if !ok && !o.well() {
			return // the next page begins with a cluster that is
		}
	}
}

// well says whether a cluster that a failed page has left becomes protected.
func (o *office) well() bool {
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		if o.world.Host(nodeA).Alive() && o.world.Host(nodeB).Alive() {
			if out, _ := o.sh(nodeA, "hanode status"); strings.Contains(out, "PROTECTED") {
				return true
			}
		}
	}
	return false
}

// quickOffice is an office in which somebody has followed the quick start.
func quickOffice(t *testing.T, within time.Duration) *office {
	t.Helper()
	alongside(t)
	ctx, cancel := context.WithTimeout(t.Context(), within)
	t.Cleanup(cancel)
	o := openOffice(t, ctx, programs(t))
	r := o.opens("Quick start")
	if hasSSH() {
		o.opensDoors()
	} else {
		r.upTo("hanode node add")
		r.left = r.left[2:]
		o.opens("Joining without ssh").rest()
	}
	r.rest()
	return o
}

func (r *reader) readsAll() {
	r.Helper()
	r.rest()
}

func (r *reader) protected() {
	r.Helper()
	r.sees(r.node(), "hanode status", "PROTECTED", 40*time.Second)
}

// node is a node that is on.
func (r *reader) node() string {
	if r.world.Host(nodeB).Alive() {
		if _, exit := r.sh(nodeB, "hanode status --local"); exit == 0 {
			return nodeB
		}
	}
	return nodeA
}

// active is where web is.
func (r *reader) active() string {
	r.Helper()
	out := r.sees(r.node(), "hanode status --json", `"active":"`, 30*time.Second)
	_, rest, _ := strings.Cut(out, `"active":"`)
	name, _, _ := strings.Cut(rest, `"`)
	return name
}

func (r *reader) dies(host string) {
	r.Helper()
	must(r.T, r.world.Host(host).Die(r.ctx))
}

// on switches a machine on without its daemon.
func (o *office) on(host string) {
	o.Helper()
	must(o.T, o.world.Host(host).Start(o.ctx))
	o.furnish(host)
}

// boots switches a machine on again; its units were enabled.
func (r *reader) boots(host string) {
	r.Helper()
	r.on(host)
	if out, exit := r.sh(host, "cd "+wantsDir+" && systemctl start *"); exit != 0 {
		r.Fatal(out)
	}
}

// stays waits until the group has agreed that the active goes on without the witness: five seconds after its loss. A witness that returns before that lets the standby take over.
func (r *reader) stays(host string) {
	r.Helper()
	r.sees(host, "hanode events --service web -n 1", "the witness is unreachable", 30*time.Second)
}

// onA is how a page begins: hours after the one before, so that its failovers do not count any more.
func (r *reader) onA() {
	r.Helper()
	r.sh(r.node(), "hanode service clear web --yes") // refused where nothing has happened
	if r.active() != nodeA {
		r.types(nodeB, "hanode switchover web --to a --yes")
	}
	r.protected()
}

func (r *reader) isOn(node string) {
	r.Helper()
	if on := r.active(); on != node {
		r.Errorf("web is on %s, not on %s", on, node)
	}
}

// adds applies the spec that is in force with more in it.
func (r *reader) adds(more string) {
	r.Helper()
	r.types(nodeA, "hanode spec show > more.hcl")
	file := r.at(nodeA, "/root/more.hcl")
	b, err := os.ReadFile(file)
	must(r.T, err)
	must(r.T, os.WriteFile(file, append(b, more...), 0o644))
	r.types(nodeA, "hanode apply more.hcl")
}

func nodeLost(r *reader) {
	r.onA()
	r.dies(nodeA)
	r.next(1)
	if out := r.says(nodeB, "hanode explain web"); !strings.Contains(out, "seen by") {
		r.Errorf("explain:\n%s", out)
	}
	r.on(nodeA)
	r.says(nodeA, "systemctl start hanode")
	r.protected()
	r.says(nodeB, "hanode failback web")
	r.isOn(nodeA)
}

func witnessLostPage(r *reader) {
	r.dies(witnessHost)
	r.next(1)
	r.types(nodeA, "hanode switchover web") // is promised to work
	r.boots(witnessHost)
	r.says(witnessHost, "systemctl status hanode-witness")
	r.protected()
}

func daemonDead(r *reader) {
	r.onA()
	if out, exit := r.sh(nodeB, "kill -9 $(cat /run/unit-hanode.pid)"); exit != 0 { // and what would start it again
		r.Fatal(out)
	}
	r.next(1)
	if out := r.next(1); !strings.Contains(out, "level=") {
		r.Errorf("the log says nothing:\n%s", out)
	}
	r.next(1)
	r.protected()
}

func coldStart(r *reader) {
	r.onA()
	for _, h := range []string{nodeA, nodeB, witnessHost} {
		r.dies(h)
	}
	r.boots(witnessHost)
	r.boots(nodeB)
	r.sees(nodeB, "hanode status", "active  ", 30*time.Second)
	r.next(1)
	r.boots(nodeA)
	r.protected()
}

func maintenance(r *reader) {
	r.onA()
	r.next(1)
	if out := r.next(1); !strings.Contains(out, "drained") || !strings.Contains(out, "no-standby") {
		r.Errorf("status:\n%s", out)
	}
	r.isOn(nodeB)
	r.next(2)
	r.sees(nodeB, "hanode member list", "drained", 30*time.Second)
	r.next(1)
	r.protected()
	r.next(1)
	r.isOn(nodeA)
	r.opens("Pausing a check").rest()
	r.protected()
	r.opens("Switching over one service").rest()
	pausing := r.opens("Pausing or stopping a service")
	pausing.says(nodeA, "hanode pause web --for 30m")
	pausing.says(nodeA, "hanode resume web")
	pausing.says(nodeA, "hanode service stop web")
	pausing.says(nodeA, "hanode service start web")
	r.protected()
}

func upgradePage(r *reader) {
	r.onA()
	manually := r.opens("Upgrading manually")
	manually.says(nodeA, "hanode upgrade status")
	if hasSSH() {
		r.opensDoors()
		r.packs("hanode", "hanode")
		r.packs("hanode-witness", "witness")
		if out := r.rest(); !strings.Contains(out, "every member runs 0.2.0") {
			r.Errorf("the packages were not installed:\n%s", out)
		}
	} else {
		r.left = nil
	}
	manually.says(nodeB, "systemctl restart hanode")
	r.protected()
	r.opens("Finishing the upgrade").says(nodeB, "hanode upgrade finish")
}

// Of three services on a machine that dies one comes back by itself, one waits for a person, and for one there is no room.
func waitingForAPerson(r *reader) {
	r.onA()
	room := r.opens("No node can take the service")
	before := r.types(nodeA, "hanode spec show 2>/dev/null")
	must(r.T, os.WriteFile(r.at(nodeA, "/root/before.hcl"), []byte(before), 0o644))
	full := strings.Replace(before, `nodes = ["a", "b"]`, "nodes = [\"a\", \"b\"]\n  load = 60\n  priority = 200", 1) + `
node "a" {
  capacity = 200
}
service "batch" {
  nodes = ["a", "b"]
  load  = 60
  process "batch" { start = ["/bin/sleep", "inf"] }
}
service "pay" {
  nodes     = ["a", "b"]
  approvers = ["root"]
  process "pay" { start = ["/bin/sleep", "inf"] }
}
`
	must(r.T, os.WriteFile(r.at(nodeA, "/root/full.hcl"), []byte(full), 0o644))
	r.types(nodeA, "hanode apply full.hcl")
	r.types(nodeA, "hanode wait pay --for active --timeout 20s")
	r.types(nodeA, "hanode wait batch --for active --timeout 20s")
	for _, service := range []string{"pay", "batch"} { // the page begins with all of them on a
		r.sh(nodeA, "hanode switchover "+service+" --to a --yes") // refused where it is there already
	}
	r.dies(nodeA)
	room.rest()
	r.rest()
	r.types(nodeB, "hanode wait pay --for active --timeout 20s")
	r.boots(nodeA)
	r.sees(nodeA, "hanode status", "quorum 3/3", 30*time.Second)
	r.types(nodeA, "hanode apply --remove batch --remove pay before.hcl")
	r.protected()
}

// A state directory is damaged, then one is gone: both members are replaced.
func replacing(r *reader) {
	r.onA()
	r.dies(nodeB)
	must(r.T, os.Remove(r.at(nodeB, "/var/lib/hanode/incarnation")))
	r.on(nodeB)
	if out, exit := r.sh(nodeB, "systemctl start hanode"); exit == 0 {
		r.Errorf("systemctl start: %s", out)
	}
	r.sees(nodeB, "journalctl -u hanode", "incarnation is missing", 30*time.Second)
	r.types(nodeB, "systemctl stop hanode")
	r.opens("The state directory is lost").says(nodeB, "mv /var/lib/hanode /var/lib/hanode.broken")
	r.upTo("hanode member replace w")
	r.protected()
	r.dies(witnessHost)
	must(r.T, os.RemoveAll(r.at(witnessHost, "/var/lib/hanode-witness")))
	r.on(witnessHost)
	r.rest()
	r.protected()
}

func bothLost(r *reader) {
	r.onA()
	r.types(nodeA, "hanode switchover web --to b") // the page shows what a says when the active is gone, and the witness with it
	r.protected()
	r.dies(nodeB)
	r.dies(witnessHost)
	r.next(1)
	r.boots(witnessHost)
	r.sees(nodeA, "hanode status", "quorum 2/3", 30*time.Second)
	r.boots(nodeB)
	r.protected()
	r.onA()
	// The witness, and later the active: nobody takes over by itself; force does.
	r.dies(witnessHost)
	r.stays(nodeA)
	r.dies(nodeA)
	r.sees(nodeB, "hanode status", "NO QUORUM", 30*time.Second) // until then a counts as heard
	r.boots(witnessHost)
	r.sees(nodeB, "hanode status", "quorum 2/3", 30*time.Second)
	if force := "hanode force web --to b --accept-loss"; !r.page.has(force) {
		r.Error("the page does not say how to force")
	} else {
		r.types(nodeB, force+" --yes --i-have-verified-off a --reason 'a is off, seen by hand'")
	}
	r.sees(nodeB, "hanode status --json", `"active":"b"`, 30*time.Second)
	r.boots(nodeA)
	r.protected()
	// hanode recover is refused for the first minute. TestARecoveredClusterServesItsData waits for that, and types the next section.
}

// alice has a machine of her own, with the program and her pass.
func alice(r *reader) {
	r.next(1)
	const machine = "alice"
	r.joinsNetwork(machine, 20)
	must(r.T, os.MkdirAll(r.at(machine, "/root/bin"), 0o755))
	for _, f := range []string{"/root/alice.credential", "/root/bin/hanode"} {
		must(r.T, copyFile(r.at(nodeA, f), r.at(machine, f)))
	}
	must(r.T, os.Chmod(r.at(machine, "/root/alice.credential"), 0o600))
	r.types(machine, "install bin/hanode /usr/bin/hanode")
	if out := r.rest(); !strings.Contains(out, "PROTECTED") {
		r.Errorf("alice sees\n%s", out)
	}
}

// console has alice look at the cluster from her own machine, where she has her pass, and then by way of a node on which the package was installed.
func console(r *reader) {
	const machine = "alice"
	open := r.left[0]
	r.left = r.left[1:]
	r.types(machine, "export BROWSER=/bin/true XDG_RUNTIME_DIR=/run; (setsid "+open.line+" >web.log 2>&1 &)")
	r.sees(machine, "cat web.log", "works once", tier.Timeout(10*time.Second))
	order := r.looksIn(machine, "XDG_RUNTIME_DIR=/run hanode web login", "alice")
	order("do=pause&service=web&for=1m")
	r.sees(nodeB, "hanode events -n 30", "alice (web)", tier.Timeout(10*time.Second))
	order("do=resume&service=web")
	r.sees(nodeB, "hanode status", "PROTECTED", tier.Timeout(10*time.Second))
	r.types(machine, "kill $(pgrep -x -f '"+open.line+"')")

	_, exit := r.sh(nodeA, "getent group hanode")
	r.types(nodeA, "getent group hanode || groupadd --system hanode; useradd --system --user-group --groups hanode --no-create-home hanode-web")
	if exit != 0 {
		r.types(nodeA, "systemctl restart hanode") // the socket belongs to the group from the daemon's start on
		r.protected()
	}
	must(r.T, copyFile("../../../contrib/systemd/hanode-web.service", r.at(nodeA, "/root/hanode-web.service")))
	r.types(nodeA, "mkdir -p /usr/lib/systemd/system; cp hanode-web.service /usr/lib/systemd/system")
	r.next(1)
	r.looksIn(nodeA, r.left[0].line, "root")
	r.left = nil
	r.types(nodeA, "systemctl disable --now hanode-web")
}

// looksIn logs in to a console as a browser does, looks at the first page, and answers with what gives an order there.
func (r *reader) looksIn(host, login, who string) (order func(form string)) {
	r.Helper()
	url := strings.TrimSpace(r.types(host, login))
	site, code, _ := strings.Cut(url, "/login?code=")
	cookie := strings.TrimSpace(r.types(host, "curl -sS -D - -o /dev/null --noproxy '*' -d code="+code+" "+site+"/login | sed -n 's/^Set-Cookie: \\([^;]*\\).*/\\1/p'"))
	page := r.sees(host, "curl -sS -L --noproxy '*' -H 'Cookie: "+cookie+"' "+site+"/", "PROTECTED", tier.Timeout(10*time.Second))
	if !strings.Contains(page, "automatic failover to") || !strings.Contains(page, who) {
		r.Errorf("%s sees\n%s", who, page)
	}
	key := regexp.MustCompile(`/c/[^/"]+/`).FindString(page)
	return func(form string) {
		r.Helper()
		r.types(host, "curl -sS --fail --noproxy '*' -H 'Cookie: "+cookie+"' -d '"+form+"' "+site+key+"order")
	}
}

func anotherAddress(r *reader) {
	r.onA()
	must(r.T, r.world.Host(nodeB).AddAddr(r.ctx, "eth0", "10.0.0.22/24"))
	r.rest()
	r.protected()
	must(r.T, r.world.Host(nodeB).DelAddr(r.ctx, "eth0", "10.0.0.12/24"))
	r.protected()
	if out := r.types(nodeA, "hanode member list"); !strings.Contains(out, "10.0.0.22") {
		r.Errorf("member list:\n%s", out)
	}
}

func removing(r *reader) {
	r.onA()
	r.next(2)
	r.sees(nodeA, "hanode status", "one-vote", 30*time.Second)
	r.rest()
}

// Every member is gone, and so are their disks, but for the backup.
func restoring(r *reader) {
	r.next(1)
	for _, h := range []string{nodeA, nodeB, witnessHost} {
		r.dies(h)
	}
	must(r.T, os.RemoveAll(r.at(nodeA, "/var/lib/hanode")))
	r.on(nodeA)
	restore := r.opens("Restoring a cluster")
	restore.rest()
	restore.says(nodeA, "hanode service start web")
	r.isOn(nodeA)
}

const dbService = `
service "db" {
  nodes = ["a", "b"]
  process "db" {
    start = ["/bin/sleep", "inf"]
  }
}
`

// The address of the quick start is that of a pair of keepalived, whose files take its place in the spec.
func fromKeepalived(r *reader) {
	for file, state := range map[string]string{"lb1.conf": "state MASTER\n  priority 150", "lb2.conf": "state BACKUP\n  priority 100"} {
		must(r.T, os.WriteFile(r.at(nodeA, "/root/"+file), []byte(`global_defs {
  enable_script_security
  script_user root
}
vrrp_script lives {
  script "/bin/true"
}
vrrp_instance web {
  `+state+`
  interface eth0
  virtual_router_id 51
  virtual_ipaddress {
    10.0.0.50/24
  }
  track_script {
    lives
  }
}
`), 0o644))
	}
	for _, host := range []string{nodeA, nodeB} {
		must(r.T, os.WriteFile(r.at(host, "/etc/systemd/system/keepalived.service"), []byte("[Service]\nExecStart=/bin/sleep inf\n"), 0o644))
	}
	r.rest()
	r.protected()
	r.types(nodeA, "hanode spec revert 1")
	r.protected()
}

func changingTheSpec(r *reader) {
	r.edits(nodeA, "cat >> \"$1\" <<'END'"+dbService+"END")
	r.rest()
	r.says(nodeA, "hanode spec show > ha.hcl")
	r.says(nodeA, "hanode apply --plan ha.hcl")
	r.says(nodeA, "hanode apply ha.hcl")
	r.types(nodeA, "hanode wait db --for protected --timeout 20s")
}

func doesNotRun(r *reader) {
	r.adds("\nservice \"once\" {\n  nodes = [\"a\", \"b\"]\n  process \"once\" {\n    start = [\"/bin/sh\", \"-c\", \"echo cannot read once.conf >&2; exit 3\"]\n  }\n}\n")
	r.rest()
	if out := r.says(nodeA, "hanode explain once"); !strings.Contains(out, "cannot read once.conf") {
		r.Errorf("explain does not say why:\n%s", out)
	}
	out := r.says(nodeB, "journalctl -u hanode -g service=once")
	if !strings.Contains(out, "cannot read once.conf") {
		r.Errorf("the log does not say why:\n%s", out)
	}
	r.types(nodeA, "sed 's/exit 3/exec sleep inf/' more.hcl > mended.hcl")
	r.types(nodeA, "hanode apply mended.hcl")
	r.says(nodeA, "hanode service restart once")
	r.types(nodeA, "hanode wait once --for active --timeout 20s")
	r.types(nodeA, "hanode apply --remove once ha.hcl")
}

func becomesAVolume(r *reader) {
	r.types(nodeA, "mkdir /srv/db && echo text > /srv/db/f")
	r.edits(nodeA, `sed -i '/^service "db"/a volume "data" { path = "/srv/db" }' ha.hcl`)
	r.rest()
	r.hold("/srv/db/f", nodeA, nodeB)
}

func (r *reader) hold(file string, hosts ...string) {
	r.Helper()
	for _, host := range hosts {
		if out, _ := r.sh(host, "cat "+file); out != "text\n" {
			r.Errorf("%s on %s: %s", file, host, out)
		}
	}
}

func diskOfAVolume(r *reader) {
	r.types(nodeB, "systemctl stop hanode")
	r.types(nodeB, "rm -r /srv/.hanode-db")
	r.types(nodeB, "systemctl start hanode")
	r.sees(nodeB, "hanode status", "volume  the data of db is not available on this node", 30*time.Second)
	r.rest()
	r.hold("/srv/db/f", nodeB)
}

func givenBack(r *reader) {
	r.edits(nodeA, `sed -i '/volume "data"/d' ha.hcl`)
	r.rest()
	r.hold("/srv/db/f", nodeA, nodeB)
}
