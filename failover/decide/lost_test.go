package decide

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

func TestAnImageHasLostNothingOnlyWithEvidenceOfAFlush(t *testing.T) {
	for name, c := range map[string]struct {
		release   *Release
		flushedIn cluster.Epoch
		kept      bool
	}{
		"the daemon was killed":       {},
		"the lease expired":           {release: &Release{}},
		"a restart could not flush":   {release: &Release{What: "restart"}},
		"a restart has flushed":       {release: &Release{What: "restart", Flushed: true}, kept: true},
		"an older version stopped it": {release: &Release{What: "stop"}, kept: true},
		"a shutdown has flushed":      {flushedIn: 1, kept: true},
		"another epoch was flushed":   {flushedIn: 2},
	} {
		k := newBench(t, w)
		spec, err := (&cluster.Spec{Profile: "fast", Services: []cluster.ServiceSpec{{Name: "web", Nodes: []string{"a", "b"}, Run: "active",
			Volumes: []cluster.VolumeSpec{{Name: "data", Mode: "sync-on-fsync", Layout: "image"}}}}}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		k.apply(&state.Command{SpecApply: &state.SpecApply{Base: k.c.State().Spec.N, Compiled: spec}})
		k.grant(0, a)
		if r := c.release; r != nil {
			r.Service, r.Epoch, r.Inc = 1, 1, 1
			k.hear(a, r)
		}
		k.apply(&state.Command{Decision: &state.Decision{Kind: state.KindShutdown, Service: "web", EpochFrom: c.flushedIn}})
		for _, to := range []cluster.MemberNo{a, b} {
			if lost := k.c.lostBy(k.c.find(1), lock.Grant{To: lock.Holder{Node: to}}); strings.HasPrefix(lost, "possibly") == c.kept {
				t.Errorf("%s: a grant to member %d states the loss as %q", name, to, lost)
			}
		}
	}
}
