package model

import (
	"fmt"
	"math"
	"testing"

	"github.com/hanode/hanode/cluster/state"
)

// This model explores how two sites copy the block of one service. A block either has an archive or does not.
// It assumes that a copy is committed or abandoned before a move or a restore completes.

const (
	lineageSteps = 12
	withArchive  = "rewind {}"
)

type blockVersion struct {
	archive    bool
	at, copied int8
	applied    int8 // when the operator applied it at either site, which only the judge knows
}

type specHistory struct {
	n        int8
	versions [lineageSteps + 1]blockVersion
}

func (h *specHistory) last() blockVersion { return h.versions[h.n-1] }

func (h *specHistory) add(v blockVersion) { h.versions[h.n], h.n = v, h.n+1 }

// stored returns the versions as a site with the given clock offset keeps them.
func (h *specHistory) stored(offset int64) (all []state.SpecVersion) {
	for i, v := range h.versions[:h.n] {
		s := state.SpecVersion{N: uint64(i + 1), At: int64(v.at) + offset}
		if v.archive {
			s.Source = []byte(withArchive)
		}
		if v.copied > 0 {
			s.Reason = fmt.Sprintf(state.CopiedFrom, v.copied)
		}
		all = append(all, s)
	}
	return all
}

type lineageWorld struct {
	now, owner int8
	sites      [2]specHistory
	pending    blockVersion // a checked copy that is not yet committed, if copied is set
	restored   bool
	forked     bool // the owner may be missing a change

	// Known only to the judge:
	discarded int8 // when the operator last confirmed a deletion
	violation string
}

func (w lineageWorld) mayDelete(mistake string) bool {
	const skew = 1000
	ours, theirs := skew*int64(1-w.owner), skew*int64(w.owner)
	o := state.OriginOf(w.sites[1-w.owner].stored(ours), "db", withArchive, int64(w.now)+ours)
	switch mistake {
	case "no check":
		return true
	case "any equal text counts":
		o.AgeMs = math.MaxInt64
	case "the copied version is ignored":
		o.Copied = 0
	case "a late copy counts":
		o.Version = 0
	case "the age is ignored":
		o.AgeMs = 0
	case "the clocks are compared":
		o.AgeMs += theirs - ours
	}
	return o.Precedes(w.sites[w.owner].stored(theirs), int64(w.now)+theirs)
}

func (w lineageWorld) successors(mistake string, emit func(string, lineageWorld)) {
	if w.now++; w.now > lineageSteps {
		return
	}
	when := func(enabled bool, event string, change func(*lineageWorld)) {
		if next := w; enabled {
			change(&next)
			emit(event, next)
		}
	}
	other, owned := 1-w.owner, w.sites[w.owner].last()
	differs, idle := owned.archive != w.sites[other].last().archive, w.pending.copied == 0
	when(true, "apply", func(n *lineageWorld) {
		if n.sites[w.owner].add(blockVersion{archive: !owned.archive, at: w.now, applied: w.now}); owned.archive {
			n.discarded = w.now
		}
	})
	when(differs && idle, "check a copy", func(n *lineageWorld) {
		switch {
		case owned.archive:
		case !w.mayDelete(mistake):
			if !w.forked {
				n.violation = "a confirmed change is refused"
			}
			return
		case w.discarded < w.sites[other].last().applied:
			n.violation = "an archive is deleted without a confirmation"
		}
		n.pending = blockVersion{archive: owned.archive, copied: w.sites[w.owner].n, applied: owned.applied}
	})
	when(!idle, "commit the copy", func(n *lineageWorld) {
		n.pending.at = w.now
		n.sites[other].add(n.pending)
		n.pending = blockVersion{}
	})
	when(idle, "move", func(n *lineageWorld) { n.owner, n.forked = other, w.forked || differs })
	for kept := int8(1); kept < w.sites[w.owner].n; kept++ {
		when(idle && !w.restored, fmt.Sprint("restore version ", kept), func(n *lineageWorld) {
			h := &n.sites[w.owner]
			clear(h.versions[kept:])
			h.n, n.restored, n.forked = kept, true, true
		})
	}
}

func TestLineageOfCopiedBlocks(t *testing.T) {
	for _, mistake := range []string{"", "no check", "any equal text counts", "the copied version is ignored", "the age is ignored",
		"a late copy counts", "the clocks are compared"} {
		states, violation, trace := search(lineageWorld{sites: [2]specHistory{{n: 1}, {n: 1}}},
			func(w lineageWorld, emit func(string, lineageWorld)) { w.successors(mistake, emit) },
			func(w *lineageWorld) string { return w.violation })
		t.Logf("mistake %q: %d states, violation %q after %q", mistake, states, violation, trace)
		if (violation != "") != (mistake != "") {
			t.Errorf("mistake %q: unexpected result %q", mistake, violation)
		}
	}
}
