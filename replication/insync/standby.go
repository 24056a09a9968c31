package insync

import (
	"fmt"

	"github.com/hanode/hanode/cluster"
)

// Verdict is what a standby says to a frame.
type Verdict uint8

const (
	Accept Verdict = iota
	Later          // it may be right, but this member's log does not say so yet, or it has promised the epoch: try again
	Refuse         // never: the sender must be told the epoch that Standby.Epoch names
	Gap            // it does not follow what this copy holds: compare again
)

func (v Verdict) String() string {
	return [...]string{"accept", "later", "refuse", "gap"}[min(int(v), 3)]
}

// Standby is the view of a member that follows.
type Standby struct {
	facts  Facts
	header cluster.Epoch // durable
	last   uint64        // the last sequence in its journal

	from  Run // of the session; zero: none
	gen   cluster.Generation
	epoch cluster.Epoch
}

// NewStandby makes the view of a copy with this durable header whose journal ends with last.
func NewStandby(header cluster.Epoch, last uint64) *Standby {
	return &Standby{header: header, last: last}
}

// SetFacts takes what the log says now.
func (s *Standby) SetFacts(f Facts) {
	if !older(&f, &s.facts) {
		closed := max(s.facts.Closed, f.Closed)
		s.facts = f
		s.facts.Closed = closed
	}
}

// ChangeLog forgets what the log has said, and ends the session: the next facts are of the other
// site's log. The header stays. Epochs rise from term to term, so it refuses every earlier tenure
// of either site.
func (s *Standby) ChangeLog() { s.facts, s.from = Facts{}, Run{} }

// Epoch is the highest that this member knows of.
func (s *Standby) Epoch() cluster.Epoch { return max(s.facts.Epoch, s.header) }

// Begin judges a source's wish to be followed, in the epoch that it gives.
func (s *Standby) Begin(from Run, epoch cluster.Epoch) (Verdict, string) {
	v, why := s.judge(from, epoch)
	if v == Accept {
		s.from, s.epoch, s.gen = from, epoch, 0
	}
	return v, why
}

// judge takes an earlier epoch of the same tenure too: this member's log may know of a Bump before the active's does. A promise counts for the epoch that the log
// names, because no Grant can be based on an earlier one any more.
func (s *Standby) judge(from Run, epoch cluster.Epoch) (Verdict, string) {
	at := s.facts.Tenure().Place(epoch)
	switch {
	case at == cluster.Before || epoch < s.header:
		return Refuse, fmt.Sprintf("epoch %d is outdated: this member has already seen epoch %d", epoch, s.Epoch())
	case at == cluster.Ahead:
		return Later, fmt.Sprintf("the cluster log on this member has not reached epoch %d yet", epoch)
	case from != s.facts.Holder:
		return Refuse, fmt.Sprintf("member %d (incarnation %d) is not the active node of epoch %d", from.Member, from.Inc, epoch)
	case s.facts.Epoch <= s.facts.Closed:
		return Later, fmt.Sprintf("this member has already voted to end epoch %d", s.facts.Epoch)
	}
	return Accept, ""
}

// Based says that the copy now ends with last, after a comparison or a resync.
func (s *Standby) Based(last uint64) { s.last = last }

// End ends the session.
func (s *Standby) End() { s.from = Run{} }

// Frame judges a frame of the session with the records first to last. store says that epoch and history must be made durable, and Stored be called, before it is
// accepted.
func (s *Standby) Frame(epoch cluster.Epoch, gen cluster.Generation, first, last uint64) (v Verdict, store bool, why string) {
	if s.from == (Run{}) {
		return Gap, false, "no replication session is open"
	}
	if v, why = s.judge(s.from, epoch); v != Accept {
		return v, false, why
	}
	if epoch < s.epoch || epoch == s.epoch && gen < s.gen {
		return Refuse, false, fmt.Sprintf("received epoch %d, generation %d after epoch %d, generation %d", epoch, gen, s.epoch, s.gen)
	}
	if first != s.last+1 || last+1 < first {
		return Gap, false, fmt.Sprintf("gap in the stream: received operations %d to %d after operation %d", first, last, s.last)
	}
	store = epoch > s.header || gen > s.gen
	s.epoch, s.gen = epoch, gen
	return Accept, store, ""
}

// Stored: the header is durable.
func (s *Standby) Stored(epoch cluster.Epoch) { s.header = max(s.header, epoch) }

// Took: the records up to last are in the journal.
func (s *Standby) Took(last uint64) { s.last = last }

// Compare says what must happen so that a follower can follow a source. from and last describe the follower's copy (its history and the last record of its
// journal), reach is the first record that the source's journal still has, dirty says that the follower's tree may hold effects of
// operations beyond what it reports (an unclean end in another boot, an unfinished resync), applied up to which record the follower may have
// applied. fork is the last record that both hold.
func Compare(source History, sourceLast, reach uint64, follower History, last, applied uint64, dirty bool) (p Plan, fork uint64) {
	fork, ok := Fork(source, sourceLast, follower, last)
	switch {
	case !ok || dirty || fork+1 < reach || applied > fork:
		return PlanResync, fork
	case fork < last:
		return PlanRewind, fork
	}
	return PlanTail, fork
}
