package platform

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/netid/gate"
)

func TestProbeFindsAGateAndLeavesNothingBehind(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	for _, f := range Probe(t.Context()) {
		t.Logf("%s: %s: %s", f.Name, f.State, f.Found)
		if f.Required || f.Name == Gate && f.State == api.FeatureUnknown {
			t.Errorf("no gate was found: %+v", f)
		}
	}
	root, err := cgroup.Open(cgroup.Options{Name: fmt.Sprintf("test-%d", os.Getpid())})
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if self, err := root.Self(); err == nil {
		defer self.Remove()
	}
	if left, _ := filepath.Glob(fmt.Sprintf("%s/hanode-probe-%d", filepath.Dir(root.Path()), os.Getpid())); len(left) > 0 {
		t.Errorf("the probe left the cgroup %s", left[0])
	}
	home, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", os.Getppid()))
	threads, _ := filepath.Glob("/proc/self/task/*/ns/net")
	for _, thread := range threads {
		if ns, err := os.Readlink(thread); err == nil && ns != home {
			t.Errorf("%s stayed in the probe's namespace", thread)
		}
	}
}

func TestOnlyAMissingGateRefusesAMachine(t *testing.T) {
	for _, c := range []struct {
		got         api.Feature
		state, text string
		required    bool
	}{
		{gateOf(gate.Clsact, nil), api.FeatureOK, "clsact", false},
		{gateOf(gate.NFT, nil), api.FeatureLimited, "fastest", false},
		{gateOf("", gate.ErrNotTried), api.FeatureUnknown, "not tested", false},
		{gateOf("", errors.New("refused\nform tcx: x\nform nft: y")), api.FeatureMissing, "(form tcx: x; form nft: y)", true},
		{systemdOf(239, nil), api.FeatureMissing, "systemd 239", false},
		{systemdOf(243, nil), api.FeatureOK, "243", false},
		{systemdOf(0, errors.New("no answer")), api.FeatureUnknown, "no answer", false},
		{mappingsOf(false, true), api.FeatureLimited, "before it is acknowledged", false},
		{mappingsOf(false, false), api.FeatureUnknown, "not tested", false},
		{trackingOf(errors.New("EINVAL")), api.FeatureLimited, "twice the memory", false},
		{NoCgroups("no cgroup can be used (read-only)"), api.FeatureMissing, "(read-only). If the daemon hangs", false},
	} {
		if c.got.State != c.state || c.got.Required != c.required || !strings.Contains(c.got.Text(), c.text) {
			t.Errorf("got %+v, want %s with %q", c.got, c.state, c.text)
		}
	}
}
