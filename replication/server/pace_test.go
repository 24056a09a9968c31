package server

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

func TestUnsyncedWritesStayWithinHalfAJournalOfTheStandby(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.a.spec.Volumes[0].Mode, b.b.spec.Volumes[0].Mode = "sync-on-fsync", "sync-on-fsync"
		a, _ := b.pair()
		b.partition()
		large := strings.Repeat("x", 1<<20)
		for i := range a.spec.Volumes[0].JournalSize / 2 * 3 / 4 >> 20 {
			a.renew(time.Minute)
			a.write(fmt.Sprint(i), large)
		}
		done := a.startWrite("next", large)
		b.wantBlocked(done)
		a.write("log", "a small write does not wait yet")
		b.facts.Gen, b.facts.InSync = b.facts.Gen+1, cluster.SetOf(1)
		b.publish()
		b.must(b.await(done))
	})
}
