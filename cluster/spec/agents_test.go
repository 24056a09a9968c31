package spec

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestAgentsThatCannotRunAreRefusedByName(t *testing.T) {
	for block, want := range map[string]string{
		`process "p" { ocf = "heartbeat:galera" }`:                                        "cannot run heartbeat:galera: it needs Pacemaker's tools",
		`process "p" { ocf = "heartbeat:nfsserver" }`:                                     "cannot run heartbeat:nfsserver: it starts the server with systemctl",
		`check "c" { ocf = "pacemaker:ping" }`:                                            "cannot run pacemaker:ping",
		"process \"p\" {\nocf = \"heartbeat:pgsql\"\nparams = { rep_mode = \"sync\" }\n}": "when rep_mode is set",
		"process \"p\" {\nocf = \"heartbeat:apache\"\nstandby = \"hot\"\n}":               "only on the active node",
		"process \"p\" {\nocf = \"heartbeat:Filesystem\"\neffect = \"processes\"\n}":      "leaves a mount behind",
		"check \"c\" {\nrpc = \"127.0.0.1:111\"\nprogram = \"nsf\"\n}":                    "not a known RPC program",
	} {
		if _, ds := Parse("f", []byte("service \"s\" {\nnodes = [\"a\"]\n"+block+"\n}\n")); !strings.Contains(fmt.Sprintf("%+v", ds), want) {
			t.Errorf("%s: %+v", block, ds)
		}
	}
}

func TestAgentsAndNewChecksNeedTheCurrentFeatureLevel(t *testing.T) {
	for _, block := range []string{`process "p" { ocf = "heartbeat:apache" }`, `check "c" { plugin = ["/bin/true"] }`, `check "c" { disk = "/" }`} {
		s := mustParse(t, "service \"s\" {\nnodes = [\"a\"]\n"+block+"\n}\n")
		if len(NeedsLevel(s, cluster.LevelSites)) != 1 || NeedsLevel(s, cluster.LevelMachines) != nil {
			t.Errorf("%s: %v", block, NeedsLevel(s, cluster.LevelSites))
		}
	}
}
