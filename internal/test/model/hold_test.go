package model

import (
	"math/bits"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/loss"
)

// Two models of D23 share this world: one changes the set of volumes, and one mixes versions. Both run the real gate over what the real
// journal.State describes. Every promotion is forced, a resync is one step, and no journal is pruned.
//
// The judge does not read the marks. The service never deletes one, so a resync must not remove a file unless a divergent set saves it
// or an operator discards it.

const (
	holdEpochs = 8
	holdVolume = "logs" // the second volume, which has all files
)

// epochSet has one bit for each epoch. It also serves as a set of files, because an epoch writes or adopts at most one.
type epochSet uint8

func only(e cluster.Epoch) epochSet         { return 1 << (e - 1) }
func (s epochSet) has(e cluster.Epoch) bool { return s&only(e) != 0 }
func (s epochSet) last() cluster.Epoch      { return cluster.Epoch(bits.Len8(uint8(s))) }

func epochIf(ok bool, e cluster.Epoch) epochSet {
	if ok {
		return only(e)
	}
	return 0
}

func volumeIf(ok bool) []string {
	if ok {
		return []string{holdVolume}
	}
	return nil
}

// holdHistory lists the turns of a replica, those in which it has a write, and the marks that it has stored.
type holdHistory struct{ turns, writes, named, filled, altered epochSet }

func (h *holdHistory) newVolumes(e cluster.Epoch) (names string) {
	if h.named.has(e) {
		names = holdVolume
	}
	if h.filled.has(e) {
		names += " +" + holdVolume
	}
	return names
}

type holdReplica struct {
	holdHistory
	files                        epochSet
	changed, had, adopted, fresh epochSet // its journal.VolumeChanges
	removed, latest, leftIn      bool     // see disks.Place and resync.Summary
	old, distrusted              bool
	unique                       bool // see journal.State
}

type holdWorld struct {
	replicas [3]holdReplica
	holder   uint8
	created  epochSet // all files so far
	wrong    string
}

func (w *holdWorld) active() *holdReplica { return &w.replicas[w.holder] }
func (w *holdWorld) epoch() cluster.Epoch { return w.active().turns.last() }

type holdModel struct {
	versions        bool // explore upgrades and outside changes instead of changes of volumes
	replicas, files int
	epochs          cluster.Epoch
	mistake         string
}

func (r *holdReplica) changes() (all journal.VolumeChanges) {
	for e := cluster.Epoch(1); e <= r.changed.last(); e++ {
		if r.changed.has(e) {
			all = all.Add(journal.VolumeChange{Epoch: e, Before: volumeIf(r.had.has(e)), Adopted: volumeIf(r.adopted.has(e)), New: volumeIf(r.fresh.has(e))}, 0)
		}
	}
	return all
}

func (r *holdReplica) state() (journal.State, cluster.Position) {
	st := journal.State{Unique: volumeIf(r.unique), Changes: r.changes(), History: make(replication.History, 0, r.turns.last())}
	var last uint64
	for e := cluster.Epoch(1); e <= r.turns.last(); e++ {
		if !r.turns.has(e) {
			continue
		}
		last++
		st.History = append(st.History, replication.Turn{Epoch: e, Gen: cluster.Generation(e), First: last,
			NewVolumes: r.newVolumes(e), Promise: replication.Promise{Altered: r.altered.has(e)}})
		if r.writes.has(e) {
			last++
		}
	}
	if !r.removed {
		st.Volumes = []journal.Volume{{Name: holdVolume}}
	}
	if r.distrusted {
		st.Distrusted = "another program has changed it"
	}
	return st, st.History.Last(last)
}

func (r *holdReplica) describe(node string) loss.Replica {
	st, last := r.state()
	out := st.Describe(1, last)
	out.Node, out.Filled = node, volumeIf(!r.removed && r.files != 0)
	return out
}

// convert opens a replica with or without the volume, as the volume server does.
func (m holdModel) convert(r *holdReplica, removed, holder bool, adopt epochSet) {
	if r.removed == removed {
		return
	}
	e := r.turns.last()
	if !removed {
		r.files |= adopt
		r.adopted |= epochIf(r.files != 0 && (adopt != 0 || r.latest || r.leftIn || r.unique), e)
		r.unique = false
		r.fresh |= epochIf(r.files == 0 && m.mistake != "empty volume not named" || adopt != 0 && m.mistake != "adopted volume not named", e)
	}
	r.had |= epochIf(removed && !r.changed.has(e), e)
	r.changed, r.removed, r.latest = r.changed|only(e), removed, removed && holder
}

func (m holdModel) promote(w *holdWorld, i uint8) {
	r, e := &w.replicas[i], w.epoch()+1
	names := strings.Fields(loss.NameVolumes(r.describe(""), r.changes().NewAfter(r.turns.last())))
	r.named |= epochIf(slices.Contains(names, holdVolume), e)
	r.filled |= epochIf(slices.Contains(names, "+"+holdVolume) && m.mistake != "only the adopting node knows", e)
	if st, last := r.state(); i != w.holder {
		st.NoteUnprovenPromotion(last.Epoch)
		r.unique = len(st.Unique) > 0
	}
	r.altered |= epochIf(r.distrusted, e)
	w.holder, r.turns, r.distrusted = i, r.turns|only(e), false
}

func (m holdModel) refuses(source replication.History, r *holdReplica) bool {
	switch {
	case !r.old, m.mistake == "older version accepted", m.mistake == "older version accepted if it has no files" && r.files == 0:
		return false
	case m.mistake == "only the current turn counts":
		source = source[len(source)-1:]
	}
	return loss.WhyNeedsGate(source) != ""
}

// resync overwrites a replica unless one side refuses. An older version has no gate, and stores no marks.
func (m holdModel) resync(w *holdWorld, r *holdReplica, discard bool) {
	a := w.active()
	own, source := r.describe("replica"), a.describe("active")
	own.Released = discard
	source.Adopted, source.Filled = nil, nil // a hello has neither
	if !a.old && m.refuses(source.History, r) || !r.old && loss.WhyHeld(own, source, w.epoch()) != "" {
		if r.turns == a.turns && !r.distrusted && !r.old {
			w.wrong = "a replica of the current turn is held"
		}
		return
	}
	divergent := r.writes &^ a.writes
	if r.removed {
		st, last := r.state()
		st.NoteSkipped(last, source)
		r.leftIn, r.unique = r.leftIn || divergent != 0, len(st.Unique) > 0 && m.mistake != "a resync forgets the removed volume"
	} else {
		if r.files&^a.files&^divergent != 0 && !discard {
			w.wrong = fileDestroyed
		}
		r.files = a.files
	}
	r.holdHistory, r.changed, r.had, r.adopted, r.fresh, r.distrusted = a.holdHistory, 0, 0, 0, 0, false
	if r.old || m.mistake == "marks not replicated" {
		r.named, r.filled, r.altered = 0, 0, 0
	}
}

const fileDestroyed = "a resync destroyed a file"

func (m holdModel) successors(w holdWorld, emit func(string, holdWorld)) {
	var n holdWorld
	step := func(event string, possible bool, change func()) {
		if possible {
			n = w
			if change(); n != w {
				emit(event, n)
			}
		}
	}
	a, e := w.active(), w.epoch()
	mayPromote, mayCreate := e < m.epochs, bits.OnesCount8(uint8(w.created)) < m.files
	change := func(adopt epochSet) {
		n.created |= adopt
		m.convert(n.active(), !a.removed, true, adopt)
		m.promote(&n, w.holder)
	}
	step("write", mayCreate && !a.removed && !a.distrusted && !w.created.has(e), func() {
		n.created, n.active().files, n.active().writes = w.created|only(e), a.files|only(e), a.writes|only(e)
	})
	step("remove the volume", mayPromote && !m.versions && !a.removed, func() { change(0) })
	step("add the volume", mayPromote && a.removed, func() { change(0) })
	step("adopt the volume", mayPromote && a.removed && a.files == 0 && mayCreate, func() { change(only(e + 1)) })
	for i, node := range []string{"a", "b", "c"}[:m.replicas] {
		i, r, next := uint8(i), w.replicas[i], &n.replicas[i]
		step("force "+node, mayPromote && r.removed == a.removed, func() { m.promote(&n, i) })
		step("resync "+node, i != w.holder && r.removed == a.removed && !a.distrusted, func() { m.resync(&n, next, false) })
		step("discard "+node, i != w.holder && r.removed == a.removed && !a.distrusted, func() { m.resync(&n, next, true) })
		step(node+" applies the spec", true, func() { m.convert(next, a.removed, false, 0) })
		step("release the volume on "+node, r.removed, func() { next.files, next.latest = 0, false })
		step("upgrade "+node, r.old, func() { next.old = false })
		step("another program deletes the files on "+node, m.versions && !r.old && r.files != 0, func() { next.files, next.distrusted = 0, true })
	}
}

func (m holdModel) run() (int, string, []string) {
	r := holdReplica{holdHistory: holdHistory{turns: only(1)}, old: m.versions}
	return search(holdWorld{replicas: [3]holdReplica{r, r, r}}, m.successors, func(w *holdWorld) string { return w.wrong })
}

func (m holdModel) wantSafe(t *testing.T) {
	t.Helper()
	if os.Getenv("HANODE_MODEL") == "deep" {
		m.epochs++
	}
	states, violation, trace := m.run()
	if t.Logf("%+v: %d states", m, states); violation != "" {
		t.Errorf("%s: %q", violation, trace)
	}
}

func (m holdModel) wantLossWith(t *testing.T, mistakes ...string) {
	t.Helper()
	for _, m.mistake = range mistakes {
		if states, violation, trace := m.run(); violation != fileDestroyed {
			t.Errorf("not found: %s (violation: %q)", m.mistake, violation)
		} else {
			t.Logf("%s, after %d states: %q", m.mistake, states, trace)
		}
	}
}

func TestHoldsKeepTheFilesOfARecreatedVolume(t *testing.T) {
	m := holdModel{replicas: 2, files: 2, epochs: 5}
	m.wantSafe(t)
	m.wantLossWith(t, "empty volume not named", "adopted volume not named", "a resync forgets the removed volume")
	m = holdModel{replicas: 3, files: 1, epochs: 4}
	m.wantSafe(t)
	m.wantLossWith(t, "marks not replicated", "only the adopting node knows")
}

func TestHoldsKeepIntactFilesDuringAnUpgrade(t *testing.T) {
	m := holdModel{versions: true, replicas: 3, files: 1, epochs: 4}
	m.wantSafe(t)
	m.wantLossWith(t, "older version accepted", "older version accepted if it has no files", "only the current turn counts", "marks not replicated")
}
