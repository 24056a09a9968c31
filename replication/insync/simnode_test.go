package insync

import (
	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

type simNode struct {
	no   cluster.MemberNo
	d    disk
	p    *proc
	inc  cluster.Incarnation
	boot byte
	at   int // index of the facts that it has applied; -1: not joined
	led  cluster.Epoch

	guest bool // of another site
}

// boot starts a process on a node.
func (s *sim) boot(n *simNode) {
	d := &n.d
	d.hist = d.hist.Cut(uint64(len(d.recs)))
	last := uint64(len(d.recs))
	n.p = &proc{act: NewActive(Run{Member: n.no, Inc: n.inc}, []Mode{s.mode}, true, last, d.flag), sb: NewStandby(d.header, last), last: last, redone: last, applied: last}
	if n.at >= 0 {
		s.tell(n)
	}
}

func (s *sim) tell(n *simNode) {
	f := s.facts[n.at]
	p := n.p
	p.sb.SetFacts(f)
	if was := p.act.facts.Alone; f.Gen <= was || f.Sticky && f.InSync.Len() > 1 { // as the core does
		f.Alone = was
	}
	s.do(n, p.act.SetFacts(s.now, f))
	if n.p != p {
		return
	}
	me := Run{Member: n.no, Inc: n.inc}
	if f.Holder == me && !p.act.Leads() && (n.led < f.Grant || s.bug == "leads twice in a tenure") {
		header := n.d.header
		if s.bug == "leads twice in a tenure" {
			header = 0
		}
		if err := p.act.MayLead(f.Epoch, header, n.d.consistent); err != nil {
			if !n.d.consistent {
				s.fail("node %d was granted e%d with an inconsistent copy", n.no, f.Epoch)
			}
			n.led = f.Grant
			return
		}
		s.lead(n, f)
	}
}

func (s *sim) lead(n *simNode, f Facts) {
	p := n.p
	s.drop(func(x *sess) bool { return x.pf == p })
	n.led = f.Grant
	s.leads++
	s.note("%d leads e%d g%d at %d", n.no, f.Epoch, f.Gen, len(n.d.recs))
	have := map[int]bool{}
	for _, r := range n.d.recs {
		have[r.op] = true
	}
	must := []map[int]bool{s.synced}
	if s.mode == Sync {
		must = append(must, s.acked, s.seen)
	}
	for i, m := range must {
		for op := range m {
			if !have[op] && f.Epoch == s.svc.Epoch {
				s.fail("node %d leads e%d without operation %d, which was %s", n.no, f.Epoch, op, [...]string{"synced", "acknowledged", "read"}[i])
			}
		}
	}
	for op := range have {
		if op != 0 && s.mode == Sync && f.Epoch == s.svc.Epoch {
			s.seen[op] = true // everything that it holds can be read now
		}
	}
	s.prefix(n, f)
	last := uint64(len(n.d.recs))
	n.d.hist = n.d.hist.Add(cluster.Position{Epoch: f.Epoch, Gen: f.Gen, Seq: last + 1})
	n.d.header = f.Epoch
	p.grant, p.last, p.applied = f.Grant, last, last
	s.do(n, p.act.Lead(last))
	s.write(n, 0)
}

// prefix: a copy at another site has nothing that whoever leads next lacks.
func (s *sim) prefix(n *simNode, f Facts) {
	for _, g := range s.nodes {
		if !g.guest || !g.d.consistent || f.Epoch != s.svc.Epoch {
			continue
		}
		for i, r := range g.d.recs {
			if i >= len(n.d.recs) || n.d.recs[i].pos != r.pos {
				s.fail("node %d leads e%d without %v, which is at another site", n.no, f.Epoch, r.pos)
				return
			}
		}
	}
}

func (s *sim) write(n *simNode, op int) {
	p, f := n.p, n.p.act.Facts()
	p.last++
	pos := cluster.Position{Epoch: f.Epoch, Gen: f.Gen, Seq: p.last}
	p.buf = append(p.buf, rec{pos, op})
	p.act.Submitted(p.last)
	p.pend = append(p.pend, pending{p.last, op, p.grant})
	s.tenureOf[op] = p.grant
	if s.bug == "bytes visible before they are replicated" && op != 0 {
		s.seen[op] = true
	}
}

func (s *sim) flush(n *simNode) {
	p, f := n.p, n.p.act.Facts()
	if len(p.buf) == 0 {
		return
	}
	for _, x := range s.sess {
		if x.pa == p && x.stream && !s.nodes[x.f].guest {
			x.toF = append(x.toF, msg{kind: "data", epoch: f.Epoch, gen: f.Gen, recs: p.buf})
		}
	}
	if s.r.IntN(40) == 0 {
		s.note("%d dies between sending and journalling", n.no)
		s.kill(n)
		return
	}
	for _, r := range p.buf {
		s.append(n, r)
	}
	p.buf = nil
	p.act.Written(p.last)
}

func (s *sim) append(n *simNode, r rec) {
	if r.pos.Seq != uint64(len(n.d.recs))+1 {
		s.fail("node %d journals %v after %d", n.no, r.pos, len(n.d.recs))
	}
	if op, ok := s.at[r.pos]; ok && op != r.op {
		s.fail("two operations at %v: %d and %d", r.pos, op, r.op)
	}
	s.at[r.pos] = r.op
	n.d.recs = append(n.d.recs, r)
	n.d.hist = n.d.hist.Add(r.pos)
}

// settle acknowledges what the core allows.
func (s *sim) settle(n *simNode) {
	p := n.p
	if p == nil || !p.act.leading || p.act.deposed && s.bug != "pending operations survive deposition" {
		return
	}
	may := p.act.MayAck(s.mode)
	for len(p.pend) > 0 && p.pend[0].seq <= may {
		x := p.pend[0]
		p.pend = p.pend[1:]
		p.applied = max(p.applied, x.seq)
		if x.op == 0 {
			continue
		}
		s.acks++
		s.acked[x.op], s.seen[x.op] = true, true
		if p.act.deposed {
			s.fail("operation %d was acknowledged after the deposition", x.op)
		}
		if x.seq > uint64(len(n.d.recs)) || n.d.recs[x.seq-1].op != x.op {
			s.fail("operation %d was acknowledged and is not in the journal of %d", x.op, n.no)
		}
	}
	sync := p.act.MaySync(s.mode)
	if s.bug == "sync waits for receipt only" {
		sync = min(p.act.durable, func() uint64 { a, _, _ := p.act.held(); return a }())
	}
	for len(p.syncs) > 0 && p.syncs[0].seq <= sync {
		x := p.syncs[0]
		p.syncs = p.syncs[1:]
		s.syncAcks++
		for _, r := range n.d.recs[:x.seq] {
			if r.op != 0 {
				s.synced[r.op] = true
			}
		}
		if x.seq > uint64(n.d.durable) {
			s.fail("node %d answered a sync to %d with %d on its disk", n.no, x.seq, n.d.durable)
		}
		s.onDisk("a sync was answered")
	}
}

// onDisk: what was synced is on the disk of every member that may be granted.
func (s *sim) onDisk(when string) {
	for _, n := range s.nodes {
		if !s.svc.InSync.Has(n.no) || s.svc.Sticky && s.svc.Holder.Node != n.no || s.svc.MayHold(&s.grp, lock.Holder{Node: n.no, Inc: s.grp.Admission(n.no).Inc}) != lock.Accepted || s.grp.Admission(n.no).Boot[0] != n.boot {
			continue
		}
		have := map[int]bool{}
		for _, r := range n.d.recs[:n.d.durable] {
			have[r.op] = true
		}
		for op := range s.synced {
			if !have[op] {
				s.fail("%s: operation %d was synced and is not on the disk of %d, which is in sync", when, op, n.no)
			}
		}
	}
}

func (s *sim) kill(n *simNode) {
	p := n.p
	n.p = nil
	s.drop(func(x *sess) bool { return x.pa == p || x.pf == p })
	if p.act.leading && s.bug == "pending operations survive deposition" {
		for _, x := range p.pend {
			if x.seq <= uint64(len(n.d.recs)) && x.op != 0 && s.r.IntN(2) == 0 && p.act.deposed {
				s.acked[x.op] = true
			}
		}
	}
}

// daemon lets the daemon of the active propose something.
func (s *sim) daemon(n *simNode) {
	p := n.p
	if p == nil || !p.act.Leads() {
		return
	}
	f := p.act.Facts()
	by := lock.Holder{Node: f.Holder.Member, Inc: f.Holder.Inc}
	switch k := s.r.IntN(12); {
	case k < 4:
		var stalled []cluster.MemberNo
		for _, r := range p.act.Replicas(s.now, nil) {
			if r.Needed && r.Phase != InSync || r.Stalled > 40 {
				stalled = append(stalled, r.Member)
			}
		}
		if len(stalled) > 0 {
			m := stalled[s.r.IntN(len(stalled))]
			s.props = append(s.props, proposal{what: "degrade", e: f.Epoch, g: f.Gen, r: Run{Member: m}})
			if s.bug == "degrade without commit" {
				g := *f
				g.InSync = g.InSync.Without(m)
				p.act.facts = g
			}
		}
	case k == 4:
		s.props = append(s.props, proposal{what: "bump", e: f.Epoch, by: by})
	case k == 5 && !f.Sticky && s.r.IntN(4) == 0:
		s.props = append(s.props, proposal{what: "sticky", e: f.Epoch, g: f.Gen, by: by, on: true})
	case k == 6 && f.Sticky:
		if !s.proposedOff[f.Gen] {
			p.act.facts.Alone = f.Gen
			s.do(n, p.act.GoAlone())
		}
	case k == 7 && f.Sticky:
		x := proposal{what: "sticky", e: f.Epoch, g: f.Gen, by: by}
		if p.act.Alone() && s.bug != "Unsticky does not say alone" {
			x.r.Inc = 1
		}
		s.proposedOff[f.Gen] = true
		s.props = append(s.props, x)
	case k == 8 && s.bug == "in sync proposed before waiting":
		for _, r := range p.act.Replicas(s.now, nil) {
			if r.Phase >= CatchUp && r.Accepted+1 >= p.applied && r.Durable+1 >= p.applied {
				s.props = append(s.props, proposal{what: "insync", e: f.Epoch, g: f.Gen, r: r.Run})
			}
		}
	}
}

// crash ends the volume server, the daemon or the whole host.
func (s *sim) crash(n *simNode) {
	if n.p != nil {
		s.kill(n)
	}
	switch s.r.IntN(3) {
	case 0:
		s.note("the volume server of %d dies", n.no)
		return
	case 1:
		s.note("the daemon of %d dies", n.no)
	case 2:
		if s.cuts > 0 {
			return
		}
		s.cuts++
		s.note("the power of %d is cut", n.no)
		n.boot++
		n.d.recs = n.d.recs[:n.d.durable:n.d.durable]
		n.d.hist = n.d.hist.Cut(uint64(n.d.durable))
	}
	n.inc++
	n.at = -1
	s.grp.Join(n.no, n.inc, cluster.BootID{n.boot})
	s.snapshot()
}
