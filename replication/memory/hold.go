package memory

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/memory/wire"
)

// Who must hold a checkpoint or a record before it is answered is decided by package insync, for memory as for files. What is here tells it what members hold, and carries
// out what it wants. Its sequence counts the questions of applications.
//
// Two things differ from files. Regions have no common order: a question is answered when everybody who must hold its regions' images does, whatever else is under way, so that
// insync.Active.MustHold is asked and not MayAck. And an image is replaced whole or not at all, so that a copy may be brought forward while the log calls it in sync.

const (
	// prompt is how quickly a member must answer before checkpoints wait for it.
	prompt = 100 * time.Millisecond
	// tickEvery is how often the rule looks at the clock while this member leads.
	tickEvery = 50 * time.Millisecond
)

// flight is a question of an application that is answered when all who must hold it do.
type flight struct {
	c       *session
	no      uint64   // its place among all questions
	m       wire.App // the answer
	regs    []*region
	numbers []uint64 // of the image of each
	seq     uint64   // of a record; 0: an image
	begun   time.Time
	kept    atomic.Bool // this member has it too, also after a crash of this process
	over    atomic.Bool // it was answered
	err     *refused
}

// enter takes a question among those that wait for an answer (s.mu).
func (s *Server) enter(f *flight) {
	s.last++
	f.no = s.last
	s.act.Submitted(s.last)
	s.flights = append(s.flights, f)
}

// tooManyPending reports whether an application has reached its own limit of unanswered requests (s.mu).
func (s *Server) tooManyPending(c *session) bool {
	if len(s.flights) < maxPending {
		return false
	}
	own := 0
	for _, f := range s.flights {
		if f.c == c {
			own++
		}
	}
	return own >= maxPending
}

// mayLead says whether the tenure of this epoch may begin here, and its newest epoch (s.mu). Images that a process which led before has sent and did not keep are no harm, as operations on
// files would be: copies of memory are compared by their content.
func (s *Server) mayLead(e cluster.Epoch) (cluster.Epoch, error) {
	if err := s.act.MayLead(e, 0, true); err != nil {
		return e, fmt.Errorf("cannot promote the memory of service %s in epoch %d: %w", s.cfg.Service, e, err)
	}
	return s.act.Facts().Epoch, nil
}

// settle takes out what may be answered now (s.mu).
func (s *Server) settle() (done []*flight) {
	if !s.act.Leads() {
		return nil
	}
	must := s.act.MustHold()
	left := s.flights[:0]
	for _, f := range s.flights {
		if !f.kept.Load() || !s.held(f, must) {
			left = append(left, f)
			continue
		}
		if f.seq == 0 {
			for _, r := range f.regs {
				r.begun = f.begun
			}
		}
		done = append(done, f)
	}
	clear(s.flights[len(left):])
	s.flights = left
	if len(done) > 0 {
		s.changed.Broadcast()
	}
	return done
}

// held says whether all these members hold what the application waits for (s.mu).
func (s *Server) held(f *flight, by cluster.MemberSet) bool {
	for m := cluster.MemberNo(1); by != 0; m++ {
		if !by.Has(m) {
			continue
		}
		if p := s.peers[m]; p == nil || !p.has(f) {
			return false
		}
		by = by.Without(m)
	}
	return true
}

// perform carries out what the rule wants (s.mu).
func (s *Server) perform(acts []insync.Action) {
	for _, a := range acts {
		switch a := a.(type) {
		case insync.StoreAlone:
			// Nothing of it has to outlive this process: whoever is granted the service next is this member's next run, with a fresh in-sync set, or comes after an Unsticky
			// that says who went on alone.
			s.perform(s.act.AloneStored(a.Flag))
		case insync.AskSync:
			if p := s.peers[a.Member]; p != nil {
				s.report(p) // an image is as durable as it gets when it is acknowledged
			}
		case insync.CaughtUp:
			if f := s.cfg.Events.CaughtUp; f != nil {
				s.event(func() { f(a.Run, a.Epoch, a.Gen) })
			}
		case insync.WantDegrade:
			s.wants[a.Member] = a.Why
			if p := s.peers[a.Member]; p != nil {
				s.wants[a.Member] = cmp.Or(p.lost, a.Why)
			}
		case insync.Go:
			delete(s.wants, a.Member)
			if p := s.peers[a.Member]; p != nil && p.session == a.Session {
				p.goOn = true
				p.poke()
			}
		case insync.Drop:
			if p := s.peers[a.Member]; p != nil && p.session == a.Session && !s.closed {
				s.log.Info("closing a memory replication connection", "peer", a.Member, "why", a.Why)
				s.wg.Go(func() { p.conn.Close() })
			}
		}
	}
}

// meet begins a session with a member: nothing counts that it has said before (s.mu).
func (s *Server) meet(p *peer) {
	s.met++
	p.session, p.goOn = s.met, false
	s.perform(s.act.Connected(boottime.Now(), insync.Run{Member: p.member, Inc: p.inc}, p.session))
}

// compared lets the member follow, as soon as the rule does (s.mu).
func (s *Server) compared(p *peer, plan insync.Plan) {
	s.perform(s.act.Compared(boottime.Now(), p.member, p.session, plan))
}

// report tells the rule what a member holds (s.mu).
func (s *Server) report(p *peer) {
	if s.peers[p.member] != p || !s.act.Leads() {
		return
	}
	if p.session == 0 { // it had refused a region
		if !p.able() {
			return
		}
		s.meet(p)
		s.compared(p, insync.PlanTail)
	}
	upTo, whole := p.holds(s.flights, s.last, s.act.Needed(p.member))
	s.perform(s.act.Ack(boottime.Now(), p.member, p.session, s.act.Facts().Epoch, upTo, upTo, whole))
}

// holds says up to which question the member holds everything, and whether nothing is missing there but the answers to questions that are on their way. One that is slow is not whole as long as nobody waits for it: it would keep everybody
// waiting (s.mu is held).
func (p *peer) holds(flights []*flight, last uint64, needed bool) (upTo uint64, whole bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.following || p.moving {
		return 0, false
	}
	for _, st := range p.state {
		if !st.synced {
			return 0, false
		}
	}
	for i := range p.sent {
		if p.sent[i].no == 0 {
			return 0, false
		}
		last = min(last, p.sent[i].no-1)
	}
	for _, f := range flights {
		if f.no > last {
			break
		}
		if !p.holdsIt(f) {
			last = f.no - 1
		}
	}
	return last, needed || len(p.sent) == 0 || time.Since(p.sent[0].at) <= prompt
}

// able says whether the member follows and refuses no region.
func (p *peer) able() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, st := range p.state {
		if st.refused != "" {
			return false
		}
	}
	return p.following
}

// has says whether the member holds what the application waits for (s.mu is held).
func (p *peer) has(f *flight) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.holdsIt(f)
}

func (p *peer) holdsIt(f *flight) bool {
	for i, r := range f.regs {
		st := p.state[r]
		if st == nil || f.seq == 0 && st.acked < f.numbers[i] || f.seq != 0 && st.logged < f.seq {
			return false
		}
	}
	return true
}

// tick lets the rule look at the clock, from when on this member leads.
func (s *Server) tick(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-s.leads:
	}
	t := time.NewTicker(tickEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		s.mu.Lock()
		for _, p := range s.peers {
			s.report(p)
		}
		s.perform(s.act.Tick(boottime.Now()))
		done := s.settle()
		s.mu.Unlock()
		if len(done) > 0 {
			s.answers.Add(func() { s.answerLate(done) })
		}
	}
}
