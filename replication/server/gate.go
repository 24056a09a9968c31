package server

import (
	"fmt"
	"syscall"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/page"
)

var errGate = fmt.Errorf("the lease of this node has expired: %w", syscall.EIO)

// epochLag is how long the page may name an epoch that the facts have not said yet. The daemon writes the page first and tells the facts at once, but a busy machine may take its
// time to bring them here.
const epochLag = 2 * time.Second

// gate is asked before and after each request on the active (gate G1): the page names the tenure that this server leads, and its deadline has not passed. It never keeps an
// operation that the stream has let go from the files: it only says whether the caller may be answered.
func (w *works) gate() error {
	_, err := w.look()
	return err
}

// look reads the page until it speaks of the tenure that is led here. A server that has seen the deadline pass never acts in that tenure again: its callers were told so.
func (w *works) look() (page.Snapshot, error) {
	var since time.Time
	for {
		s := w.h.page.Load()
		t := w.tenure.Load()
		switch {
		case t == nil:
			return s, errGate
		case !s.MayAct(boottime()):
			if w.h.page.Load() == s { // else it was extended before the clock was read
				w.lapsed(t, &s)
				return s, errGate
			}
			continue
		}
		switch t.Place(s.Epoch) {
		case cluster.Within:
			return s, nil
		case cluster.Before:
			return s, errGate
		}
		switch {
		case since.IsZero():
			since = time.Now()
		case time.Since(since) > epochLag:
			return s, errGate // another tenure's: this server has not heard that its own is over
		}
		time.Sleep(200 * time.Microsecond)
	}
}

// lapsed ends the tenure here. The daemon ends it too (Node.extend), and is told all the same.
func (w *works) lapsed(t *cluster.Tenure, s *page.Snapshot) {
	for now := t; now != nil && now.Grant == t.Grant; now = w.tenure.Load() { // a Bump may come in between
		if w.tenure.CompareAndSwap(now, nil) {
			if s.State == page.Active { // else the daemon has ended it
				w.h.event(message{Kind: kindDeposed, Text: "its lease expired"})
			}
			return
		}
	}
}

// hold keeps a new operation back while the lease has gone without a renewal for 60 % of its length (rule H4): what is begun then might never be
// acknowledged. A renewal lets it go on; the deadline ends it with EIO. It does the same from Facts.HoldFrom on, which bounds what
// a site loses when it is cut off.
func (w *works) hold() error {
	counted := false
	for {
		s, err := w.look()
		if err != nil {
			return err
		}
		now, from := boottime(), cluster.Instant(w.holdFrom.Load())
		if now < s.Deadline.Add(-s.TTL*40/100) && (from == 0 || now < from) {
			return nil
		}
		if !counted {
			w.suspended.Add(1)
			counted = true
		}
		time.Sleep(500 * time.Microsecond)
	}
}
