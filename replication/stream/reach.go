package stream

import (
	"time"

	"github.com/hanode/hanode/cluster"
)

// Reach is how old a copy at another site is, as it knows itself.
type Reach struct {
	At    cluster.Instant `json:"at"`    // up to then it has everything that was acknowledged, by the clock of its host; 0: that was never so
	Heard cluster.Instant `json:"heard"` // when its source last said how far it is
	Last  uint64          `json:"last"`  // ... the last operation there
	Lacks uint64          `json:"lacks"` // operations that it lacks of those
	Bytes uint64          `json:"bytes"` // ... and about how many bytes
}

// guestLocked says whether this copy is at another site.
func (run *copyRun) guestLocked() bool {
	return run.away != nil || run.active.Facts().Remote(run.cfg.Self.Member)
}

// tellClock tells the source what time it is here.
func (s *standbyCopy) tellClock(src *source) {
	if src.max < protoReach {
		return
	}
	s.mu.Lock()
	tell, c := src.begun && s.guestLocked(), clock{at: s.cfg.Now(), echo: src.echo}
	if c.echo != 0 {
		c.held = c.at.Sub(s.reach.Heard)
	}
	s.mu.Unlock()
	if tell {
		src.write(c.frame()) // an error has closed the connection
	}
}

// reached takes the source's word on how far this copy is: everything before it was accepted.
func (s *standbyCopy) reached(src *source, h head) error {
	n, err := src.numbers(h, reachSize)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	src.echo = cluster.Instant(n[1])
	r := Reach{At: s.reach.At, Heard: s.cfg.Now(), Last: n[2], Lacks: n[3], Bytes: n[4]}
	if at := cluster.Instant(n[0]); src.have.whole && at != 0 && at <= r.Heard {
		r.At = max(r.At, at)
	}
	s.reach = r
	return nil
}

// reachLocked is for Status; nil: this copy is of the same site as its source.
func (s *standbyCopy) reachLocked() *Reach {
	if !s.guestLocked() {
		return nil
	}
	r := s.reach
	have := s.cfg.Journal.Last().Seq
	if lacks := r.Last - min(r.Last, have); lacks < r.Lacks { // what has come since was among them
		r.Bytes = uint64(float64(r.Bytes) * float64(lacks) / float64(r.Lacks))
		r.Lacks = lacks
	}
	if p := s.disk.state.Preserved; p != nil { // At has not advanced since the repair began
		r.Lacks = r.Last - min(r.Last, p.Shared)
	} else if s.disk.state.Inconsistent {
		r.At = 0
	}
	if s.disk.state.Distrusted != "" { // it may be missing writes of any age
		r.At = 0
	}
	return &r
}

// Age is how old the copy is, from the time on its host's clock; ok is false where that is not known.
func (r *Reach) Age(now cluster.Instant) (age time.Duration, ok bool) {
	return now.Sub(r.At), r.At != 0
}
