package specs

import (
	"fmt"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

func TestOnlyTheHoldersBlockReplacesAService(t *testing.T) {
	const old, newer = `service "db" { priority = 1 }`, `service "db" { priority = 2 }`
	for name, x := range map[string]struct {
		state, peer         string
		held, copied, taken bool
	}{
		"paris holds it":                 {api.SiteAway, "paris", true, true, false},
		"neither holds it":               {api.SiteAway, "paris", false, false, false},
		"paris has not heard of a move":  {api.SiteHere, "paris", true, false, false},
		"it is shared with a third site": {api.SiteAway, "oslo", true, false, true},
	} {
		in := inForce{source: old, spec: &cluster.Spec{Services: []cluster.ServiceSpec{{Name: "db"}}}, shared: []snapshot.Shared{{SiteService: api.SiteService{Name: "db", State: x.state}, Peer: x.peer}}}
		if text, _, taken := in.withBlocks("paris", []site.Block{{Service: "db", Text: newer, Held: x.held}}); (text == newer) != x.copied || (taken != nil) != x.taken {
			t.Errorf("%s: %s, %v", name, text, taken)
		}
	}
}

func TestASiteThatWasBuiltAnewDeletesNoService(t *testing.T) {
	in := inForce{source: `service "db" {}`, shared: []snapshot.Shared{{SiteService: api.SiteService{Name: "db", State: api.SiteAway}, Peer: "paris"}}}
	if cmd, err := in.copyOf(&site.Told{Site: "paris"}); cmd != nil || err != nil {
		t.Errorf("paris has never heard of db: %+v, %v", cmd, err)
	}
	if cmd, err := in.copyOf(&site.Told{Site: "paris", Unshared: []string{"db"}}); err != nil || cmd == nil || len(cmd.SpecApply.Remove) != 1 {
		t.Errorf("paris has deleted db: %+v, %v", cmd, err)
	}
}

// Allocations measure the work, because they do not depend on the load of the machine.
func TestCopyingBlocksAllocatesInProportionToTheirNumber(t *testing.T) {
	allocations := func(services int) float64 {
		var blocks []site.Block
		var shared []snapshot.Shared
		for i := range services {
			name := fmt.Sprint("s", i)
			blocks = append(blocks, site.Block{Service: name, Text: fmt.Sprintf("service %q {}", name), Held: true})
			shared = append(shared, snapshot.Shared{SiteService: api.SiteService{Name: name, State: api.SiteAway}})
		}
		return testing.AllocsPerRun(1, func() {
			text, _, _ := new(inForce).withBlocks("paris", blocks)
			in := inForce{source: text, shared: shared}
			if got := in.withAway(&api.ApplyRequest{}); got != text || new(BlockCache).BlockOf(text, "s7") != blocks[7].Text {
				t.Fatalf("copied:\n%s\nadded to an empty file:\n%s", text, got)
			}
		})
	}
	if few, many := allocations(20), allocations(200); many > 20*few {
		t.Errorf("20 services take %v allocations, and 200 take %v", few, many)
	}
}

func TestMembershipIsDeferredOnlyFromLevel6(t *testing.T) {
	next := &cluster.Spec{Services: []cluster.ServiceSpec{{Name: "db", Group: "shop"}, {Name: "web", Group: "shop"}}}
	for level, want := range map[uint64]string{5: "[]", 6: "[web]"} {
		in := inForce{level: level, spec: &cluster.Spec{Services: next.Services[:1]}}
		if got := fmt.Sprint(in.deferred(next)); got != want {
			t.Errorf("level %d defers %s, want %s", level, got, want)
		}
	}
}
