package memory_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/memory/region"
)

func TestARegionMayBeClosedBeforeItsCheckpointIsRefused(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	r := open(t, app, "more", region.Options{Size: 8192})
	l.gen++
	l.inSync = l.inSync.With(3) // who is not there
	l.tell(a, b)
	put(r, 0, 1)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	l.lead(t, b, a) // the answer comes now
	if err := app.Heartbeat(); err != nil {
		t.Error(err)
	}
}

func TestTheRegionsOfAGroupSayThatTheirLeaseRanOutUntilANewTenure(t *testing.T) {
	l, a, _ := pair(t, func(c *memory.Config) {
		c.Regions = append(slices.Clone(specs), memory.Spec{Name: "small", Size: 4096, Checkpoint: "async"})
	})
	app := dial(t, a)
	x, y := open(t, app, "more", region.Options{Size: 4096}), open(t, app, "small", region.Options{Size: 4096})
	a.page.Set(l.epoch, 1, page.Active) // the lease is over
	if err := app.Checkpoint(x, y); err != nil {
		t.Fatal(err)
	}
	if err := app.Heartbeat(); err != nil { // answered after the checkpoint
		t.Fatal(err)
	}
	a.page.Set(l.epoch, 1<<62, page.Active)
	if err := app.Checkpoint(x, y); !errors.Is(err, region.ErrFenced) {
		t.Errorf("a checkpoint was refused, and the next one says %v", err)
	}
	for _, r := range []*region.Region{x, y} { // a server that saw its lease end acts no more in that tenure
		if err := r.Wait(); err != nil && !errors.Is(err, region.ErrFenced) {
			t.Errorf("the next word is %v", err)
		}
	}
}

// The memory of an application that was standby when its server ended is that of some image. If the new server leads already, that must not pass for the newest.
func TestAStandbyThatComesBackToAnActiveServerHasTheNewestImage(t *testing.T) {
	for _, language := range []string{"go", "c", "python"} {
		t.Run(language, func(t *testing.T) {
			l, a, b := pair(t)
			r := open(t, dial(t, a), "calls", region.Options{Size: 8192})
			hot := drive(t, language)
			hot.do("db", "dial %s", b.sock)
			hot.do("8192", "open calls 8192 0 0 0")
			b.end(t)
			l.gen++
			l.inSync = l.inSync.Without(b.no)
			l.second = l.second.With(b.no)
			l.tell(a)
			put(r, 4096, 2)
			if err := r.Checkpoint(); err != nil {
				t.Fatal(err)
			}
			aside := filepath.Join(b.dir, "aside.sock")
			b2 := start(t, 2, b.dir, func(c *memory.Config) { c.Socket, c.Self = aside, l.run(b.no) })
			l.tell(b2)
			connect(t, a, b2)
			l.inSyncNow(t, a, b2)
			l.lead(t, b2, a)
			if err := os.Rename(aside, b.sock); err != nil {
				t.Fatal(err)
			}
			hot.do("", "redial")
			hot.do("", "active")
			hot.do("2", "get calls 4096")
		})
	}
}
