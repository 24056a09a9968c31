package node

import (
	"slices"
	"testing"
	"time"
)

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
