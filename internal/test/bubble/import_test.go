package bubble_test

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/admin/import/cib"
	"github.com/hanode/hanode/internal/admin/import/pacemaker"
	"github.com/hanode/hanode/internal/test/bubble"
)

// Corosync's defaults tolerate 6.6 s on two nodes.
func TestAnImportedClusterFencesNoSoonerThanCorosync(t *testing.T) {
	for _, fence := range []string{"try", "required"} {
		t.Run(fence, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				root, err := cib.Read([]byte(`<configuration><nodes><node uname="a"/><node uname="b"/></nodes><resources/></configuration>`))
				w.Must(err)
				imported, err := pacemaker.Import(pacemaker.Input{CIB: root})
				w.Must(err)
				_, services, _ := strings.Cut(dbSpec(`fence = "`+fence+`"`, fenceDevice), "\n")
				a := w.Site("paris", "a", "b", "w")[0]
				power := newPowerSwitch(w, a)
				a.Apply(imported.Spec + services)
				awaitProtected(w, a)
				epoch := a.Service("db").Epoch

				// Renewals are 1650 ms apart, and each round starts 550 ms later in that interval.
				for round := range 3 {
					w.Isolate(a)
					time.Sleep(6590 * time.Millisecond)
					w.Heal()
					time.Sleep(3860 * time.Millisecond)
					if power.off.Load() || w.RunsOn("db") != "a" || a.Service("db").Epoch != epoch {
						w.Fatalf("interruption %d has restarted or moved db: it runs on %q, and a is off: %v", round+1, w.RunsOn("db"), power.off.Load())
					}
				}
				w.Isolate(a)
				if time.Sleep(12 * time.Second); w.RunsOn("db") != "b" || !power.off.Load() {
					w.Errorf("12 s after a lasting failure, db runs on %q, and a is off: %v", w.RunsOn("db"), power.off.Load())
				}
			})
		})
	}
}
