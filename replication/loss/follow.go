package loss

import (
	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/ticket"
)

// Follow answers what a replica permanently loses if it follows a source, after it has saved what its
// journal still has as a divergent set. forced is the last epoch that an operator forced.
func Follow(service string, r, source Replica, forced cluster.Epoch) Answer {
	if predates(&r, &source, forced) {
		why := "the data for " + service + " is also on " + source.Node
		return Answer{Service: service, Verdict: Nothing, Proof: []string{source.Node}, Sentence: "nothing: " + why, WhySafe: why}
	}
	return Assess(Inventory{Service: service, Replicas: []Replica{r, source}}, Action{Kind: Overwrite, Nodes: []string{r.Node}, Source: source.Node, SaveDivergent: true})
}

// predates reports whether r is merely older than every turn that the source still remembers. Only a
// forced promotion or a change of site can give up acknowledged writes, and there has been none since.
func predates(r, source *Replica, forced cluster.Epoch) bool {
	return PredatesHistory(r, source) && len(unshared(r, r.Position.Seq)) == 0 && forced <= r.Position.Epoch && ticket.TermOf(r.Position.Epoch) == ticket.TermOf(source.Position.Epoch)
}

// RolledBack reports whether the history of an active shows that its site has forgotten writes which r
// received from it, as after the restore of a snapshot. r must have reported before the active did.
// The active's Position has its present epoch and generation.
func RolledBack(r, active Replica) bool {
	active.Active = false // its reported position counts
	fork, known := Shared(&r, &active)
	if !known || fork >= r.Position.Seq {
		return false
	}
	next := r.History.Last(fork + 1)
	if r.Position.Epoch > active.Position.Epoch || fork > 0 && next.Epoch == active.Position.Epoch && next.Gen == active.Position.Gen {
		return true
	}
	// A site that remembers continues above all its earlier epochs. This one has used an epoch twice.
	for _, turn := range active.History {
		if fork > 0 && turn.First > fork && turn.Epoch <= r.Position.Epoch && ticket.TermOf(turn.Epoch) == ticket.TermOf(r.Position.Epoch) {
			return true
		}
	}
	return false
}
