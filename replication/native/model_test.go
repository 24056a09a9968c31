package native

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// The model explores N1 to N3 and N9 over the real Primary and the real lock, for a primary on node 1 and its standbys. It has no leases: a
// deposed primary keeps committing. Facts, proposals and the database's reload of its settings are each delayed arbitrarily.
type world struct {
	lock     lock.Service
	unread   []cluster.Facts // the states of the log that the primary has not applied yet
	primary  Primary
	proposed []proposal

	requested, effective Waits
	written, acked       Position
	stored               [4]Position
	attached             [4]bool
	idle                 [4]bool // it has restarted, and does not follow yet
	alone                bool    // the core has decided to continue alone
	commands             int     // other than InSync
}

// proposal is an InSync, or a Degrade.
type proposal struct {
	node    cluster.MemberNo
	degrade bool
	epoch   cluster.Epoch
	gen     cluster.Generation
}

type bounds struct {
	standbys []cluster.MemberNo
	writes   Position
	commands int
	mode     string
	mistake  string
	restarts bool // a standby can restart, and loses what it has received
}

var (
	first = lock.Holder{Node: 1, Inc: 1}
	group = lock.Group{Admitted: []lock.Admission{{}, {Inc: 1}, {Inc: 1}, {Inc: 1}}}
)

func (w *world) facts(grant cluster.Epoch) cluster.Facts {
	f := cluster.Facts{Epoch: w.lock.Epoch, Grant: grant, Gen: w.lock.Gen, Holder: w.lock.Holder.Run(), InSync: w.lock.InSync, Sticky: w.lock.Sticky}
	for _, n := range w.lock.Eligible.List() {
		f.Peers = append(f.Peers, cluster.Peer{Run: cluster.Run{Member: n, Inc: 1}})
	}
	return f
}

// begin starts a tenure of node 1, whose database starts with its waits in effect.
func (w *world) begin(b *bounds) {
	w.primary = *NewPrimary(first.Run(), cluster.ReplicationSpec{Mode: b.mode}, w.lock.Epoch, w.facts(w.lock.Epoch))
	w.requested, w.unread, w.attached, w.alone = w.primary.Waits(), nil, [4]bool{}, false
	if w.effective = w.requested; b.mistake == "a restarted primary waits only after a reload" {
		w.effective = Waits{}
	}
}

func (w *world) commit(result lock.Result) {
	if result == lock.Accepted {
		grant := w.primary.tenure
		if w.lock.Holder != first {
			grant = w.lock.Epoch
		}
		w.unread = append(w.unread, w.facts(grant))
	}
}

func (w *world) propose(p proposal) {
	if !slices.Contains(w.proposed, p) {
		w.proposed = append(w.proposed, p)
	}
}

func (w *world) observe(b *bounds) {
	s := Sample{Primary: true, Position: w.written}
	for _, n := range b.standbys {
		if w.attached[n] {
			s.Standbys = append(s.Standbys, Standby{Member: n, Position: w.stored[n], Streaming: true})
		} else if w.idle[n] {
			s.Lost = s.Lost.With(n)
		}
	}
	w.primary.Observe(w.primary.now.Add(3*time.Second), s)
	w.requested = w.primary.Waits()
}

// next calls try for each event that can happen.
func (w *world) next(b *bounds, try func(name string, event func(*world))) {
	known, holds := w.primary.facts, w.lock.Holder == first
	if w.written < 1+b.writes {
		try("write", func(w *world) { w.written++ })
	}
	if !w.effective.Blocked && !slices.ContainsFunc(w.effective.Members.List(), func(n cluster.MemberNo) bool { return w.stored[n] < w.written }) {
		try("acknowledge", func(w *world) { w.acked = w.written })
	}
	try("observe", func(w *world) { w.observe(b) })
	try("reload", func(w *world) { w.effective = w.requested })
	if w.primary.NeedsBarrier() && w.requested == w.primary.Waits() && (w.effective == w.requested || b.mistake == "the barrier does not wait for the reload") {
		try("barrier", func(w *world) {
			if b.mistake == "the standby need not reach the barrier" {
				w.primary.Barrier(1)
			} else {
				w.primary.Barrier(w.written)
			}
		})
	}
	try("propose InSync", func(w *world) {
		for _, c := range w.primary.CaughtUp() {
			if !c.Part {
				w.propose(proposal{c.Member, false, c.Epoch, c.Gen})
			}
			if b.mistake == "the primary gives up on its InSync" {
				w.primary.standbys[c.Member].join = join{}
			}
		}
	})
	if len(w.unread) > 0 {
		try("apply the log", func(w *world) {
			f := w.unread[0]
			if w.unread = w.unread[1:]; b.mistake == "a deposed primary follows the log" && f.Holder != first.Run() {
				f.Holder, f.Grant, f.InSync = first.Run(), known.Grant, cluster.SetOf(1)
			}
			if w.alone = w.alone && (f.Gen == known.Alone || f.Sticky && f.InSync != cluster.SetOf(1)); w.alone {
				f.Alone = known.Alone
			}
			w.primary.SetFacts(f)
		})
	}
	for i, p := range w.proposed {
		try(fmt.Sprintf("commit %+v", p), func(w *world) {
			if w.proposed = slices.Delete(w.proposed, i, i+1); p.degrade {
				w.commit(w.lock.Degrade(lock.Degrade{Epoch: p.epoch, Gen: p.gen, Out: cluster.SetOf(p.node)}))
			} else if !w.lock.InSync.Has(p.node) { // a repeated InSync changes nothing
				w.commit(w.lock.AddInSync(&group, lock.InSync{Epoch: p.epoch, Gen: p.gen, Node: lock.Holder{Node: p.node, Inc: 1}}))
			}
		})
	}
	for _, n := range b.standbys {
		if w.lock.Holder.Node != n && !w.idle[n] {
			try(fmt.Sprint("connect or disconnect ", n), func(w *world) { w.attached[n] = !w.attached[n] })
		}
		if w.attached[n] {
			try(fmt.Sprint("replicate to ", n), func(w *world) { w.stored[n] = w.written })
		}
		if b.restarts && holds {
			w.nextRestart(b, n, try)
		}
		if holds && w.promotable(b, n) {
			try(fmt.Sprint("grant to ", n), func(w *world) {
				w.commit(w.lock.Grant(&group, lock.Grant{Epoch: w.lock.Epoch, To: lock.Holder{Node: n, Inc: 1}, Promises: []lock.Promise{first}}))
				w.attached[n] = w.attached[n] && w.lock.Holder == first
			})
		}
	}
	if known.Sticky && w.lock.Sticky && !w.alone {
		try("continue alone", func(w *world) {
			f := known
			f.Alone, w.alone = f.Gen, true
			if w.primary.SetFacts(f); w.primary.WantsAlone() {
				w.primary.AloneStored()
			}
		})
	}
	if w.commands < b.commands {
		w.nextCommands(b, func(name string, event func(*world)) { try(name, func(w *world) { w.commands++; event(w) }) })
	}
}

// replica is a standby whose log says that these members are in sync.
func (w *world) replica(n cluster.MemberNo, inSync cluster.MemberSet) *Replica {
	return &Replica{Self: n, Facts: cluster.Facts{Epoch: w.lock.Epoch, InSync: inSync}, Receipt: Receipt{Identity: "db"},
		Stored: Stored{Identity: "db", Standby: true, Reached: true, Restarted: w.idle[n]}}
}

// promotable is what a node decides after it has been granted the service.
func (w *world) promotable(b *bounds, n cluster.MemberNo) bool {
	return w.replica(n, cluster.SetOf(n)).Judge() == Intact || b.mistake == "a restarted standby is promoted"
}

// nextRestart assumes the worst for the standby's own log, which is that it has not seen the standby join.
func (w *world) nextRestart(b *bounds, n cluster.MemberNo, try func(name string, event func(*world))) {
	try(fmt.Sprint("restart ", n), func(w *world) { w.stored[n], w.attached[n], w.idle[n] = 0, false, true })
	c := Comparison{Tenure: w.primary.tenure, Identity: "db", Counted: w.primary.Counted().Has(n) && b.mistake != "a restarted standby follows while it is counted"}
	if w.idle[n] && w.replica(n, cluster.SetOf(1)).Rejoin(c) == Follow {
		try(fmt.Sprint("follow on ", n), func(w *world) { w.idle[n] = false })
	}
}

func (w *world) nextCommands(b *bounds, try func(name string, event func(*world))) {
	known := w.primary.facts
	for _, n := range b.standbys {
		try(fmt.Sprint("propose Degrade of ", n), func(w *world) {
			w.propose(proposal{n, true, known.Epoch, known.Gen})
			if f := known; b.mistake == "the primary stops waiting when it proposes the Degrade" {
				f.InSync = f.InSync.Without(n)
				w.primary.SetFacts(f)
			}
		})
	}
	if w.lock.Holder != first {
		return
	}
	try("bump", func(w *world) { w.commit(w.lock.Bump(lock.Bump{Epoch: w.lock.Epoch, Holder: first})) })
	try("begin or end the sticky state", func(w *world) {
		w.commit(w.lock.Stick(lock.Sticky{Epoch: known.Epoch, Gen: known.Gen, Holder: first, Off: known.Sticky, Alone: w.alone}))
	})
	try("grant to the holder", func(w *world) {
		w.lock.Sticky = w.lock.Sticky && b.mistake != "a Grant keeps the in-sync set of a sticky service"
		w.lock.Grant(&group, lock.Grant{Epoch: w.lock.Epoch, To: first, Promises: []lock.Promise{first}})
		w.begin(b)
	})
}

// violation checks I2, and the promise of mode strict.
func (w *world) violation(b *bounds) string {
	for _, n := range w.lock.InSync.Without(1).List() {
		if w.stored[n] < w.acked && !w.lock.Sticky && w.promotable(b, n) {
			return fmt.Sprintf("node %d is in sync without an acknowledged commit", n)
		}
	}
	if b.mode == cluster.ReplicationStrict && w.acked > max(w.stored[2], w.stored[3]) {
		return "a commit was acknowledged on one node"
	}
	return ""
}

// key leaves out the instants. Each observation is later than all pauses, so only their presence matters.
func (w *world) key() string {
	p := &w.primary
	key := fmt.Append(nil, w.lock.Epoch, w.lock.Gen, w.lock.Holder, w.lock.InSync, w.lock.Sticky, w.proposed, w.requested, w.effective, w.written, w.acked, w.stored,
		w.attached, w.idle, w.alone, w.commands, p.tenure, p.alone, p.observed)
	for _, f := range append([]cluster.Facts{p.facts}, w.unread...) {
		key = fmt.Append(key, f.Epoch, f.Gen, f.InSync, f.Sticky, f.Alone, ";")
	}
	if len(p.samples) > 0 {
		key = fmt.Append(key, p.samples[len(p.samples)-1].position)
	}
	for _, s := range p.standbys[2:4] {
		key = fmt.Append(key, ";", s.Position, s.Streaming, s.unproven, s.join.active, s.join.mark, s.join.askedAt != 0, s.join.askedAt == p.now)
	}
	return string(key)
}

// explore returns the events that lead to a violation, or the number of states and whether a standby was ever promoted after a commit.
func explore(b bounds) (trace []string, states int, promoted bool) {
	start := &world{written: 1, lock: lock.Service{Data: true, Durable: true, Epoch: 1, Gen: 1, Holder: first, InSync: cluster.SetOf(1), Eligible: cluster.SetOf(b.standbys...).With(1)}}
	start.begin(&b)
	seen := map[string]bool{}
	var visit func(w *world)
	visit = func(w *world) {
		promoted = promoted || w.lock.Holder != first && w.acked > 1
		w.next(&b, func(name string, event func(*world)) {
			if trace != nil {
				return
			}
			next := *w
			next.lock, next.unread, next.proposed, next.primary.samples = w.lock.Clone(), slices.Clip(w.unread), slices.Clone(w.proposed), slices.Clip(w.primary.samples)
			event(&next)
			if why := next.violation(&b); why != "" {
				trace = []string{why}
			} else if key := next.key(); !seen[key] {
				seen[key] = true
				visit(&next)
			}
			if trace != nil {
				trace = append(trace, name)
			}
		})
	}
	visit(start)
	slices.Reverse(trace)
	return trace, len(seen), promoted
}

func TestModelKeepsEveryAcknowledgedCommit(t *testing.T) {
	one, two := []cluster.MemberNo{2}, []cluster.MemberNo{2, 3}
	all := []bounds{{standbys: one, writes: 1, commands: 1, mode: cluster.ReplicationSync}, {standbys: one, writes: 1, commands: 1, mode: cluster.ReplicationStrict},
		{standbys: one, writes: 1, mode: cluster.ReplicationSync, restarts: true}}
	if os.Getenv("HANODE_MODEL") == "deep" {
		all = append(all, bounds{standbys: one, writes: 1, commands: 2, mode: cluster.ReplicationSync}, bounds{standbys: one, writes: 2, commands: 1, mode: cluster.ReplicationSync},
			bounds{standbys: two, writes: 1, mode: cluster.ReplicationSync}, bounds{standbys: one, writes: 1, commands: 1, mode: cluster.ReplicationSync, restarts: true})
	}
	for _, b := range all {
		trace, states, promoted := explore(b)
		if t.Logf("%+v: %d states", b, states); trace != nil || !promoted {
			t.Errorf("%+v: promoted %v, trace %q", b, promoted, trace)
		}
	}
}

func TestModelFindsPlantedMistakes(t *testing.T) {
	for mistake, commands := range map[string]int{
		"the barrier does not wait for the reload":               0,
		"the standby need not reach the barrier":                 0,
		"the primary gives up on its InSync":                     0,
		"a restarted standby is promoted":                        0,
		"a restarted standby follows while it is counted":        0,
		"a deposed primary follows the log":                      0,
		"the primary stops waiting when it proposes the Degrade": 1,
		"a restarted primary waits only after a reload":          1,
		"a Grant keeps the in-sync set of a sticky service":      2,
	} {
		if commands > 1 && os.Getenv("HANODE_MODEL") != "deep" {
			continue
		}
		if trace, _, _ := explore(bounds{[]cluster.MemberNo{2}, 1, commands, cluster.ReplicationSync, mistake, strings.HasPrefix(mistake, "a restarted standby")}); trace == nil {
			t.Errorf("not found: %s", mistake)
		}
	}
}
