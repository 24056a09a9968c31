package pacemaker

import (
	"errors"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/admin/import/corosync"
)

func requireOutput(t *testing.T, in Input, wants ...string) {
	t.Helper()
	got := strings.Join(strings.Fields(render(mustImport(t, in))), " ")
	for _, want := range wants {
		if !strings.Contains(got, want) || strings.Contains(got, "SECRET") {
			t.Errorf("want %q and no secret in: %s", want, got)
		}
	}
}

func TestTheLeaseFollowsCorosync(t *testing.T) {
	threeNodes := document("", unit("x"), "", "")
	requireOutput(t, parse(t, threeNodes, ""), `lease = "12.1s" }`, "By default, Corosync declares a node lost after 8.03s", "add corosync.conf")
	for totem, wants := range map[string][]string{
		"token: 10000\ntoken_coefficient: 0": {`lease = "33s" }`, "interruption of 22s, and takes over 34.4s", "c.conf:2 otherwise token: 10000", "otherwise quorum"},
		"token: 30000\nconsensus: 36000":     {`lease = "60s" }`, "c.conf:1 not-carried failure detection", "can act sooner"},
		"token_coefficient: 4294967295":      {`lease = "60s" }`},
	} {
		in := parse(t, threeNodes, "")
		var err error
		if in.Corosync, err = corosync.Read("c.conf", "totem {\n"+totem+"\nkey: SECRET\n}\nquorum {\n}\n"); err != nil {
			t.Fatal(err)
		}
		requireOutput(t, in, wants...)
	}
}

func TestAPingCheckWaitsAsLongAsItsResource(t *testing.T) {
	const rule = `<rsc_location rsc="x"><rule score="-INFINITY"><expression attribute="pingd" operation="lt" value="1"/></rule></rsc_location>`
	const monitor = `<operations><op name="monitor" interval="15s" timeout="60s"/></operations></primitive>`
	for list, want := range map[string]string{"": "43s", "dampen=2min": "158s", "dampen=0 attempts=5 timeout=2": "22s"} {
		ping := strings.Replace(ocf("p", "pacemaker:ping", append(strings.Fields(list), "host_list=192.0.2.1")...), "</primitive>", monitor, 1)
		requireOutput(t, parse(t, document("", unit("x")+wrap("clone", "k", ping), rule, ""), ""), `ping = "192.0.2.1" for = "`+want+`"`)
	}
}

func TestCorosyncNamesTheNodesIfTheConfigurationDoesNot(t *testing.T) {
	input := func(second string) Input {
		in := parse(t, "<configuration><resources>"+unit("x")+"</resources></configuration>", "")
		conf, err := corosync.Read("corosync.conf", "totem {\n}\nnodelist {\nnode {\nname: db2\n}\nnode {\n"+second+"\n}\n}\n")
		if err != nil {
			t.Fatal(err)
		}
		in.Corosync = conf
		return in
	}
	requireOutput(t, input("name: db1.example.org"), `nodes = ["db2", "db1"]`)
	requireOutput(t, input("name: db1"), "default of Corosync 3.1")
	if _, err := Import(input("ring0_addr: 192.0.2.1")); !errors.Is(err, ErrNoNodes) {
		t.Errorf("with one name for two nodes: %v", err)
	}
}
