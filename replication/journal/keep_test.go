package journal

import (
	"errors"
	"testing"

	"github.com/hanode/hanode/internal/test/faultfs"
)

// fill appends so many bytes, and makes checkpoints when the journal is full, as the stream does.
func (s *scene) fill(t *testing.T, bytes int64) {
	t.Helper()
	tidy := func() { must(t, s.checkpoint(s.is.last()), s.checkpoint(s.is.last()), s.release(s.is.last())) }
	for end := s.j.nextNo + uint64(bytes/small.Segment); s.j.nextNo < end; {
		err := s.append(2, 1500)
		if errors.Is(err, ErrFull) {
			tidy()
			err = s.append(2, 1500)
		}
		must(t, err)
	}
	tidy()
}

func TestWhatAnotherSiteLacksIsKeptWithinItsBound(t *testing.T) {
	s := newScene(t, faultfs.New(1))
	most := 3 * s.j.lim.Max
	s.j.Keep(0, most)
	if s.fill(t, 2*s.j.lim.Max); s.j.First() != 1 {
		t.Errorf("within the bound, the journal begins at %d", s.j.First())
	}
	if s.fill(t, most); s.j.First() == 1 || s.j.Kept() != most {
		t.Errorf("%d bytes are kept from %d on, and the bound is %d", s.j.Kept(), s.j.First(), most)
	}
	s.j.Keep(s.is.last(), most)
	if s.fill(t, 0); s.j.Kept() != 0 {
		t.Errorf("%d bytes are kept that nobody lacks", s.j.Kept())
	}
}

func TestWhatIsKeptGivesWayOnAFullDisk(t *testing.T) {
	fs := faultfs.New(1)
	s := newScene(t, fs)
	fs.Room(2 * small.Size)
	s.j.Keep(0, 1<<40)
	if s.fill(t, 5*small.Size); s.j.First() == 1 {
		t.Error("the disk never was full")
	}
	must(t, s.sync())
	after := fs.Reboot()
	after.Room(100 * small.Segment)
	must(t, s.find(after))
}

func TestTheJournalLeavesSpaceFree(t *testing.T) {
	s := newScene(t, faultfs.New(1))
	files := func() int64 { return int64(len(s.j.segs) + len(s.j.spares) + len(s.j.free)) }
	limit, peak := int64(5), int64(0)
	s.j.LeaveFree(func(int64) int64 {
		peak = max(peak, files())
		return (limit - files()) * small.Segment
	})
	s.j.Keep(0, 1<<40)
	if s.fill(t, 3*small.Size); peak != limit {
		t.Errorf("the journal grew to %d segments, want %d", peak, limit)
	}
	if s.j.wantsSpare() {
		t.Error("a spare segment would exceed the limit")
	}
	for _, c := range []struct{ limit, want int64 }{{12, 12}, {4, 4}, {0, 3}} {
		limit = c.limit
		if s.fill(t, 2*small.Size); files() != c.want {
			t.Errorf("with space for %d segments, the journal has %d, want %d", limit, files(), c.want)
		}
	}

	// Records that are not applied stay, and writes continue.
	applied := s.j.Applied()
	for refused := 0; files() < 8; {
		if err := s.append(2, 1500); err == nil {
			refused = 0
		} else if refused++; !errors.Is(err, ErrFull) || refused > mostRefusals {
			t.Fatalf("attempt %d: %v", refused, err)
		}
		must(t, s.release(s.is.last()))
	}
	if s.j.First() > applied+1 {
		t.Errorf("the journal starts at %d, but only %d is applied", s.j.First(), applied)
	}
}
