package lab

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// plainDB is a service with one volume. NODES and MORE are replaced by the tests.
const plainDB = `cluster {
  profile = "normal"
}
service "db" {
  nodes = [NODES]
  MORE
  process "idle" {
    start = ["/bin/sleep", "infinity"]
    ready = "started"
  }
}
`

const plainVolume = `volume "data" { path = "/srv/db" }`

// dbFile writes a spec on a host and returns the command that applies it.
func (o *office) dbFile(host, nodes string, blocks ...string) string {
	o.Helper()
	text := strings.NewReplacer("NODES", nodes, "MORE", strings.Join(blocks, "\n")).Replace(plainDB)
	must(o.T, os.WriteFile(o.at(host, "/root/db.hcl"), []byte(text), 0o600))
	return "hanode apply db.hcl --yes"
}

// risks checks the verdict and the text of a command's plan, and the services that it must discard.
func (o *office) risks(host, command, verdict, words string, discard ...string) api.Plan {
	o.Helper()
	var p api.Plan
	must(o.T, json.Unmarshal([]byte(o.types(host, command+" --plan --json 2> /dev/null")), &p))
	if p.Risk.Verdict != verdict || !strings.Contains(p.Risk.Text, words) || !slices.Equal(p.Discard, discard) {
		o.Errorf("on %s, %s: risk %+v and discard %v, want %s, %q and %v", host, command, p.Risk, p.Discard, verdict, words, discard)
	}
	return p
}

// activeWith waits until db is writable on a host, and checks that it has the files that writes made.
func (o *office) activeWith(host string, files ...string) {
	o.Helper()
	o.sees(host, "grep -q ' /srv/db ' /proc/mounts && touch /srv/db/probe && echo writable-$?", "writable-0", siteWait)
	for _, name := range files {
		o.tells(host, "cat /srv/db/"+name, 0, name)
	}
}

func (o *office) bothUp() {
	o.Helper()
	o.until("a and b hear each other", siteWait, func() bool {
		out, _ := o.sh(nodeA, "hanode volume status db")
		back, _ := o.sh(nodeB, "hanode volume status db")
		return strings.Contains(out, "standby") && strings.Contains(back, "standby") && !strings.Contains(out+back, "it is unreachable")
	})
}

// Each command that takes a replica out of a service is refused while that would lose data, and
// the remedy that the refusal names works.
func TestCommandsKeepTheLastCompleteReplica(t *testing.T) {
	alongside(t)
	o := openOffice(t, t.Context(), programs(t))
	o.types(nodeA, initParis)
	o.opens("Joining without ssh").rest()
	o.types(nodeA, o.dbFile(nodeA, `"a"`, plainVolume))
	o.activeWith(nodeA)
	o.writes(nodeA, "first")
	o.sees(nodeA, "hanode leave --force --plan", "At risk", siteWait) // refused until the votes of b and w have settled

	o.exchangesAllNodes()
	o.refusesToDropTheNewestReplica()
	o.removesADeadNode()
}

func (o *office) exchangesAllNodes() {
	o.risks(nodeA, "hanode leave --force", api.RiskLost, "the only consistent replica of db, on a", "db")
	o.tells(nodeA, "hanode leave --force --yes", api.ExitRefused, "add another node to db")
	o.tells(nodeA, o.dbFile(nodeA, `"b"`, plainVolume), api.ExitRefused, `First apply nodes = ["a", "b"]`)
	o.types(nodeA, o.dbFile(nodeA, `"a", "b"`, plainVolume)+" && hanode wait db --for protected")
	o.risks(nodeB, "hanode switchover db", api.RiskNothing, "the data for db is also on b")
	o.risks(nodeB, "hanode member drain a", api.RiskNothing, "the data for db is also on b")

	apply := o.dbFile(nodeA, `"b"`, plainVolume)
	o.types(nodeA, "hanode pause db --yes")
	o.tells(nodeA, apply, api.ExitRefused, "hanode resume db")
	o.types(nodeA, "hanode resume db --yes")
	o.risks(nodeA, apply, api.RiskNothing, "the data for db is also on b")
	o.types(nodeA, apply)
	o.activeWith(nodeB, "first")
	o.types(nodeA, o.dbFile(nodeA, `"b", "a"`, plainVolume)+" && hanode wait db --for protected")
}

func (o *office) refusesToDropTheNewestReplica() {
	o.types(nodeA, "systemctl stop hanode")
	o.writes(nodeB, "second")
	o.tells(nodeB, "hanode service stop db --plan", api.ExitDone, "b may remain the only node with all of its data")
	o.types(nodeB, "hanode service stop db --yes")
	o.risks(nodeB, o.dbFile(nodeB, `"b"`, plainVolume), api.RiskUnknown, "the current data for db is on b")
	o.types(nodeA, "systemctl start hanode")
	o.bothUp()

	const lost = "of db on b that no remaining replica has"
	for host, commands := range map[string][]string{nodeA: {"member remove b", "member remove b --force", "member replace b"}, nodeB: {"leave", "leave --force"}} {
		for _, command := range commands {
			o.risks(host, "hanode "+command, api.RiskLost, lost, "db")
			o.tells(host, "hanode "+command+" --yes", api.ExitRefused, "hanode service start db")
		}
	}
	o.tells(nodeA, "hanode member remove b --yes --discard web", api.ExitRefused, "--discard db")
	o.tells(nodeA, "hanode token create --replace b", api.ExitRefused, "hanode member replace b --discard db")
	o.tells(nodeA, o.dbFile(nodeA, `"a"`, plainVolume), api.ExitRefused, "would have no in-sync replica")
	o.tells(nodeA, o.dbFile(nodeA, `"b", "a"`)+" --plan", api.ExitDone, "db will no longer have volumes")
	o.tells(nodeA, "hanode apply db.hcl --discard db", api.ExitUsage, "--yes")
	o.types(nodeA, "hanode member replace b --discard db --yes")
	o.tells(witnessHost, "./bin/hanode join --data /root/new --name b --advertise 10.0.0.13:7500 --token "+o.token, api.ExitRefused, "the only in-sync replica of db")

	o.types(nodeB, "systemctl stop hanode")
	o.sees(nodeA, "hanode member remove b --plan", "b is unreachable and may have writes of db", 30*time.Second)
	o.tells(nodeA, "hanode member remove b --yes", api.ExitRefused, "bring b back")
	o.types(nodeB, "systemctl start hanode")
	o.types(nodeA, "hanode service start db && hanode wait db --for in-sync")
}

func (o *office) removesADeadNode() {
	o.types(nodeA, "hanode wait db --for protected")
	o.switchesOff(nodeB)
	o.activeWith(nodeA, "first", "second")
	o.risks(nodeA, "hanode member remove b", api.RiskUnknown, "the current data for db is on a")
	o.tells(nodeA, "hanode member remove b --yes", api.ExitDone, "the spec still refers to b (service db)")
	o.types(nodeA, o.dbFile(nodeA, `"a"`, plainVolume))

	o.types(nodeA, "hanode service stop db --yes")
	o.types(nodeA, o.dbFile(nodeA, `"a"`)+" --discard db")
	o.types(nodeA, "hanode volume release db/data --yes")
	o.tells(nodeA, "cat /srv/db/second", 0, "second")
}

// The second site is lost and replaced by one of another name. The steps that apply names lead to a
// site that takes the service over.
func TestAReplacedSecondSiteTakesOver(t *testing.T) {
	onlyForTroubles(t)
	o := twoOffices(t)
	o.opens("Link two sites").rest()
	o.types(nodeA, o.dbFile(nodeA, `"a", "b"`, plainVolume, `remote "lyon" {}`))
	o.activeWith(nodeA)
	o.writes(nodeA, "first")
	o.followed()
	o.risks(nodeB, o.dbFile(nodeB, `"a", "b"`, plainVolume), api.RiskNothing, "the data for db is also on a")
	o.tells(nodeA, "hanode site remove lyon --guest c --yes", api.ExitRefused, "c is the only linked node of lyon")
	o.risks(lyon, "hanode site remove paris --guest b", api.RiskNothing, "the data for db is also on a")

	o.cutsLine(true)
	o.sees(lyon, "hanode site remove paris --guest a --plan", "a is unreachable and may have writes of db", siteWait)
	o.risks(lyon, "hanode site remove paris", api.RiskUnknown, "may have writes of db")
	o.sees(lyon, "hanode site remove paris --gone-for-good --yes 2>&1 | tr -s '[:space:]' ' '", "hanode site failover db", siteWait)
	o.switchesOff(lyon)
	o.cutsLine(false)

	const nice = "d"
	o.joinsNetwork(nice, 15)
	must(t, os.MkdirAll(o.at(nice, "/root/bin"), 0o755))
	must(t, copyFile(o.at(nodeA, "/root/bin/hanode"), o.at(nice, "/root/bin/hanode")))
	o.types(nice, "install bin/hanode /usr/bin/hanode && hanode init --name d --advertise 10.0.0.15 --cluster nice --site nice --unit && systemctl enable --now hanode")
	o.sees(nice, "hanode status", "nice", siteWait)
	o.types(nodeA, "hanode site invite nice")
	o.types(nice, "hanode site join --token TOKEN")

	o.tells(nodeA, o.dbFile(nodeA, `"a", "b"`, plainVolume, `remote "nice" {}`), api.ExitRefused, "apply db without a remote block, run hanode site remove lyon --permanently")
	o.types(nodeA, o.dbFile(nodeA, `"a", "b"`, plainVolume))
	o.tells(nodeA, o.dbFile(nodeA, `"a", "b"`, plainVolume, `remote "nice" {}`), api.ExitRefused, "lost, run hanode site remove lyon --permanently")
	o.risks(nodeA, "hanode site remove lyon --gone-for-good", api.RiskUnknown, "the current data for db is on")
	o.types(nodeA, "hanode site remove lyon --gone-for-good --yes")
	o.types(nodeA, "hanode apply db.hcl --yes")
	o.writes(o.dbActive(), "second")
	o.sees(nice, "cat /srv/db/second 2> /dev/null", "second", siteWait)
	o.until("nice can take over", siteWait, func() bool {
		copies := o.sites(nice).Copies
		return len(copies) == 1 && copies[0].State == "follows" && copies[0].Unable == ""
	})

	o.switchesOff(nodeA, nodeB, witnessHost)
	o.sees(nice, "hanode site failover db --i-have-verified-off=paris --yes && echo taken-$?", "taken-0", siteWait)
	o.activeWith(nice, "first", "second")
}
