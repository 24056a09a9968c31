package lab

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/machine"
)

// firstHour is what a person types, in one shell on a, on three machines that Debian was installed on, with nginx and its own unit on the first two.
var firstHour = []string{
	"./hanode init --name a --advertise 10.77.0.1 --cluster shop --start",
	"hanode node add b --ssh root@b",
	"hanode node add w --ssh root@w --witness",
	"for m in a b; do ssh root@$m systemctl disable --now nginx; done",
	"hanode service add web --vip 10.77.0.50/24 --port 80 --systemd nginx",
}

func TestTheFirstHourFromBareMachinesToAProtectedServiceAndItsFirstUpgrade(t *testing.T) {
	ms := machine.Start(t, "a", "b", "w")
	today := programs(t)
	a, b, w := ms[0], ms[1], ms[2]
	a.Copy(filepath.Join(today, "hanode"), "/root/hanode")
	began := time.Now()
	for _, line := range firstHour {
		t.Log(line + "\n" + a.Sh("cd; "+line))
	}
	t.Log(a.Sh("hanode wait web --for protected; hanode status | grep PROTECTED"))
	if took := time.Since(began); len(firstHour) > 5 || took > 3*time.Minute {
		t.Errorf("%d commands, %v: 5 and 3 minutes are promised", len(firstHour), took)
	} else {
		t.Logf("protected after %d commands and %v", len(firstHour), took.Round(100*time.Millisecond))
	}

	a.Copy(calledOtherwise(t, filepath.Join(today, "hanode")), "/root/next")
	web := asks(t, a.Neighbour("10.77.0.60/24"), "10.77.0.50:80")
	b.Write("/etc/systemd/system/hanode.service.d/broken.conf", "[Service]\nExecStart=\nExecStart=/bin/false\n", 0o644)
	out, err := a.Try("sh", "-c", "cd; ./next upgrade run --ssh")
	said := strings.Join(strings.Fields(out), " ")
	if err == nil || !strings.Contains(said, "b did not restart with version 0.2.0; the remaining members were not upgraded") || !strings.Contains(said, "mv /usr/bin/hanode.previous /usr/bin/hanode") {
		t.Fatalf("a daemon that does not start: %v\n%s\n%s", err, out, a.Sh("hanode status"))
	}
	b.Sh("rm -r /etc/systemd/system/hanode.service.d; systemctl daemon-reload; systemctl restart hanode")
	t.Log(a.Sh("cd; ./next upgrade run --ssh"))
	answered(t, web)
	for _, m := range []*machine.Machine{a, b, w} {
		isUpgraded(t, a, m)
	}
}

// TestAReleasedClusterIsUpgradedWhileItServes is for whoever has the programs of a released version: HANODE_RELEASED names their folder.
func TestAReleasedClusterIsUpgradedWhileItServes(t *testing.T) {
	old := os.Getenv("HANODE_RELEASED")
	if old == "" {
		t.Skip("needs the programs of a released version, in the folder HANODE_RELEASED")
	}
	next := calledOtherwise(t, filepath.Join(programs(t), "hanode"))
	ms := machine.Start(t, "a", "b", "w")
	a, b, w := ms[0], ms[1], ms[2]
	for _, m := range []*machine.Machine{a, b} {
		m.Copy(filepath.Join(old, "hanode"), "/usr/bin/hanode")
		m.Write("/etc/site.conf", siteConf, 0o644)
		m.Sh("systemctl disable --now nginx")
	}
	w.Copy(filepath.Join(old, "witness"), "/usr/bin/hanode-witness")
	a.Sh("hanode init --name a --advertise 10.77.0.1 --cluster shop --unit; systemctl enable --now hanode")
	token := func(role string) string {
		return strings.Fields(a.Await(10*time.Second, "hanode token create --role "+role+" 2>/dev/null"))[0]
	}
	b.Sh("hanode join --name b --advertise 10.77.0.2 --unit --token " + token("node") + "; systemctl enable --now hanode")
	w.Sh("hanode-witness join --name w --advertise 10.77.0.3 --unit --token " + token("witness") + "; systemctl enable --now hanode-witness")
	a.Write("/root/site.hcl", siteSpec, 0o644)
	a.Await(20*time.Second, "hanode apply /root/site.hcl")
	a.Await(20*time.Second, "mountpoint /srv/site && echo well > /srv/site/index.html")
	a.Sh("hanode wait web --for protected")

	web := asks(t, a.Neighbour("10.77.0.60/24"), "10.77.0.50:80")
	a.Copy(next, "/root/hanode")
	t.Log(a.Sh("cd; ./hanode upgrade run --ssh"))
	answered(t, web)
	for _, m := range ms {
		isUpgraded(t, a, m)
	}

	web = asks(t, a.Neighbour("10.77.0.61/24"), "10.77.0.50:80")
	t.Log(a.Sh("hanode upgrade finish --yes; hanode wait web --for protected; hanode switchover web --to a; hanode wait web --for protected"))
	a.Sh("grep -x well /srv/site/index.html")
	answered(t, web)
}

// calledOtherwise is the same program under another version: 0.2.0.
func calledOtherwise(t *testing.T, program string) string {
	t.Helper()
	b, err := os.ReadFile(program)
	must(t, err)
	next := filepath.Join(t.TempDir(), "hanode")
	must(t, os.WriteFile(next, bytes.ReplaceAll(b, []byte("0.1.0"), []byte("0.2.0")), 0o755))
	return next
}

func isUpgraded(t *testing.T, from, m *machine.Machine) {
	t.Helper()
	if out := from.Sh("hanode member list --json"); strings.Count(out, `"version":"0.2.0"`) != 3 {
		t.Errorf("not every member runs 0.2.0:\n%s", out)
	}
	if out := m.Sh("ls -A /usr/bin | grep -i hanode"); strings.Contains(out, ".") {
		t.Errorf("something is left on %s:\n%s", m.Name, out)
	}
}
