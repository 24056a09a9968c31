package insync

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/internal/test/tier"
)

var (
	oneSeed = flag.Uint64("seed", 0, "replay one seed of TestSimulation")
	seeds   = flag.Int("seeds", tier.Size(2000, 5000), "how many seeds TestSimulation runs")
)

// A simulated world: nodes with disks, processes that use the cores as stream does, connections that keep their order and break at any
// time, and the real rules of the log (cluster/lock). No clocks: a Grant may come at any time, whoever still believes to be active.

type rec struct {
	pos cluster.Position
	op  int // 0: a mark
}

type disk struct {
	recs       []rec
	durable    int
	header     cluster.Epoch
	hist       History
	consistent bool
	flag       Flag
}

type pending struct {
	seq   uint64
	op    int
	grant cluster.Epoch
}

type simSync struct {
	seq   uint64
	grant cluster.Epoch
}

type proc struct {
	act     *Active
	sb      *Standby
	applied uint64
	redone  uint64 // what may have been applied
	grant   cluster.Epoch
	buf     []rec
	last    uint64
	pend    []pending
	syncs   []simSync
}

type proposal struct {
	what string
	e    cluster.Epoch
	g    cluster.Generation
	r    Run
	by   lock.Holder
	on   bool
}

type sim struct {
	r     *rand.Rand
	bug   string
	mode  Mode
	nodes []*simNode
	svc   lock.Service
	grp   lock.Group
	facts []Facts
	props []proposal
	sess  []*sess
	ids   uint64
	now   cluster.Instant
	ops   int
	grant cluster.Epoch // of the log's present tenure

	acked, seen, synced map[int]bool
	tenureOf            map[int]cluster.Epoch
	at                  map[cluster.Position]int
	failed              string
	story               []string
	cuts, acks, syncAcks,
	leads, inSyncs, rewinds, resyncs, alones, far int
	proposedOff map[cluster.Generation]bool
}

func (s *sim) note(f string, a ...any) { s.story = append(s.story, fmt.Sprintf(f, a...)) }

func (s *sim) fail(f string, a ...any) {
	if s.failed == "" {
		s.failed = fmt.Sprintf(f, a...)
	}
}

func newSim(seed uint64, copies int, mode Mode, bug string) *sim {
	s := &sim{r: rand.New(rand.NewPCG(seed, 7)), bug: bug, mode: mode, acked: map[int]bool{}, seen: map[int]bool{}, synced: map[int]bool{},
		tenureOf: map[int]cluster.Epoch{}, at: map[cluster.Position]int{}, proposedOff: map[cluster.Generation]bool{}}
	set := cluster.SetOf(cluster.MemberNo(copies + 1)) // the witness
	for i := range copies {
		n := &simNode{no: cluster.MemberNo(i + 1), at: -1, inc: 1, boot: 1}
		n.d.consistent = true
		s.nodes = append(s.nodes, n)
		set = set.With(n.no)
		s.svc.Eligible = s.svc.Eligible.With(n.no)
		s.grp.Join(n.no, 1, cluster.BootID{1})
	}
	if s.r.IntN(2) == 0 {
		n := &simNode{no: cluster.MemberNo(copies + 2), at: -1, inc: 1, boot: 1, guest: true}
		n.d.consistent = true
		s.nodes = append(s.nodes, n)
		s.grp.Join(n.no, 1, cluster.BootID{1})
	}
	s.grp.Join(cluster.MemberNo(copies+1), 1, cluster.BootID{1})
	s.grp.SetVoters(set)
	s.svc.Data, s.svc.InSync = true, cluster.SetOf(1)
	s.commitGrant(0)
	for _, n := range s.nodes {
		s.boot(n)
	}
	return s
}

func (s *sim) snapshot() {
	f := Facts{Epoch: s.svc.Epoch, Grant: s.grant, Gen: s.svc.Gen, Holder: Run{Member: s.svc.Holder.Node, Inc: s.svc.Holder.Inc}, InSync: s.svc.InSync, Sticky: s.svc.Sticky}
	for _, n := range s.nodes {
		if s.svc.Eligible.Has(n.no) || n.guest {
			f.Peers = append(f.Peers, cluster.Peer{Run: Run{Member: n.no, Inc: s.grp.Admission(n.no).Inc}, Remote: n.guest})
		}
	}
	s.facts = append(s.facts, f)
}

func (s *sim) commitGrant(i int) {
	n := s.nodes[i]
	a := s.grp.Admission(n.no)
	var p []lock.Promise
	for m := range s.grp.Admitted {
		if m > 0 && !(s.svc.Sticky && cluster.MemberNo(m) == s.svc.Holder.Node) {
			p = append(p, lock.Promise{Node: cluster.MemberNo(m), Inc: s.grp.Admission(cluster.MemberNo(m)).Inc})
		}
	}
	in, boots := s.svc.InSync, s.svc.Boots
	if s.svc.Grant(&s.grp, lock.Grant{Epoch: s.svc.Epoch, To: lock.Holder{Node: n.no, Inc: a.Inc}, TTL: time.Second, Promises: p}) == lock.Accepted {
		if s.bug == "a grant keeps the in-sync set" {
			s.svc.InSync, s.svc.Boots = in.With(n.no), boots
		}
		s.grant = s.svc.Epoch
		s.note("log: grant of e%d to %d", s.svc.Epoch, n.no)
		s.snapshot()
	}
}

func (s *sim) do(n *simNode, acts []Action) {
	p := n.p
	for _, a := range acts {
		if n.p != p {
			return
		}
		f := p.act.Facts()
		switch a := a.(type) {
		case Deposed:
			s.note("%d is deposed: %s", n.no, a.Why)
			s.settle(n)
			s.kill(n)
		case Turned:
			n.d.header = max(n.d.header, a.Epoch)
			for _, x := range s.sess {
				if x.pa == p && x.stream {
					x.toF = append(x.toF, msg{kind: "turn", epoch: a.Epoch, gen: a.Gen, last: p.last})
				}
			}
			s.write(n, 0)
		case StoreAlone:
			n.d.flag = a.Flag
			if a.Flag != (Flag{}) {
				s.alones++
				s.do(n, p.act.AloneStored(a.Flag))
			}
		case AskSync:
			s.flush(n)
			for _, x := range s.sess {
				if x.pa == p && s.nodes[x.f].no == a.Member && x.stream {
					x.toF = append(x.toF, msg{kind: "sync", epoch: f.Epoch, gen: f.Gen})
				}
			}
		case CaughtUp:
			s.props = append(s.props, proposal{what: "insync", e: a.Epoch, g: a.Gen, r: a.Run})
		case WantDegrade:
			s.props = append(s.props, proposal{what: "degrade", e: f.Epoch, g: f.Gen, r: Run{Member: a.Member}})
		case Go:
			for _, x := range s.sess {
				if x.pa == p && x.id == a.Session {
					s.start(n, x)
				}
			}
		case Drop:
			s.drop(func(x *sess) bool { return x.pa == p && x.id == a.Session })
		}
	}
}

func (s *sim) commit(i int) {
	p := s.props[i]
	if s.r.IntN(3) > 0 {
		s.props = append(s.props[:i], s.props[i+1:]...)
	}
	r := lock.Unknown
	switch p.what {
	case "insync":
		if s.bug == "in sync without generation" {
			p.g = s.svc.Gen
		}
		r = s.svc.AddInSync(&s.grp, lock.InSync{Epoch: p.e, Gen: p.g, Node: lock.Holder{Node: p.r.Member, Inc: p.r.Inc}})
		if r == lock.Accepted {
			s.inSyncs++
			s.onDisk("in sync")
		}
	case "degrade":
		r = s.svc.Degrade(lock.Degrade{Epoch: p.e, Gen: p.g, Out: cluster.SetOf(p.r.Member)})
	case "bump":
		r = s.svc.Bump(lock.Bump{Epoch: p.e, Holder: p.by, TTL: time.Second})
	case "sticky":
		r = s.svc.Stick(lock.Sticky{Epoch: p.e, Gen: p.g, Holder: p.by, Off: !p.on, Alone: !p.on && p.r.Inc == 1})
	}
	if r == lock.Accepted {
		s.note("log: %s of %d: e%d g%d in sync %v", p.what, p.r.Member, s.svc.Epoch, s.svc.Gen, s.svc.InSync.List())
		s.snapshot()
	}
}

func (s *sim) step() {
	s.now += 1
	pick := s.nodes[s.r.IntN(len(s.nodes))]
	switch k := s.r.IntN(100); {
	case k < 14:
		if p := pick.p; p != nil && p.act.Leads() && len(p.pend) < 8 {
			s.ops++
			s.write(pick, s.ops)
		}
	case k < 24:
		if p := pick.p; p != nil && p.act.Leads() {
			s.flush(pick)
		}
	case k < 28:
		if p := pick.p; p != nil && p.act.Leads() {
			pick.d.durable = len(pick.d.recs)
			p.act.Durable(uint64(len(pick.d.recs)))
		}
	case k < 32:
		if p := pick.p; p != nil && p.act.Leads() && len(p.syncs) < 3 {
			s.flush(pick)
			if pick.p == nil {
				break
			}
			p.syncs = append(p.syncs, simSync{p.last, p.grant})
			p.act.Wanted(p.last)
			for _, x := range s.sess {
				if x.pa == p && x.stream {
					x.toF = append(x.toF, msg{kind: "sync"})
				}
			}
		}
	case k < 66:
		if len(s.sess) > 0 {
			x := s.sess[s.r.IntN(len(s.sess))]
			s.feed(x)
			switch {
			case s.r.IntN(2) == 0 && len(x.toF) > 0:
				s.deliverF(x)
			case len(x.toA) > 0:
				s.deliverA(x)
			case x.ending && x.based && s.r.IntN(3) == 0:
				x.ending = false
				x.toF = append(x.toF, msg{kind: "done"})
			}
		}
	case k < 72:
		s.connect(s.r.IntN(len(s.nodes)), s.r.IntN(len(s.nodes)))
	case k < 82:
		if pick.at+1 < len(s.facts) && (pick.at >= 0 || s.facts[len(s.facts)-1].Inc(pick.no) == pick.inc) {
			if pick.at < 0 { // a new run begins where its Join stands
				for i, f := range s.facts {
					if f.Inc(pick.no) == pick.inc {
						pick.at = i
						break
					}
				}
			} else {
				pick.at++
			}
			if pick.p != nil {
				s.tell(pick)
			}
		}
	case k < 88:
		if len(s.props) > 0 {
			s.commit(s.r.IntN(len(s.props)))
		}
	case k < 92:
		s.daemon(pick)
	case k < 94:
		if p := pick.p; p != nil {
			s.do(pick, p.act.Tick(s.now))
		}
	case k < 96:
		if pick.p == nil {
			s.boot(pick)
		}
	case k == 96:
		if len(s.sess) > 0 && s.r.IntN(2) == 0 {
			x := s.sess[s.r.IntN(len(s.sess))]
			s.drop(func(y *sess) bool { return y == x })
		}
	case k == 97 && s.r.IntN(2) == 0:
		s.commitGrant(s.r.IntN(len(s.nodes)))
	case k == 98 && !pick.guest && pick.no != s.svc.Holder.Node && (!s.svc.Eligible.Has(pick.no) || s.r.IntN(4) == 0): // a spec takes the service from a node, or gives it back
		s.svc.Eligible ^= cluster.SetOf(pick.no)
		s.note("log: %v may have the service", s.svc.Eligible.List())
		s.snapshot()
	case k == 98 && s.r.IntN(3) == 0:
		s.crash(pick)
	case k == 99:
		if pick.p != nil {
			pick.p.redone = uint64(len(pick.d.recs)) // its applier has come to the end
		}
		for len(s.props) > 6 {
			s.props = s.props[1:]
		}
	}
	for _, n := range s.nodes {
		s.settle(n)
	}
}

func runSim(seed uint64, bug string) *sim {
	r := rand.New(rand.NewPCG(seed, 1))
	copies := 2 + r.IntN(2)
	mode := Sync
	if r.IntN(3) == 0 {
		mode = SyncOnFsync
	}
	s := newSim(seed, copies, mode, bug)
	for range 1200 {
		s.step()
		if s.failed != "" {
			break
		}
	}
	return s
}

func TestSimulation(t *testing.T) {
	if *oneSeed != 0 {
		s := runSim(*oneSeed, "")
		t.Logf("%d copies, %v\n%s", len(s.nodes), s.mode, strings.Join(s.story, "\n"))
		if s.failed != "" {
			t.Fatal(s.failed)
		}
		return
	}
	var acks, syncs, leads, in, rew, res, alones, far int
	start := time.Now()
	for seed := uint64(1); seed <= uint64(*seeds); seed++ {
		s := runSim(seed, "")
		if s.failed != "" {
			t.Fatalf("%s\n%d copies, %v; replay: go test ./replication/insync -run Simulation -seed=%d\n%s", s.failed, len(s.nodes), s.mode, seed, strings.Join(s.story, "\n"))
		}
		acks, syncs, leads, in, rew, res, alones, far = acks+s.acks, syncs+s.syncAcks, leads+s.leads, in+s.inSyncs, rew+s.rewinds, res+s.resyncs, alones+s.alones, far+s.far
	}
	t.Logf("%d seeds in %v: %d acknowledgements, %d syncs, %d tenures, %d InSync, %d rewinds, %d resyncs, %d times alone", *seeds, time.Since(start).Round(time.Millisecond), acks, syncs, leads, in, rew, res, alones)
	for what, n := range map[string]int{"acknowledgements": acks, "syncs": syncs, "tenures": leads - *seeds, "InSync": in, "rewinds": 100 * rew, "resyncs": res, "alone": alones, "operations at another site": far} {
		if n < *seeds/100 {
			t.Errorf("%s happened %d times only: the simulation shows little", what, n)
		}
	}
}

// Each rule broken once: the simulation must find it.
func TestTheSimulationFindsEveryPlantedBug(t *testing.T) {
	for _, bug := range []string{
		"bytes visible before they are replicated",
		"pending operations survive deposition",
		"degrade without commit",
		"in sync without generation",
		"in sync proposed before waiting",
		"in sync before the standby has fsynced",
		"a standby that reports what it has not synced",
		"sync waits for receipt only",
		"a grant keeps the in-sync set",
		"a resync of a member in sync",
		"histories are not compared",
		"leads twice in a tenure",
		"Unsticky does not say alone",
		"no epoch in the stream",
		"what was accepted before a resync counts",
		"another site gets what the next active may lack",
	} {
		t.Run(bug, func(t *testing.T) {
			for seed := uint64(1); seed <= 6000; seed++ {
				if s := runSim(seed, bug); s.failed != "" {
					t.Logf("seed %d: %s", seed, s.failed)
					return
				}
			}
			t.Error("not found in 6000 seeds")
		})
	}
}
