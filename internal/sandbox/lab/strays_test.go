package lab

import (
	"strings"
	"testing"
)

// The resource is the file /run/active, which the agent cannot remove while /run/stuck exists.
func TestAResourceOnTheStandbyNeverGoesUnnoticed(t *testing.T) {
	o := agentOffice(t)
	for _, host := range []string{nodeA, nodeB} {
		o.saves(host, "/usr/lib/ocf/resource.d/local/file", `#!/bin/sh
case $1 in
meta-data) echo '<resource-agent><actions><action name="start"/><action name="stop"/><action name="monitor"/></actions></resource-agent>' ;;
start) touch /run/active ;;
stop) [ ! -e /run/stuck ] && rm -f /run/active ;;
monitor) [ -e /run/active ] || exit 7 ;;
esac`)
		o.must(host, "chmod 755 /usr/lib/ocf/resource.d/local/file")
	}
	fails := func(command, want string) {
		t.Helper()
		if out, exit := o.tries(nodeA, command); exit == 0 || !strings.Contains(wordsOf(out), want) {
			t.Fatalf("%s: exit status %d, want %q in:\n%s", command, exit, want, out)
		}
	}
	o.savesSpec(o.powerSwitch(), "fence = \"required\"\nprocess \"p\" {\nocf = \"local:file\"\n}")
	o.must(nodeB, "touch /run/active")
	fails("hanode apply app.hcl --yes", "already active")
	o.must(nodeB, "rm /run/active")
	o.types(nodeA, "hanode apply app.hcl --yes && hanode wait app --for protected && test -e /run/active")

	o.must(nodeB, "touch /run/stuck /run/active")
	fails("hanode verify app", "the resource of process p")
	o.sees(nodeA, "hanode alarm list", "fence-unverified", agentWait)
	o.sees(nodeA, "hanode status", "DEGRADED", agentWait)

	o.types(nodeA, "hanode service stop app --yes")
	o.types(nodeA, "timeout 3 hanode service start app; test ! -e /run/active")
	o.must(nodeB, "rm /run/stuck")
	o.types(nodeA, "hanode wait app --for protected && test -e /run/active")
	o.types(nodeB, "test ! -e /run/active")
	o.sees(nodeA, "hanode events | tr -s ' \\n' ' '", "was active on b", agentWait)
}
