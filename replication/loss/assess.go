package loss

import (
	"slices"

	"github.com/hanode/hanode/replication"
)

// assessment is the working state of Assess.
type assessment struct {
	inv       *Inventory
	act       *Action
	affected  []*Replica
	remaining []*Replica
	counted   []*Replica // affected replicas whose operations are already in Answer.Operations

	uncovered []*Replica // affected replicas whose content is unknown, and that nothing covers
	inferred  []*Replica // affected replicas that cannot be compared, but are covered by a current replica
	certain   bool       // some loss does not depend on an unexamined replica
	answer    Answer
}

// current returns a remaining replica that has every acknowledged write that r can have, or nil.
func (s *assessment) current(r *Replica) *Replica {
	var found *Replica
	for _, k := range s.remaining {
		if k.Usable() && k.Consistent && k.Distrusted == "" && (k.Active || k.InSync) && (!k.Unconfirmed || k.Site == r.Site) && (found == nil || k.Active) {
			found = k
		}
	}
	return found
}

// infer handles an affected replica that did not report its state.
func (s *assessment) infer(r *Replica) {
	switch k := s.current(r); {
	case k != nil && k.accountsFor(r):
		s.inferred = append(s.inferred, r)
		add(&s.answer.Proof, k.Node)
		if s.act.Kind == Remove && mayHaveGivenUpWrites(k.History) {
			add(&s.answer.Abandoned, r.Node)
		}
	case !s.inv.NeverStarted:
		s.uncovered = append(s.uncovered, r)
	}
}

// mayHaveGivenUpWrites reports whether a history contains a promotion that is not known to have kept every synced write.
func mayHaveGivenUpWrites(h replication.History) bool {
	for i := 1; i < len(h); i++ {
		if before, turn := h[i-1], h[i]; turn.Epoch > before.Epoch && turn.Gen > before.Gen && min(before.Replicated, turn.Inherited) < replication.AllSynced {
			return true
		}
	}
	return false
}

// examineNative handles an affected database. Only one that is streaming has been compared with the primary. Any other may have been
// changed while it was stopped, and counts like an unreachable replica.
func (s *assessment) examineNative(r *Replica) {
	switch k := s.current(r); {
	case r.Reachable && k == nil, r.Distrusted != "", r.Unsaved != "" && !s.act.Promotion:
		s.uncovered = append(s.uncovered, r)
	case r.Reachable && (r.Active || r.Following):
		add(&s.answer.Proof, k.Node)
	default:
		s.infer(r)
	}
	if s.act.Kind == Remove && len(r.Divergent) > 0 { // no other node has the same directory
		s.answer.Losses, s.certain = append(s.answer.Losses, Loss{Node: r.Node, Divergent: r.Divergent}), true
	}
}

// examine handles an affected replica that reported its state.
func (s *assessment) examine(r *Replica) {
	loss := Loss{Node: r.Node}
	var undecided []string
	if s.destroys(r) {
		undecided = s.compare(r, &loss)
	}
	if (r.Reached.Seq > 0 || r.Distrusted != "") && !slices.ContainsFunc(s.remaining, func(k *Replica) bool { return k.isEvidence() && k.accountsFor(r) }) {
		s.uncovered = append(s.uncovered, r)
	}
	if s.act.Kind == Remove {
		for _, set := range r.Divergent {
			if !slices.ContainsFunc(s.remaining, func(k *Replica) bool { return k.Reachable && hasSet(k, set) }) {
				loss.Divergent = append(loss.Divergent, set)
			}
		}
	}
	if loss.Operations == 0 && !loss.OnlyConsistent && !loss.Unrelated && len(loss.Divergent)+len(loss.Adopted) == 0 {
		return
	}
	for _, k := range s.remaining {
		if !k.Reachable {
			undecided = append(undecided, k.Node)
		}
	}
	s.answer.Losses = append(s.answer.Losses, loss)
	s.certain = s.certain || len(undecided) == 0
	for _, node := range undecided {
		add(&s.answer.Unexamined, node)
	}
}

// isEvidence reports whether a remaining replica can prove that data survives.
func (r *Replica) isEvidence() bool {
	return r.Usable() && (!r.Released || r.Active) && r.Distrusted == ""
}

// destroys reports whether the action takes away the data that r has now.
func (s *assessment) destroys(r *Replica) bool {
	if s.act.Kind == Invalidate {
		return r.Usable() && !s.act.Preserve
	}
	return r.HasData
}

// compare fills in what only r has. It returns the remaining replicas that could not be compared with r.
func (s *assessment) compare(r *Replica, loss *Loss) (undecided []string) {
	var best *Replica
	var shared uint64
	for _, k := range s.remaining {
		if !k.isEvidence() {
			continue
		}
		seq, known := Shared(r, k)
		switch {
		case r.Active && keepsUp(k, r):
			add(&s.answer.Proof, k.Node)
			return nil
		case !known:
			undecided = append(undecided, k.Node)
		case best == nil || seq > shared || seq == shared && k.Active:
			best, shared = k, seq
		}
	}
	// Files without a position are a first resync in progress, or were never served by hanode.
	unversioned := r.Position.Seq == 0
	operations := operationsAfter(r, shared)
	switch loss.Adopted = unshared(r, shared); {
	case len(loss.Adopted) > 0:
	case best != nil && operations == 0 && (shared > 0 || unversioned && !r.Usable()):
		if r.Active { // the next write would exist only here
			s.uncovered = append(s.uncovered, r)
		} else {
			add(&s.answer.Proof, best.Node)
		}
		return nil
	case best != nil && s.saves(r, shared):
		s.answer.Saved += operations
		add(&s.answer.Proof, best.Node)
		return nil
	}
	loss.Operations, loss.From, loss.To = operations, shared+1, r.Position.Seq
	loss.Inconsistent = !r.Usable()
	loss.OnlyConsistent = r.Usable() && best == nil && len(undecided) == 0
	loss.Unrelated = shared == 0 && !loss.OnlyConsistent
	for _, k := range s.counted {
		if seq, known := Shared(r, k); known {
			shared = max(shared, seq)
		}
	}
	s.answer.Operations += operationsAfter(r, shared)
	s.counted = append(s.counted, r)
	return undecided
}

// keepsUp reports whether the active waits for k before it acknowledges a write. Their positions
// then differ only by operations in flight and by the time between the two reports.
func keepsUp(k, active *Replica) bool {
	return k.InSync && k.Following && k.Consistent && k.Site == active.Site && k.Position.Epoch == active.Position.Epoch &&
		(k.NoHistory || active.NoHistory || sameOrigin(k, active))
}

// saves reports whether everything that r has after a sequence goes into a divergent set.
func (s *assessment) saves(r *Replica, shared uint64) bool {
	source := s.inv.Find(s.act.Source)
	return s.act.Kind == Overwrite && s.act.SaveDivergent && source != nil && source.Usable() && !r.Active &&
		shared > 0 && r.JournalFrom != 0 && r.JournalFrom <= shared+1
}

func (s *assessment) conclude() {
	a := &s.answer
	for _, r := range s.uncovered {
		add(&a.Unexamined, r.Node)
	}
	switch {
	case s.certain:
		a.Verdict = Lost
	case len(a.Losses) > 0 || len(s.uncovered) > 0:
		a.Verdict = Unknown
	default:
		a.Verdict = Nothing
		for _, r := range s.inferred {
			add(&a.Unexamined, r.Node)
			if !s.act.Promotion {
				add(&a.Unchecked, r.Node)
			}
		}
	}
	preserved := s.act.Preserve && (s.act.Kind == Overwrite || s.act.Kind == Invalidate)
	for _, r := range s.affected {
		if r.Usable() && !preserved && !slices.ContainsFunc(s.remaining, func(k *Replica) bool { return k.Site == r.Site && k.Usable() }) {
			add(&a.SitesWithoutReplica, r.Site)
		}
	}
	if a.Verdict == Nothing {
		a.WhySafe = s.whyNothing()
	}
	a.Sentence = s.sentence()
}

func add(list *[]string, name string) {
	if !slices.Contains(*list, name) {
		*list = append(*list, name)
	}
}
