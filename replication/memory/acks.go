package memory

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/replication/memory/wire"
)

// onAck: the member holds an image or a record.
func (p *peer) onAck(h *wire.Head) {
	s := p.s
	after := quick // one that nobody remembers
	p.mu.Lock()
	for i := range p.sent {
		sn := &p.sent[i]
		if h.Kind == wire.PeerAck && (sn.seq != 0 || sn.tx != h.Tx) || h.Kind == wire.PeerLogged && (sn.seq != h.Tx || sn.regs[0].no != h.Region) {
			continue
		}
		for k, r := range sn.regs {
			st := p.state[r]
			if st == nil {
				continue
			}
			if sn.seq != 0 {
				st.logged = max(st.logged, sn.seq)
			} else {
				st.acked = max(st.acked, sn.heads[k].Number)
				st.logged = max(st.logged, sn.heads[k].LogSeq)
			}
		}
		p.syncs = 0
		p.bytes -= sn.bytes
		after = time.Since(sn.at)
		if i == 0 {
			p.sent = p.sent[1:]
		} else {
			p.sent = append(p.sent[:i], p.sent[i+1:]...)
		}
		break
	}
	if len(p.sent) == 0 {
		p.sent = nil
	}
	p.mu.Unlock()
	s.mu.Lock()
	done := s.settle()
	if !s.act.Facts().InSync.Has(p.member) { // tick tells of one that is
		s.report(p)
	}
	s.mu.Unlock()
	if len(done) > 0 {
		p.acked(after)
	}
	answer(done)
}

// onRefuse: the member refused a region, or this server's epoch.
func (p *peer) onRefuse(r *wire.Refusal) {
	s := p.s
	if r.Region != "" {
		s.log.Warn("a member cannot store a memory region", "peer", p.member, "region", r.Region, "why", r.Text)
		reg := s.regions[r.Region]
		if reg == nil {
			return
		}
		p.mu.Lock()
		for _, o := range p.state { // what is under way of the others is no longer known to be, and may have been part of the same image
			if o.synced {
				o.synced, o.full, o.dirty = false, true, nil
			}
		}
		st, why := p.state[reg], ""
		if st != nil {
			st.synced, st.full, st.dirty = false, true, nil
			p.syncs++
			if st.refused == "" && (!r.Again || p.syncs > 3) { // the first says why; what was under way is refused after it
				st.refused = r.Text
			}
			why = st.refused
		}
		p.sent, p.bytes = nil, 0
		p.mu.Unlock()
		s.mu.Lock()
		if why != "" {
			s.perform(s.act.Refused(boottime.Now(), p.member, p.session, why))
		} else {
			s.perform(s.act.Lost(boottime.Now(), p.member, p.session))
		}
		p.session = 0
		done := s.settle()
		s.mu.Unlock()
		answer(done)
		p.poke()
		return
	}
	s.mu.Lock()
	higher := s.act.Leads() && s.act.Facts().Tenure().Place(r.Epoch) == cluster.Ahead
	if f := s.cfg.Events.HigherEpoch; f != nil && higher {
		s.event(func() { f(r.Epoch) })
	}
	s.mu.Unlock()
	s.log.Warn("a member refused memory replication", "peer", p.member, "epoch", r.Epoch, "why", r.Text)
}
