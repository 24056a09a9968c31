package lab

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/admin/examples"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// verifyVar enables the long tests of verify. It is the number of services with which time and CPU are measured.
const verifyVar = "HANODE_VERIFY"

const verifiedService = `
service "app" {
  nodes = ["a", "b"]
  vip "10.0.0.61/24" {}
  volume "data" {
    path = "/srv/app"
  }
  process "app" {
    start = ["/usr/local/bin/app", "infinity"]
    user  = "app"
  }
  verify "license" {
    exec        = ["/bin/cat", "/etc/app-license"]
    remedy      = "install the license file"
    timeout     = "5s" # it also gives the other checks before a move more time on a busy machine
    before_move = true
  }
}
`

const (
	installApp    = "install /bin/sleep /usr/local/bin/app && touch /etc/app-license"
	removeLibrary = "sed -i 's/libc.so.6/libq.so.6/' /usr/local/bin/app"
)

func verifyOffice(t *testing.T) *office {
	o := forecastOffice(t, 10*time.Minute)
	for _, host := range []string{nodeA, nodeB} {
		o.types(host, installApp+" && echo app:x:4242:4242::/:/bin/false >> /etc/passwd")
	}
	o.addsService(forecastCase{service: "app", spec: verifiedService})
	return o
}

func onlyForVerify(t *testing.T) int {
	services, _ := strconv.Atoi(os.Getenv(verifyVar))
	if services == 0 {
		t.Skip("takes some minutes: make test-verify")
	}
	return services
}

func (o *office) verifies(host, args string) (r api.VerifyReport) {
	o.Helper()
	out, exit := o.sh(host, "hanode verify --json "+args)
	if err := json.Unmarshal([]byte(out), &r); err != nil || len(r.Checks) < 120 || exit != min(r.Counts.Fail, 1) {
		o.Fatalf("hanode verify %s: exit status %d, %v: %.2000s", args, exit, err, out)
	}
	return r
}

// finds waits until verify reports findings in a state, each named by its key. A busy machine can skip a check once.
func (o *office) finds(host, state string, keys ...string) {
	o.Helper()
	for end := time.Now().Add(time.Minute); ; {
		r := o.verifies(host, "")
		missing := slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
			return slices.ContainsFunc(r.Findings(state), func(f api.VerifyFinding) bool { return f.Key() == key })
		})
		if len(missing) == 0 {
			return
		} else if time.Now().After(end) {
			o.Fatalf("%v is not %s: %+v", missing, state, slices.Concat(r.Findings(api.VerifyFail), r.Findings(api.VerifyWarn), r.Findings(api.VerifySkipped)))
		}
	}
}

// checksOfTheTestMachine can fail because of the kernel and the disks that the lab's hosts share with the machine.
var checksOfTheTestMachine = []string{"clock.source", "host.raid", "host.memory-errors", "host.filesystem-errors", "volume.barriers"}

// findsNoFailure waits for a report without failures, in which the given checks are ok.
func (o *office) findsNoFailure(host, args string, ok ...string) {
	o.Helper()
	for end := time.Now().Add(time.Minute); ; {
		r := o.verifies(host, args)
		notOK := slices.DeleteFunc(slices.Clone(r.Checks), func(c api.VerifyCheck) bool { return c.State == api.VerifyOK || !slices.Contains(ok, c.ID) })
		failures := slices.DeleteFunc(r.Findings(api.VerifyFail), func(f api.VerifyFinding) bool { return slices.Contains(checksOfTheTestMachine, f.Check) })
		if len(failures) == 0 && len(notOK) == 0 {
			o.Logf("%+v in %v", r.Counts, r.TookMs.D())
			return
		} else if time.Now().After(end) {
			o.Fatalf("a healthy cluster has the failures %+v; not ok: %+v", failures, notOK)
		}
	}
}

// isRefused waits until the plan of a command is refused, and expects the same of the command.
func (o *office) isRefused(host, command, words string) {
	o.Helper()
	o.Log(o.sees(host, command+` --plan 2>&1 | tr -s ' \n' ' '`, words, 30*time.Second))
	o.tells(host, command+" --yes", api.ExitRefused, words)
}

func TestVerifyFindsFaultsAndRefusesAMove(t *testing.T) {
	o := verifyOffice(t)
	o.findsNoFailure(nodeA, "", "program.libraries", "program.same-ids", "volume.writable", "volume.symlinks", "network.connected", "vip.only-on-active", "user.app.license")

	o.types(nodeB, removeLibrary+" && rm /etc/app-license && sed -i s/:4242:4242:/:4243:4242:/ /etc/passwd")
	o.types(nodeB, "mkdir -p /etc/network/interfaces.d && echo 'address 10.0.0.61/24' > /etc/network/interfaces.d/vip")
	o.types(nodeA, "ln -s /usr/share /srv/app/outside")
	o.finds(nodeB, api.VerifyWarn, "volume.symlinks/app")
	o.finds(nodeA, api.VerifyFail, "program.libraries/app/b", "program.same-ids/app/b", "user.app.license/app/b", "vip.not-configured/app/b")
	screen, _ := o.sh(nodeA, "hanode verify --last --html report.html")
	if o.Log(screen); !strings.Contains(screen, "failed\n\nFAIL  app on b") || !strings.Contains(o.types(nodeA, "cat report.html"), "libq.so.6") {
		t.Error("the failures are not at the top of the output, or not in the HTML report")
	}
	o.isRefused(nodeB, "hanode switchover app", "libq.so.6")
	o.isRefused(nodeA, "hanode member drain a", "libq.so.6")
	o.sees(nodeA, `hanode leave --plan 2>&1 | tr -s ' \n' ' '`, "libq.so.6", 30*time.Second)
	o.sees(nodeA, `hanode leave --plan --skip-verify 2>&1`, "move app to b", 30*time.Second)
	for _, host := range []string{nodeA, nodeB} {
		o.sees(host, "hanode status app", "verify-failed: b failed a check", 30*time.Second)
	}
	o.Log(o.sees(nodeB, "hanode status", "DEGRADED", 30*time.Second))
	o.sees(nodeB, "hanode simulate --runs 2 a dies", "b reports a problem", time.Minute)

	o.types(nodeB, "install /bin/sleep /usr/local/bin/app && sed -i s/:4243:4242:/:4242:4242:/ /etc/passwd")
	o.isRefused(nodeA, "hanode switchover app", "install the license file")
	o.sees(nodeB, "hanode switchover app --plan --skip-verify", "promote b", time.Minute)
	o.types(nodeB, "hanode switchover app --yes --skip-verify")
	o.types(nodeB, "ls /srv/app/outside")
	o.protects("app") // the failures of b do not concern the new standby
}

func TestVerifyRunsOnScheduleAndNeverStopsAFailover(t *testing.T) {
	onlyForVerify(t)
	o := verifyOffice(t)
	o.types(nodeA, `sed -i '/^cluster {/a verify_every = "10s"' ha.hcl && hanode apply --yes ha.hcl`)
	o.types(nodeB, "rm /etc/app-license")
	o.Log(o.sees(nodeB, "hanode alarm list", "verify-failed", time.Minute))
	o.types(nodeB, "touch /etc/app-license; hanode verify")
	o.sees(nodeB, "hanode alarm list | grep -q verify-failed || echo cleared", "cleared", time.Minute)

	o.types(nodeB, "rm /etc/app-license")
	o.isRefused(nodeA, "hanode service avoid app --node a", "install the license file")
	o.sees(nodeA, "hanode switchover app --plan --skip-verify", "promote b", time.Minute)
	o.switchesOff(nodeA)
	o.sees(nodeB, "touch /srv/app/written && ls /srv/.hanode-app/tree", "written", time.Minute)
	o.finds(nodeB, api.VerifyFail, "member.reachable/a", "member.quorum-margin")
	o.finds(nodeB, api.VerifySkipped, "host.kernel/a", "program.libraries/app/a", "clock.offset/a")
	o.sees(nodeB, "hanode alarm list", "verify-failed", time.Minute) // b has taken over the schedule
}

func TestVerifyFindsFaultsOfARealMachine(t *testing.T) {
	onlyForVerify(t)
	o := verifyOffice(t)
	for _, f := range []struct{ key, state, plant, undo string }{
		{"program.noexec/app/b", api.VerifyFail, "mount --bind /usr/local/bin/app /usr/local/bin/app && mount -o remount,bind,noexec /usr/local/bin/app", "umount -l /usr/local/bin/app"},
		{"program.permission/app/b", api.VerifyFail, "chmod 700 /usr/local/bin/app", installApp},
		{"program.format/app/b", api.VerifyFail, "truncate -s 5000 /usr/local/bin/app", installApp},
		{"program.installed/app/b", api.VerifyFail, "rm /usr/local/bin/app", installApp},
		{"program.same-build/app", api.VerifyWarn, "install /bin/cat /usr/local/bin/app", installApp},
		{"vip.arp/app/b", api.VerifyFail, "echo 8 > /proc/sys/net/ipv4/conf/all/arp_ignore", "echo 0 > /proc/sys/net/ipv4/conf/all/arp_ignore"},
		{"parity.sysctls/app", api.VerifyWarn, "echo 77 > /proc/sys/net/core/somaxconn", "true"},
		{"volume.backing-private/app/b", api.VerifyWarn, beneathProtection("chmod 755"), beneathProtection("chmod 700")},
		{"volume.cron-jobs/app", api.VerifyWarn, "mkdir -p /etc/cron.d && echo '0 3 * * * root rm /srv/app/tmp' > /etc/cron.d/app", "rm /etc/cron.d/app"},
		{"volume.connected/app", api.VerifyWarn, "hanode volume disconnect app --node b --yes", "hanode volume connect app --node b"},
	} {
		o.types(nodeB, f.plant)
		o.finds(nodeA, f.state, f.key)
		o.types(nodeB, f.undo)
	}
	o.findsNoFailure(nodeA, "app")
	o.protects("app")
}

func TestVerifyCoversTheOtherSite(t *testing.T) {
	onlyForVerify(t)
	o := twoOffices(t)
	o.linksAndShares()
	o.types(nodeA, "touch /etc/app-license")
	o.types(nodeB, "touch /etc/app-license")
	o.types(lyon, "touch /etc/app-license")
	o.types(nodeA, changedSpec(`/^service "db"/a verify "license" {\n exec = ["/bin/cat", "/etc/app-license"]\n before_move = true\n}`))
	o.sees(lyon, "hanode spec show", "app-license", siteWait)
	o.types(lyon, "hanode wait db --for protected --timeout 50s")
	for _, host := range []string{nodeA, lyon} {
		o.findsNoFailure(host, "", "site.link", "site.replica", "site.owner", "user.db.license", "program.installed")
	}
	o.types(lyon, "rm /etc/app-license")
	o.finds(nodeA, api.VerifyFail, "user.db.license/db/"+lyon)
	o.isRefused(lyon, "hanode site switchover db", "user.db.license")
	o.types(lyon, "hanode site switchover db --yes --skip-verify")
	o.cutsLine(true)
	o.finds(nodeA, api.VerifyFail, "site.link")
	o.finds(nodeA, api.VerifySkipped, "program.installed/db/"+lyon)
}

// hostCPU is the CPU time that all processes of a host have used.
func hostCPU(t *testing.T, h *world.Host) time.Duration {
	stat, err := os.ReadFile(filepath.Join(h.Cgroup(), "cpu.stat"))
	must(t, err)
	var micros time.Duration
	_, err = fmt.Sscanf(string(stat), "usage_usec %d", &micros)
	must(t, err)
	return micros * time.Microsecond
}

// The CPU time includes the command itself, and whatever else the host does meanwhile.
func TestVerifyStaysWithinItsTimeAndCPU(t *testing.T) {
	services := onlyForVerify(t)
	o := verifyOffice(t)
	for i := 1; i < services; i++ {
		o.types(nodeA, fmt.Sprintf(`printf 'service "s%d" {\n nodes = ["a", "b"]\n vip "10.0.0.%d/24" {}\n process "p" {\n start = ["/bin/sleep", "infinity"]\n }\n}\n' >> ha.hcl`, i, 100+i))
	}
	o.types(nodeA, "hanode apply --yes ha.hcl")
	o.findsNoFailure(nodeA, "")
	for range 5 {
		a, b := hostCPU(t, o.world.Host(nodeA)), hostCPU(t, o.world.Host(nodeB))
		r := o.verifies(nodeA, "")
		a, b = hostCPU(t, o.world.Host(nodeA))-a, hostCPU(t, o.world.Host(nodeB))-b
		if t.Logf("%d services: %v, with %v of CPU on a and %v on b", services, r.TookMs.D(), a, b); r.TookMs.D() > 10*time.Second || max(a, b) > time.Second {
			t.Error("that is more than 10 s, or more than 1 s of CPU on a node")
		}
	}
	for _, flag := range []string{"", " --skip-verify"} {
		var took []time.Duration
		for range 9 {
			began := time.Now()
			o.types(nodeA, "hanode switchover app --plan"+flag)
			took = append(took, time.Since(began))
		}
		slices.Sort(took)
		t.Logf("hanode switchover app --plan%s: median %v", flag, took[len(took)/2])
	}
}

func TestVerifySkipsAMemberOfAnEarlierRelease(t *testing.T) {
	onlyForVerify(t)
	released := os.Getenv("HANODE_RELEASED")
	if released == "" {
		t.Skip("needs HANODE_RELEASED")
	}
	alongside(t)
	bin := t.TempDir()
	for _, program := range []string{"hanode", "witness"} {
		must(t, copyFile(filepath.Join(filepath.Dir(released), program), filepath.Join(bin, program)))
	}
	o := openOffice(t, t.Context(), bin)
	o.types(nodeA, initParis)
	o.opens("Joining without ssh").rest()
	o.types(nodeA, `printf 'cluster {\n profile = "wan"\n}\nservice "app" {\n nodes = ["a", "b"]\n process "p" {\n start = ["/bin/sleep", "infinity"]\n }\n}\n' > ha.hcl; hanode apply --yes ha.hcl`)
	must(t, copyFile(filepath.Join(programs(t), "hanode"), o.at(nodeA, "/root/bin/new")))
	o.types(nodeA, `install bin/new "$(command -v hanode)" && systemctl restart hanode`)
	o.protects("app")
	o.finds(nodeA, api.VerifySkipped, "program.installed/app/b")
	o.sees(nodeA, "hanode verify", "b runs a version of hanode that has no verify", time.Minute)
	for range 2 { // to the older member, and from it
		o.protects("app")
		o.Log(o.types(nodeA, "hanode switchover app --yes"))
	}
}

// HANODE_VERIFY_EXAMPLES names examples, separated by commas.
func TestVerifyFindsNoFailureInTheExamples(t *testing.T) {
	if onlyForVerify(t); os.Getenv("HANODE_DEBS") == "" {
		t.Skip("downloads packages: make test-verify")
	}
	wanted := strings.Split(cmp.Or(os.Getenv("HANODE_VERIFY_EXAMPLES"), "postgres,mariadb,redis,nginx,haproxy,dns,samba"), ",")
	packs := map[string][]string{"postgres": {"postgres.version", "postgres.data-replicated", "postgres.durability"}, "mariadb": {"mariadb.data-replicated"},
		"redis": {"redis.durability", "app.reachable"}, "nginx": {"nginx.foreground"}, "haproxy": {"haproxy.config"}, "dns": {"bind.config"}, "samba": {"samba.config"}}
	o := forecastOffice(t, 30*time.Minute)
	for _, c := range forecastCases {
		if !slices.Contains(wanted, c.name) {
			continue
		}
		o.Run(c.name, func(t *testing.T) {
			at := *o
			at.T, c.edit = t, ""
			at.setsUp(examples.Find(c.name), c.pkg)
			at.addsService(c)
			defer at.types(nodeA, "hanode apply --yes --remove "+c.service+" before.hcl")
			at.findsNoFailure(nodeA, c.service, append(packs[c.name], "app.config-present", "program.libraries")...)
			at.switchesOver(c.service)
		})
	}
}

// beneathProtection runs a command on the backing directory of app, in a mount namespace where it is writable.
func beneathProtection(command string) string {
	return "unshare --mount sh -c 'umount $0 && " + command + " $0' /srv/.hanode-app"
}
