package sim

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/loss"
)

// The workflow, the core and the log of a rewind are real. Its patch is modeled as one durable operation, whose ID is
// the number of the rewind. The steps within a patch are checked in internal/test/model.

func TestARewindReportsWhatHappenedToTheData(t *testing.T) {
	run := func(o Options) SitesResult { return runMovesWith(o, (*pair).rewinds) }
	checkMoves(t, tier.Size(8, 80), run, "rewind")
}

// rewinds lets operators request rewinds, and volume servers carry them out.
func (p *pair) rewinds() {
	x := p.third
	x.after(x.between(0, 400*time.Millisecond), func() {
		p.rewinds()
		for _, h := range slices.Concat(p.sites[0].nodes(), p.sites[1].nodes()) {
			if h.up && !h.paused && h.core.Joined() {
				if h.sharedVolume().patch(); x.chance(100) && time.Duration(x.t)+commandWithin < x.o.Faults {
					h.daemon.(*daemon).rewind()
				}
			}
		}
	})
}

func (v *volume) indexOf(id uint64) int {
	return slices.IndexFunc(v.ops, func(o op) bool { return o.id == id })
}

// patch is the next step of an active volume server in a pending rewind (R1, R2 and R7).
func (v *volume) patch() {
	r := v.facts.Rewind
	if r.Attempt == 0 || r.Grant != v.facts.Grant || !v.open() || v.drained {
		return
	}
	result := cluster.RewindResult{Number: r.Number, Attempt: r.Attempt, Grant: r.Grant, Outcome: cluster.NotRewound}
	switch i := v.indexOf(r.Number); {
	case i < 0 && r.Attempt == r.Grant:
		pos := cluster.Position{Epoch: v.leads, Gen: v.facts.Gen, Seq: v.last().Seq + 1}
		v.ops = append(v.ops, op{id: r.Number, pos: pos, sync: true})
		return
	case i >= v.acked:
		return
	case i >= 0:
		result.Outcome, result.Seq = cluster.Rewound, v.ops[i].pos.Seq
	}
	v.h.post(decide.Rewound{Service: v.no, Result: result})
}

// rewind runs the workflow, and compares its answer with the replicas.
func (d *daemon) rewind() {
	const aboveWrites = 1 << 60
	w, s := d.h.w, d.h.core.State().ServiceByName(shared)
	if !s.Lock.Ticket.Holds() {
		return
	}
	number, term := aboveWrites+uint64(w.t)+uint64(d.h.i), s.Lock.Ticket.Term
	request := moves.Rewind{Order: api.Order{Who: "operator"}, Service: shared, Epoch: s.Lock.Epoch,
		Plan: &api.RewindPlan{Number: number, Point: api.RestorePoint{Node: w.anyNode().name}}}
	d.command("rewind", func(ctx context.Context) error {
		out, err := d.mover.Rewind(ctx, request, nil)
		unchanged := err != nil && strings.Contains(err.Error(), "its data is unchanged")
		for _, h := range w.nodes() {
			switch v := h.sharedVolume(); {
			case w.top[v.no].Ticket.Term != term: // a site failover may lose acknowledged writes
			case err == nil && v.indexOf(number) < 0 && !slices.Contains(out.Rewound.Missing, h.name):
				w.fail("a rewind reports success, but %s has the previous state", h.name)
			case unchanged && v.open() && v.indexOf(number) >= 0:
				w.fail("a rewind reports unchanged data, but %s serves the restore point", h.name)
			}
		}
		return w.place().count("rewind", err)
	})
}

// Inventory describes the replicas of this site.
func (e *moveEnv) Inventory(context.Context, string) (all loss.Inventory) {
	for _, h := range e.h.w.nodes() {
		v := h.sharedVolume()
		all.Replicas = append(all.Replicas, loss.Replica{Node: h.name, Consistent: true, Position: v.last(),
			Reachable: v.live() && (h == e.h || h.w.conn(e.h.i, h.i))})
	}
	return all
}
