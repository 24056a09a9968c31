package spec

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestVerifySettingsNeedTheCurrentLevel(t *testing.T) {
	const block = "verify \"v\" {\n exec = [\"/bin/true\"]\n}\n"
	for _, text := range []string{block, "cluster {\n verify_every = \"24h\"\n}\n", "cluster {\n verify_ignore = [\"host.load@a\"]\n}\n", "service \"db\" {\n nodes = [\"a\"]\n vip \"10.0.0.5/24\" {}\n" + block + "}\n"} {
		s, diags := Parse("ha.hcl", []byte(text))
		if s == nil || len(NeedsLevel(s, cluster.LevelMachines-1)) != 1 || len(NeedsLevel(s, cluster.LevelMachines)) != 0 {
			t.Errorf("%s: %v", text, diags)
		}
	}
}

func TestAVerifyBlockThatCouldNeverRefuseAMoveIsRefused(t *testing.T) {
	for keys, want := range map[string]string{"before_move = true\non = \"active\"": "cannot be combined with on", "before_move = true\nseverity = \"warn\"": "cannot be combined with severity", "timeout = \"6s\"": "timeout"} {
		_, diags := Parse("ha.hcl", []byte("service \"db\" {\nnodes = [\"a\"]\nvip \"10.0.0.5/24\" {}\nverify \"v\" {\nexec = [\"/bin/true\"]\n"+keys+"\n}\n}\n"))
		if !strings.Contains(fmt.Sprint(diags), want) {
			t.Errorf("%s: %v", keys, diags)
		}
	}
}
