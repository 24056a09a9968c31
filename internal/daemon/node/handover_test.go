package node

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

const pair = hot + `
service "web" {
  nodes    = ["a", "b"]
  requires = ["db"]

  process "sleep" {
    start = ["/bin/sleep", "1000"]
  }
}
`

// What requires another service can go only where that one is: it must follow before the daemon ends.
func TestADaemonThatEndsHandsOverWhatRequiresOneAnother(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	if _, err := tr.a.operator.Specs.Apply(ctx, api.ApplyRequest{Order: orderOf("test"), File: "pair.hcl", Text: pair}, nil); err != nil {
		t.Fatal(err)
	}
	active := func(n *Node) (names []string) {
		for _, s := range n.list() {
			if s.IsActive() {
				names = append(names, s.Name)
			}
		}
		return names
	}
	eventually(t, "both are active on one node", func() bool { return len(active(tr.a)) == 2 || len(active(tr.b)) == 2 })
	tr.settled(ctx)
	from := tr.a
	if len(active(tr.b)) == 2 {
		from = tr.b
	}
	from.handOver()
	if left := active(from); len(left) != 0 {
		t.Errorf("still active there: %v", left)
	}
	t.Cleanup(func() { // before the daemons end
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_, _ = tr.a.operator.Services.Service(ctx, api.ServiceRequest{Service: "web", Action: api.ActionStop}, nil)
	})
}

func TestADaemonWaitsForAStandbyThatWasJustDropped(t *testing.T) {
	type attempt struct {
		at                        time.Duration
		progress, mayRejoin, over bool
	}
	const s = time.Second
	for name, attempts := range map[string][]attempt{
		"no standby":               {{at: 0, over: true}},
		"it never reconnects":      {{at: 0, mayRejoin: true}, {at: 9 * s, mayRejoin: true}, {at: 11 * s, mayRejoin: true, over: true}},
		"it becomes unreachable":   {{at: 0, mayRejoin: true}, {at: 2 * s}, {at: 4 * s, over: true}},
		"dropped after a long try": {{at: 0, progress: true}, {at: 30 * s, mayRejoin: true}, {at: 35 * s, mayRejoin: true}},
		"it is dropped again":      {{at: 0, mayRejoin: true}, {at: 9 * s, progress: true, mayRejoin: true}, {at: 20 * s, mayRejoin: true}},
	} {
		var d departure
		began := time.Now()
		for _, a := range attempts {
			if got := d.over(began.Add(a.at), a.progress, a.mayRejoin); got != a.over {
				t.Errorf("%s: after %v the daemon exits: %v", name, a.at, got)
			}
		}
	}
}

// The guard exits only when the last deadline has passed, which can be a whole lease after the daemon has stopped.
func TestADaemonWithALongLeaseExitsWithoutAnError(t *testing.T) {
	tr, _ := newAlone(t)
	tr.apply(t.Context(), `cluster {
  profile = "wan"
  lease   = "4s"
}

service "db" {
  nodes = ["a"]

  process "sleep" {
    start = ["/bin/sleep", "1000"]
  }
}
`)
	eventually(t, "it is active", func() bool { return slices.ContainsFunc(tr.a.list(), (*hosted).IsActive) })
	// The cleanup stops the daemon and checks its result.
}
