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
