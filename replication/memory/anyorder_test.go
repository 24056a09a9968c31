package memory_test

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/memory/region"
)

// anyOrder is three servers under the real rules of the log, of which each hears late and in its own time, while a seed has what is proposed committed in any order, or twice,
// and connections, servers and daemons end. An active that has not heard of the end of its tenure goes on. TestAcknowledgedCheckpointsAreOnTheNextActive has two servers, and the deadline page.
type anyOrder struct {
	t     *testing.T
	r     *rand.Rand
	svc   lock.Service
	grp   lock.Group
	grant cluster.Epoch // of the present tenure
	facts []insync.Facts
	nodes []*ordered

	mu     sync.Mutex
	props  []func() lock.Result
	story  []string
	acked  map[cluster.Epoch]uint64 // the last value of each tenure
	begins map[cluster.Epoch]uint64 // with what it began
}

// ordered is a member with what its daemon knows.
type ordered struct {
	*member
	run    insync.Run
	at     int // of the facts that it has heard
	led    cluster.Epoch
	alone  cluster.Generation
	off    cluster.Generation // of which it has proposed the end of going on alone
	app    *region.App
	writes chan struct{} // closed when its application has ended
}

func (w *anyOrder) note(f string, a ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.story = append(w.story, fmt.Sprintf(f, a...))
}

func (w *anyOrder) propose(what string, f func() lock.Result) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.props = append(w.props, func() lock.Result {
		r := f()
		if r == lock.Accepted {
			w.committed(what)
		}
		return r
	})
}

// committed keeps what the log says from now on.
func (w *anyOrder) committed(what string) {
	s := &w.svc
	f := insync.Facts{Epoch: s.Epoch, Grant: w.grant, Gen: s.Gen, Holder: insync.Run{Member: s.Holder.Node, Inc: s.Holder.Inc}, InSync: s.InSync, Sticky: s.Sticky}
	for _, m := range s.Eligible.List() {
		f.Peers = append(f.Peers, cluster.Peer{Run: insync.Run{Member: m, Inc: w.grp.Admission(m).Inc}})
	}
	w.facts = append(w.facts, f)
	w.note("log: %s: %+v", what, f)
}

// commit has the log take a proposal. again: another copy of it is under way.
func (w *anyOrder) commit(i int, again bool) {
	w.mu.Lock()
	p := w.props[i]
	if !again {
		w.props = append(w.props[:i:i], w.props[i+1:]...)
	}
	w.mu.Unlock()
	p()
}

func (w *anyOrder) proposals() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.props)
}

func (w *anyOrder) grantTo(to cluster.MemberNo) {
	var promises []lock.Promise
	for m := cluster.MemberNo(1); m <= 4; m++ {
		if !w.svc.Sticky || m != w.svc.Holder.Node {
			promises = append(promises, lock.Promise{Node: m, Inc: w.grp.Admission(m).Inc})
		}
	}
	if w.svc.Grant(&w.grp, lock.Grant{Epoch: w.svc.Epoch, To: lock.Holder{Node: to, Inc: w.grp.Admission(to).Inc}, TTL: time.Second, Promises: promises}) == lock.Accepted {
		w.grant = w.svc.Epoch
		w.committed("grant")
	}
}

func (w *anyOrder) begin(n *ordered, dir string) {
	n.member = start(w.t, n.run.Member, dir, func(c *memory.Config) {
		c.Self, c.Page, c.Had = n.run, nil, n.member != nil
		c.Events = memory.Events{CaughtUp: func(r insync.Run, e cluster.Epoch, g cluster.Generation) {
			w.note("%d says that %v has caught up", n.run.Member, r)
			w.propose("in sync", func() lock.Result {
				return w.svc.AddInSync(&w.grp, lock.InSync{Epoch: e, Gen: g, Node: lock.Holder{Node: r.Member, Inc: r.Inc}})
			})
		}}
	})
	n.files.Store(uint64(6 + w.r.IntN(2))) // 6: images wait there for their files
	n.alone = 0
}

func (w *anyOrder) end(n *ordered) {
	n.member.end(w.t)
	if n.writes == nil {
		return
	}
	select {
	case <-n.writes:
		n.app.Close()
		n.writes = nil
	case <-time.After(tier.Timeout(10 * time.Second)):
		w.t.Fatalf("the application of %d waits for ever\n%s", n.run.Member, strings.Join(w.story, "\n"))
	}
}

// again is the end of a server, or of the daemon with it, and the next one.
func (w *anyOrder) again(n *ordered, daemon bool) {
	w.end(n)
	if daemon {
		n.run.Inc++
		w.grp.Join(n.run.Member, n.run.Inc, cluster.BootID{1})
		w.committed("join")
	}
	w.begin(n, n.dir)
	n.at = len(w.facts) - 2
	w.hear(n)
}

// hear tells a member the next thing that the log says.
func (w *anyOrder) hear(n *ordered) {
	if n.at+1 >= len(w.facts) {
		return
	}
	n.at++
	f := w.facts[n.at]
	w.note("%d hears of epoch %d, generation %d", n.run.Member, f.Epoch, f.Gen)
	if f.Gen > n.alone && (!f.Sticky || f.InSync.Len() == 1) {
		n.alone = 0
	}
	f.Alone = n.alone
	n.SetFacts(f)
	if f.Holder != n.run || n.led >= f.Grant || n.Status().Role != "standby" {
		return
	}
	n.led = f.Grant
	n.files.Store(7)
	if _, err := n.Lead(f.Epoch); err != nil {
		w.t.Errorf("%d does not lead: %v", n.run.Member, err)
		return
	}
	n.app, n.writes = dial(w.t, n.member), make(chan struct{})
	go w.write(n.app, f.Grant, n.writes)
}

// write makes checkpoints and records until one is refused.
func (w *anyOrder) write(app *region.App, tenure cluster.Epoch, done chan struct{}) {
	defer close(done)
	r, err := app.Open("calls", region.Options{Size: 8192})
	if err != nil {
		return // its tenure is over already
	}
	last := get(r, 0)
	if r.Replay(func(b []byte) error { last = binary.LittleEndian.Uint64(b); return nil }) != nil {
		return
	}
	w.mu.Lock()
	w.begins[tenure] = last
	w.mu.Unlock()
	for v := uint64(tenure)<<32 + 1; ; v++ {
		put(r, 0, v)
		if v%3 == 0 {
			err = r.Append(binary.LittleEndian.AppendUint64(nil, v))
		} else {
			err = r.Checkpoint()
		}
		if err != nil {
			return
		}
		w.mu.Lock()
		w.acked[tenure] = v
		w.mu.Unlock()
	}
}

// leaveBehind proposes a Degrade of whom an active waits for in vain.
func (w *anyOrder) leaveBehind(n *ordered, patience time.Duration) {
	f := w.facts[n.at]
	st := n.Status()
	for _, p := range st.Peers {
		if f.Holder == n.run && st.Needed.Has(p.Member) && (!p.Connected || p.Failed != "" || p.WaitingMs > patience.Milliseconds()) {
			w.propose("degrade", func() lock.Result {
				return w.svc.Degrade(lock.Degrade{Epoch: f.Epoch, Gen: f.Gen, Out: cluster.SetOf(p.Member)})
			})
		}
	}
}

// stick proposes that the active stays without the witness, or the end of that.
func (w *anyOrder) stick(n *ordered, off bool) {
	f := w.facts[n.at]
	c := lock.Sticky{Epoch: f.Epoch, Gen: f.Gen, Holder: lock.Holder{Node: n.run.Member, Inc: n.run.Inc}, Off: off, Alone: off && n.alone != 0}
	if off {
		n.off = f.Gen
	}
	w.propose("sticky", func() lock.Result { return w.svc.Stick(c) })
}

// tend is what else an active's daemon does.
func (w *anyOrder) tend(n *ordered) {
	f := w.facts[n.at]
	if f.Holder != n.run {
		return
	}
	switch k := w.r.IntN(8); {
	case k < 3:
		w.propose("bump", func() lock.Result {
			return w.svc.Bump(lock.Bump{Epoch: f.Epoch, Holder: lock.Holder{Node: f.Holder.Member, Inc: f.Holder.Inc}, TTL: time.Second})
		})
	case k == 3 && !f.Sticky:
		w.stick(n, false)
	case k == 4 && f.Sticky && n.off != f.Gen:
		n.alone, f.Alone = f.Gen, f.Gen
		n.SetFacts(f)
		n.GoAlone()
	case f.Sticky:
		w.stick(n, true)
	}
}

func (w *anyOrder) step() {
	n, o := w.nodes[w.r.IntN(3)], w.nodes[w.r.IntN(3)]
	switch k := w.r.IntN(100); {
	case k < 42:
		w.hear(n)
	case k < 57:
		if l := w.proposals(); l > 0 {
			w.commit(w.r.IntN(l), w.r.IntN(3) == 0)
		}
	case k < 62:
		w.tend(n)
	case k < 67:
		w.leaveBehind(n, 20*time.Millisecond)
	case k < 80 && n != o:
		connect(w.t, n.member, o.member)
	case k < 84 && len(n.conns) > 0:
		n.conns[len(n.conns)-1].Close()
	case k < 87:
		if in := w.svc.InSync.List(); len(in) > 1 || w.svc.Holder.Inc != w.nodes[w.svc.Holder.Node-1].run.Inc {
			w.grantTo(in[w.r.IntN(len(in))])
		}
	case k < 89:
		w.again(n, w.r.IntN(2) == 0)
	case k < 91:
		n.files.Store(uint64(6 + w.r.IntN(2)))
	case k < 92 && n.run.Member != w.svc.Holder.Node: // a spec takes the service from a node, or gives it back
		w.svc.Eligible ^= cluster.SetOf(n.run.Member)
		w.committed("spec")
	case n.Status().Role == "fenced":
		w.again(n, true)
	}
	time.Sleep(time.Duration(w.r.IntN(500)) * time.Microsecond)
}

// calm ends all faults. Then everybody comes in sync, and checkpoints are acknowledged.
func (w *anyOrder) calm() {
	w.svc.Eligible = cluster.SetOf(1, 2, 3)
	w.committed("calm")
	dialled := map[*ordered]time.Time{}
	from, since := uint64(0), cluster.Generation(0)
	within(w.t, "everybody is in sync, and checkpoints are acknowledged", func() bool {
		for _, n := range w.nodes {
			for n.files.Store(7); n.at+1 < len(w.facts); {
				w.hear(n)
			}
		}
		h := w.nodes[w.svc.Holder.Node-1]
		if h.Status().Role != "active" || w.facts[h.at].Holder != h.run || h.led != w.grant {
			w.again(h, true)
			w.grantTo(h.run.Member)
			return false
		}
		up := cluster.SetOf(h.run.Member)
		for _, p := range h.Status().Peers {
			if p.Connected {
				up = up.With(p.Member)
			}
		}
		for _, n := range w.nodes {
			if n != h && n.Status().Role != "standby" {
				w.again(n, true)
			}
			if !up.Has(n.run.Member) && time.Since(dialled[n]) > 250*time.Millisecond {
				dialled[n] = time.Now()
				connect(w.t, h.member, n.member)
			}
		}
		w.leaveBehind(h, 2*time.Second)
		if w.svc.Sticky {
			w.stick(h, true)
		}
		for range w.proposals() {
			w.commit(0, false)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.svc.InSync != w.svc.Eligible || w.svc.Gen != since {
			from, since = w.acked[w.grant], w.svc.Gen
			return false
		}
		return w.acked[w.grant] > from+10
	})
}

func (w *anyOrder) play() {
	w.svc.Eligible, w.svc.Data, w.svc.InSync = cluster.SetOf(1, 2, 3), true, cluster.SetOf(1)
	for m := cluster.MemberNo(1); m <= 4; m++ { // the fourth is the witness
		w.grp.Join(m, 1, cluster.BootID{1})
	}
	w.grp.SetVoters(cluster.SetOf(1, 2, 3, 4))
	w.grantTo(1)
	for m := cluster.MemberNo(1); m <= 3; m++ {
		n := &ordered{run: insync.Run{Member: m, Inc: 1}, at: -1}
		w.begin(n, tmp(w.t))
		w.hear(n)
		w.nodes = append(w.nodes, n)
	}
	for range 500 {
		w.step()
	}
	w.calm()
	for _, n := range w.nodes {
		w.end(n)
	}
	held := uint64(0)
	for e := range w.svc.Epoch + 1 {
		if b, ok := w.begins[e]; ok && b < held {
			w.t.Errorf("the tenure of epoch %d begins with %d of that of %d, and %d of that of %d was acknowledged", e, uint32(b), b>>32, uint32(held), held>>32)
		}
		held = max(held, w.acked[e])
	}
}

func TestNoOrderOfEventsLosesACheckpointOrKeepsItWaiting(t *testing.T) {
	for seed := range tier.Size[uint64](2, 6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := &anyOrder{t: t, r: rand.New(rand.NewPCG(seed, 1)), acked: map[cluster.Epoch]uint64{}, begins: map[cluster.Epoch]uint64{}}
			defer func() {
				if t.Failed() {
					t.Log(strings.Join(w.story, "\n"))
				}
			}()
			w.play()
		})
	}
}
