package plan

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
)

// This file places several services at once: it spreads them by load, and forecasts where all services of a node would go.

// fullUse is the utilization of a node whose capacity is used completely.
const fullUse = 10_000

// score is rank, refined by load. Among nodes that are equally ready, a service with a load prefers the one that would be least utilized.
// The node list decides the first start, ties, and the node of a service that others have to follow. After failures, turn overrides both.
func (v *View) score(s *Service, m *Member, name string, place int) (string, int) {
	turn, takesTurns := v.turn(s, m)
	if takesTurns {
		place = turn
	}
	if v.hasPrimary(s, m) {
		place += len(s.Spec.Nodes)
	}
	why, rank := v.rank(s, m, name, place)
	if why != "" || s.Spec.Load == 0 || !s.hasRun() {
		return why, rank
	}
	used, chosen := s.Spec.Load, false
	for i := range v.Others {
		switch n := &v.Others[i]; {
		case slices.Contains(n.Spec.Requires, s.Name):
			return "", rank
		case n.Name == s.Name:
			chosen = n.Coming == m.No
		case n.on(m):
			used += n.Spec.Load
		}
	}
	use := min(used*fullUse/max(v.capacity(m), 1), fullUse)
	if chosen {
		use = 0 // later placements must not redirect a move that has begun
	} else if takesTurns {
		use = fullUse
	}
	readiness := (rank + place) / 100
	return "", (readiness*(fullUse+1)+fullUse-use)*100 - place
}

func (v *View) capacity(m *Member) int {
	if c, ok := v.Capacity[m.No]; ok {
		return c
	}
	return fullCapacity
}

// Expect notes that a service is about to move to a node, so that later answers of this view count its load there.
func (v *View) Expect(service string, to cluster.MemberNo) {
	if n := v.neighbour(service); n != nil {
		n.Coming = to
	}
}

// placement is a service, by its index in View.Others, and the node that it goes to.
type placement struct {
	service int
	to      cluster.MemberNo
}

// withMemberLost returns a copy of the view in which a member is unreachable.
func (v *View) withMemberLost(node cluster.MemberNo) *View {
	out := *v
	out.Members, out.failovers = slices.Clone(v.Members), nil
	if m := out.Member(node); m != nil {
		m.Age, m.Own = v.Timing.Kick, v.Timing.Kick
	}
	return &out
}

// without returns a copy of the view in which a node has just failed, together with its services.
func (v *View) without(node cluster.MemberNo) *View {
	out := v.withMemberLost(node)
	out.Others = slices.Clone(v.Others)
	for i := range out.Others {
		if n := &out.Others[i]; n.Active == node {
			n.Active = 0
		}
	}
	return out
}

// afterFailure returns the facts of a service that was running until its node failed. v is the view after that failure.
func (v *View) afterFailure(s *Service) *Service {
	out := *s
	out.Stopped, out.Released, out.Kind, out.AwaitTarget = false, false, "", false
	out.AwaitHolder, out.Interrupted = false, false
	out.Siblings = slices.Clone(s.Siblings)
	for i, o := range out.Siblings {
		if n := v.neighbour(o.Name); n != nil && n.Facts != nil && n.Active == 0 {
			out.Siblings[i].Ready = false
		}
	}
	return &out
}

// target returns the node that gets the service without an operator, or 0.
func (d *Verdict) target() cluster.MemberNo {
	if d.Move || d.Blocked {
		return d.To.Node
	}
	return d.Awaited
}

// placeAll decides for some of v.Others in the leader's sequence: by priority, and each service only after those that it depends
// on have been granted. It changes the view accordingly.
func (v *View) placeAll(waiting []int) (out []placement) {
	slices.SortStableFunc(waiting, func(a, b int) int { return v.Others[b].Spec.Priority - v.Others[a].Spec.Priority })
	for granted := -1; granted < len(out); {
		granted = len(out)
		waiting = slices.DeleteFunc(waiting, func(i int) bool {
			d := v.Decide(v.afterFailure(v.Others[i].Facts))
			to := d.target()
			if to != 0 {
				v.Others[i].Coming = to
				out = append(out, placement{i, to})
			}
			return to != 0
		})
		for _, p := range out[granted:] {
			v.Others[p.service].Active = p.to
		}
	}
	return out
}

// failoversOf returns what the leader would decide if a node failed now.
func (v *View) failoversOf(node cluster.MemberNo) []placement {
	if known, ok := v.failovers[node]; ok {
		return known
	}
	var starting, waiting []int
	for _, i := range v.indexesOf(func(n *Neighbour) bool { return n.Facts != nil && !n.Stopped && !n.FenceBroken }) {
		n, next := &v.Others[i], cluster.MemberNo(0)
		if n.isDown() { // only the leader knows of a move before its Grant
			next = v.Decide(n.Facts).To.Node
		}
		if next != 0 && next != node {
			starting = append(starting, i)
		} else if next != 0 || n.Active == node || n.waitsForAnother() {
			waiting = append(waiting, i)
		}
	}
	then := v.without(node)
	out := then.placeAll(starting)
	out = append(out, then.placeAll(waiting)...)
	if v.failovers == nil {
		v.failovers = map[cluster.MemberNo][]placement{}
	}
	v.failovers[node] = out
	return out
}

// atTurnOf returns the view in which the leader would place a service if its active node failed now. The services that come before it are
// already on their new nodes.
func (v *View) atTurnOf(s *Service) *View {
	own := v.neighbour(s.Name)
	if own == nil || own.Active == 0 {
		return v
	}
	out := v.without(own.Active)
	for _, p := range v.failoversOf(own.Active) {
		if out.Others[p.service].Name == s.Name {
			break
		}
		out.Others[p.service].Active = p.to
	}
	return out
}

// bestStandby returns the best node other than the holder that has reported that it can take the service.
func (v *View) bestStandby(s *Service) *Member {
	var best *Member
	bestScore := -1
	for i, name := range s.Spec.Nodes {
		m := v.byName(name)
		if why, score := v.score(s, m, name, i); why == "" && m.No != s.Lock.Holder.Node && v.able(s, m) && score > bestScore {
			best, bestScore = m, score
		}
	}
	return best
}

// maxTrials bounds the moves that Proposal tries in one view, because the status is computed on the daemon's event loop.
const maxTrials = 256

// Proposal returns a sentence that names one switchover after which a node could take the service. It is empty if a node can take the
// service already, or if no single move helps without stopping a service that requires the moved one.
func (v *View) Proposal(s *Service) string {
	if s.Spec == nil || s.Stopped || s.Lock.Held || len(v.Others) == 0 || v.trials >= maxTrials {
		return ""
	}
	trial := *v.atTurnOf(s)
	if trial.bestStandby(s) != nil {
		return ""
	}
	trial.Others = slices.Clone(trial.Others)
	for i := range trial.Others {
		n := &trial.Others[i]
		from := trial.Member(n.Active)
		if from == nil || n.Facts == nil || n.Name == s.Name || n.Active != v.Others[i].Active || !slices.Contains(s.Spec.Nodes, from.Name) ||
			n.Facts.Lock.Held || n.Spec.Load == 0 && !Apart(s.Spec, n.Spec) {
			continue
		}
		if v.trials++; v.trials > maxTrials {
			break
		}
		to := trial.bestStandby(n.Facts.unstuck())
		if to == nil || trial.strandsDependent(n.Facts, to) {
			continue
		}
		n.Active = to.No
		if why, _ := trial.rank(s, from, from.Name, 0); why == "" && trial.able(s, from) {
			return fmt.Sprintf("%s could take %s if %s moved. To move it, run hanode switchover %[3]s --to %s", from.Name, s.Name, n.Name, to.Name)
		}
		n.Active = from.No
	}
	return ""
}
