package member

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/test/socketstest"
	"github.com/hanode/hanode/internal/test/tier"
)

// copied is a copy of a member's state directory as it is while the member runs: with the present run's incarnation. It returns what sets the member back to it.
func (h *host) copied() (setBack func()) {
	h.t.Helper()
	kept := filepath.Join(filepath.Dir(h.dir), "copy")
	inc := uint64(h.m.cfg.Dir.Inc)
	h.stop()
	if err := errors.Join(copyDir(h.dir, kept), writeIncarnation(kept, inc+1)); err != nil {
		h.t.Fatal(err)
	}
	h.start()
	eventually(h.t, h.name+" is admitted again", h.joined)
	return func() {
		h.t.Helper()
		h.stop()
		if err := errors.Join(os.RemoveAll(h.dir), os.Rename(kept, h.dir)); err != nil {
			h.t.Fatal(err)
		}
	}
}

func (h *host) degrade(n int) {
	h.t.Helper()
	for i := range n {
		text := fmt.Sprintf("event %d of %d", i, n)            // a retry may commit an event twice
		eventually(h.t, "an event is committed", func() bool { // a slow disk may cost the leader its lead
			o, err := h.m.Commit(h.t.Context(), &state.Command{Who: "test", Event: &state.Event{Kind: "degraded", Text: text}})
			return errors.Join(err, o.Err()) == nil
		})
	}
}

func (h *host) endsAsSetBack() {
	h.t.Helper()
	select {
	case err := <-h.done:
		if !errors.Is(err, ErrSetBack) || !strings.Contains(err.Error(), "hanode member replace "+h.name) {
			h.t.Errorf("%s ends with %v", h.name, err)
		}
	case <-time.After(tier.Hang):
		h.t.Fatalf("%s goes on; admitted: %v", h.name, h.joined())
	}
	h.cancel = nil
	d, err := OpenDir(h.dir)
	if err != nil {
		h.t.Fatal(err)
	}
	defer d.Close()
	if _, err := New(Config{Dir: d, Local: h, Version: "test", Ballast: -1}); !errors.Is(err, ErrSetBack) {
		h.t.Errorf("%s may begin again: %v", h.name, err)
	}
}

func TestAWitnessThatWasSetBackIsNotAdmitted(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, _, w := trio(t)
		setBack := w.copied()
		a.degrade(20)
		setBack()
		w.start()
		w.endsAsSetBack()
	})
}

// Only a has what was committed with the witness' vote while b was off, and a is off when the two others return.
func TestWhatWasCommittedIsNotForgottenWithAMemberThatWasSetBack(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, w := trio(t)
		setBack := w.copied()
		a.degrade(2)
		eventually(t, "b knows how far the log of w is", func() bool {
			return b.m.group.Held()[w.m.serverID] > 0 && b.m.group.Held()[w.m.serverID]+1 >= b.m.group.Position().Applied
		})
		b.stop()
		a.degrade(20)
		a.stop()
		setBack()
		b.start()
		w.start()
		w.endsAsSetBack()
		a.start()
		eventually(t, "a and b are a cluster again", func() bool { return a.joined() && b.joined() })
		eventually(t, "b has all that was committed", func() bool {
			texts := map[string]bool{}
			_ = b.m.On(func(c *decide.Core) {
				for _, e := range c.State().Events {
					if e.Kind == "degraded" {
						texts[e.Text] = true
					}
				}
			})
			return len(texts) == 22
		})
	})
}
