package model

import (
	"os"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/loss"
)

// The model of D22 to D24 for two replicas, over the real gate, history and comparison. It reduces the log to what the main model proves
// of it, takes a repair as one step, and assumes that a receipt is current. Sets of writes are bit masks.

const (
	gateEpochs   = 3
	gateWrites   = 1 // the invariants concern one write at a time
	adoptedFiles = 1 << 7
)

type gateRecord struct{ epoch, write uint8 } // write 0 begins a turn

type gateJournal struct {
	records               [gateEpochs + gateWrites]gateRecord
	last, durable, pruned uint8
}

func (j *gateJournal) add(r gateRecord) { j.records[j.last] = r; j.last++ }

func (j *gateJournal) cut(last uint8) {
	clear(j.records[last:])
	j.last, j.durable, j.pruned = last, min(j.durable, last), min(j.pruned, last)
}

func (j *gateJournal) writesAfter(seq uint8) (set uint8) {
	for _, r := range j.records[seq:j.last] {
		set |= r.write
	}
	return set
}

type gateReplica struct {
	gateJournal
	unrecorded, recreated, sessions                  uint8
	erased                                           uint8 // by another program, from the files
	reached                                          cluster.Position
	inSync, cacheLost, distrusted, adopted, released bool
}

func (r *gateReplica) content() uint8 { return (r.writesAfter(0) | r.unrecorded) &^ r.erased }

// gatePlan is a connection that waits at the standby, with the state of both replicas when it was made.
type gatePlan struct {
	epoch        uint8
	source, from gateReplica
}

type gateWorld struct {
	replicas                      [2]gateReplica
	modes                         [gateEpochs + 1]insync.Mode
	inherited                     [gateEpochs + 1]replication.Guarantee
	altered                       [gateEpochs + 1]bool
	epoch, forced, holder, faults uint8
	serving, connected            bool
	delayed                       gatePlan

	// Known only to the judge. owed are the synced writes that a promotion must have.
	writes, acknowledged, synced, owed uint8
	wrong                              string
}

type gateModel struct {
	faults  uint8
	mistake string
}

func (m gateModel) describe(w *gateWorld, r *gateReplica, node string) loss.Replica {
	out := loss.Replica{Node: node, Reachable: true, Consistent: true, JournalFrom: uint64(r.pruned) + 1, Released: r.released, Reached: r.reached}
	for i, rec := range r.records[:r.last] {
		mode := w.modes[rec.epoch]
		if m.mistake == "current mode" {
			mode = w.modes[w.epoch]
		}
		turn := replication.Turn{Epoch: cluster.Epoch(rec.epoch), Gen: cluster.Generation(rec.epoch), First: uint64(i) + 1, Promise: insync.PromiseOf([]insync.Mode{mode})}
		turn.Inherited, turn.Altered = w.inherited[rec.epoch], w.altered[rec.epoch] && m.mistake != "outside change forgotten"
		out.History = out.History.Append(turn)
	}
	if r.adopted && m.mistake != "adoption not recorded" {
		out.Adopted = []loss.Adoption{{Volume: "data"}}
	}
	if r.distrusted {
		out.Distrusted = "it was restored"
	}
	if m.mistake == "journal is complete" {
		out.JournalFrom = 1
	}
	out.Position, out.HasData = out.History.Last(uint64(r.last)), r.last > 0 || out.Adopted != nil
	return out
}

func (m gateModel) promote(w *gateWorld, i uint8, mode insync.Mode) {
	r := &w.replicas[i]
	if w.epoch++; w.writes == 0 {
		clear(w.modes[:]) // fewer states
	}
	w.holder, w.serving, w.connected, w.delayed, r.inSync, w.replicas[1-i].inSync = i, false, false, gatePlan{}, true, false
	own := m.describe(w, r, "")
	c := loss.Candidate{Grant: cluster.Epoch(w.epoch), Forced: cluster.Epoch(w.forced), Last: own.Position.Epoch,
		Unproven: cluster.Epoch(r.recreated), CacheLost: r.cacheLost && m.mistake != "power loss forgotten", Distrusted: own.Distrusted}
	if m.mistake == "earlier force forgotten" && w.forced != w.epoch {
		c.Forced = 0
	}
	inherited, err := loss.Promote(c)
	if err != nil {
		return
	}
	if w.owed&^r.content() != 0 {
		w.wrong = "a replica was promoted without a synced write"
	}
	w.serving, w.modes[w.epoch], w.inherited[w.epoch], w.altered[w.epoch] = true, mode, inherited, r.distrusted
	r.cacheLost, r.distrusted, r.released, r.reached = false, false, false, cluster.Position{}
	r.add(gateRecord{epoch: w.epoch})
}

// follow carries out a plan on the standby.
func (m gateModel) follow(w *gateWorld, p gatePlan) {
	r := &w.replicas[1-w.holder]
	own, from, source := m.describe(w, r, "replica"), m.describe(w, &p.from, "replica"), m.describe(w, &p.source, "active")
	basis := func(r *gateReplica, at cluster.Position) insync.Basis {
		return insync.Basis{Sessions: uint64(r.sessions), Last: at, Dirty: r.cacheLost || r.distrusted}
	}
	made := basis(&p.from, from.Position)
	plan, fork := insync.Compare(source.History, source.Position.Seq, source.JournalFrom, from.History, from.Position.Seq, from.Position.Seq, made.Dirty)
	if !made.Allows(plan, basis(r, own.Position)) && m.mistake != "plan not bound" || loss.WhyHeld(own, source, cluster.Epoch(w.forced)) != "" {
		return
	}
	gone := r.content() &^ p.source.content()
	tail, saved := loss.TailOf(own, source, fork+1, 0), r.writesAfter(max(r.pruned, uint8(fork)))
	if tail.MayOmit(1) || r.distrusted {
		saved = 0
	}
	switch {
	case r.inSync && plan != insync.PlanTail:
		w.wrong = "an in-sync replica was repaired"
	case tail.Excludes >= replication.AllAcknowledged && gone&w.acknowledged != 0, tail.Excludes >= replication.AllSynced && gone&w.synced != 0:
		w.wrong = "a divergent set has a false label"
	case gone&w.synced&^saved != 0 && !r.released:
		w.wrong = "synced data was destroyed"
	}
	*r = gateReplica{gateJournal: p.source.gateJournal, unrecorded: p.source.unrecorded, erased: p.source.erased, recreated: r.recreated, inSync: r.inSync,
		adopted: r.adopted && plan == insync.PlanTail}
	if r.durable, w.connected = r.last, true; w.delayed.epoch != 0 {
		r.sessions = 1
	}
}

// restore replaces a replica with an earlier state of itself.
func (m gateModel) restore(w *gateWorld, r *gateReplica, last uint8) {
	before := m.describe(w, r, "")
	receipt := loss.Receipt{Accepted: before.Position, Synced: before.History.Last(uint64(r.durable))}
	r.cut(last)
	found := loss.Receipt{Accepted: before.History.Last(uint64(last))}
	if receipt.Contradicts(found, r.cacheLost) && !r.distrusted && m.mistake != "journal describes the files" {
		r.reached = receipt.Accepted
	}
	r.distrusted, r.released = r.distrusted || m.mistake != "no receipt" && receipt.Contradicts(found, r.cacheLost), false
}

// recreate removes the service and applies it again with node i first.
func (m gateModel) recreate(w *gateWorld, i uint8, discard bool) {
	var all []loss.Stored
	for k, node := range []string{"a", "b"} {
		w.replicas[k].durable = w.replicas[k].last // opening a journal syncs it
		all = append(all, loss.Stored{Replica: m.describe(w, &w.replicas[k], node)})
		if w.replicas[k].writesAfter(0)|w.replicas[k].unrecorded != 0 {
			all[k].Filled = []string{"data"}
		}
	}
	if !discard && !loss.Start("db", all, all[i].Node).Safe() && m.mistake != "list order" {
		return
	}
	if w.owed &= w.replicas[0].writesAfter(0) | w.replicas[1].writesAfter(0); discard {
		w.owed = 0
	}
	w.serving, w.connected, w.delayed, w.replicas[i].inSync, w.replicas[1-i].inSync = false, false, gatePlan{}, true, false
	if m.mistake != "recreation forgotten" {
		w.replicas[0].recreated, w.replicas[1].recreated = w.epoch, w.epoch
	}
}

func (m gateModel) successors(w gateWorld, emit func(string, gateWorld)) {
	step := func(event string, possible bool, change func(*gateWorld)) {
		if possible {
			next := w
			change(&next)
			emit(event, next)
		}
	}
	fault := func(event string, possible bool, change func(*gateWorld)) {
		step(event, possible && w.faults < m.faults, func(n *gateWorld) { n.faults++; change(n) })
	}
	a, s, mode := w.holder, 1-w.holder, w.modes[w.epoch]
	active, standby := w.replicas[a], w.replicas[s]
	level, plan := w.connected && standby.last == active.last, gatePlan{w.epoch, active, standby}
	var own uint8 // the writes of this tenure
	for _, r := range active.records {
		if r.epoch == w.epoch {
			own |= r.write
		}
	}
	step("write", w.serving && w.writes < gateWrites && w.epoch < gateEpochs, func(n *gateWorld) { n.replicas[a].add(gateRecord{w.epoch, 1 << w.writes}); n.writes++ })
	step("replicate", w.connected && standby.last < active.last, func(n *gateWorld) { n.replicas[s].add(active.records[standby.last]) })
	step("acknowledge", w.serving && (mode != insync.Sync || !standby.inSync || level), func(n *gateWorld) { n.acknowledged |= own })
	step("fsync", w.serving && (mode == insync.Async || !standby.inSync || level), func(n *gateWorld) {
		n.acknowledged, n.synced, n.replicas[a].durable = w.acknowledged|own, w.synced|own, active.last
		if mode != insync.Async {
			if n.owed |= own; standby.inSync {
				n.replicas[s].durable = standby.last
			}
		}
	})
	step("in sync", w.serving && level, func(n *gateWorld) { n.replicas[s].inSync, n.replicas[s].durable = true, standby.last })
	step("degrade", w.serving, func(n *gateWorld) { n.replicas[s].inSync, n.connected = false, false })
	step("connect", w.serving && !w.connected && !standby.inSync, func(n *gateWorld) { m.follow(n, plan) })
	fault("delay a connection", w.serving && !w.connected && !standby.inSync && w.delayed.epoch == 0, func(n *gateWorld) { n.delayed = plan })
	step("the delayed plan arrives", w.delayed.epoch != 0 && w.serving, func(n *gateWorld) { n.delayed = gatePlan{}; m.follow(n, w.delayed) })
	fault("discard", w.serving && !w.connected && !standby.inSync, func(n *gateWorld) { n.replicas[s].released = true })
	weakest := insync.Sync // a mode matters only while something can still be written and then left behind
	if w.writes < gateWrites && w.epoch+1 < gateEpochs {
		weakest = insync.Async
	}
	for i, node := range []string{"a", "b"} {
		i, r := uint8(i), w.replicas[i]
		stop := func(n *gateWorld) { n.serving, n.connected, n.delayed = w.serving && i != a, false, gatePlan{} }
		for mode := insync.Sync; mode <= weakest && w.epoch < gateEpochs; mode++ {
			step("grant "+node+" in "+mode.String(), r.inSync, func(n *gateWorld) { m.promote(n, i, mode) })
			fault("force "+node+" in "+mode.String(), true, func(n *gateWorld) { n.forced, n.owed = w.epoch+1, 0; m.promote(n, i, mode) })
		}
		fault("adopt on "+node, w.epoch == 0 && w.synced == 0, func(n *gateWorld) {
			n.replicas[i].adopted, n.replicas[i].unrecorded, n.synced = true, adoptedFiles, adoptedFiles
		})
		fault(node+" prunes its journal", r.pruned < r.durable, func(n *gateWorld) { n.replicas[i].pruned = r.durable })
		fault(node+" loses power", r.last > 0, func(n *gateWorld) { stop(n); n.replicas[i].cut(r.durable); n.replicas[i].cacheLost = true })
		for last := range r.last {
			fault(node+" is restored", true, func(n *gateWorld) { stop(n); m.restore(n, &n.replicas[i], last) })
		}
		fault("another program deletes the files on "+node, r.last > 0 && r.content() != 0, func(n *gateWorld) {
			stop(n)
			n.replicas[i].erased, n.replicas[i].distrusted = r.content(), true
		})
		fault("another program deletes the journal on "+node, r.durable > 0 && !r.distrusted, func(n *gateWorld) {
			stop(n)
			m.restore(n, &n.replicas[i], 0)
			n.replicas[i].unrecorded = r.content()
		})
		fault("recreate on "+node, w.epoch > 0, func(n *gateWorld) { m.recreate(n, i, false) })
		fault("recreate with --discard on "+node, w.epoch > 0, func(n *gateWorld) { m.recreate(n, i, true) })
	}
}

func (m gateModel) run() (int, string, []string) {
	return search(gateWorld{replicas: [2]gateReplica{{inSync: true}}}, m.successors, func(w *gateWorld) string { return w.wrong })
}

func TestTheGateKeepsEveryPromise(t *testing.T) {
	m := gateModel{faults: 2}
	if os.Getenv("HANODE_MODEL") == "deep" {
		m.faults = 4
	}
	states, violation, trace := m.run()
	if t.Logf("%d states", states); violation != "" {
		t.Errorf("%s: %q", violation, trace)
	}
}

func TestTheGateModelFindsPlantedMistakes(t *testing.T) {
	for _, m := range []gateModel{{0, "current mode"}, {1, "adoption not recorded"}, {1, "journal is complete"}, {1, "power loss forgotten"},
		{2, "earlier force forgotten"}, {1, "plan not bound"}, {1, "no receipt"}, {1, "list order"}, {1, "recreation forgotten"},
		{2, "outside change forgotten"}, {2, "journal describes the files"}} {
		if states, violation, trace := m.run(); violation == "" {
			t.Errorf("not found: %s", m.mistake)
		} else {
			t.Logf("%s, after %d states: %s: %q", m.mistake, states, violation, trace)
		}
	}
}
