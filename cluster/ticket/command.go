package ticket

import "github.com/hanode/hanode/cluster"

// Op is the kind of a Command.
type Op uint8

const (
	Nothing Op = iota

	// These commands bring what another party has said.
	Hear         // Word is the latest that another party knows
	HearHolder   // Word comes from the other site, whose term it is
	Acknowledge  // as HearHolder; accepted only if this site follows Word and everything is shut
	SiteAcked    // the other site has acknowledged Word to the run By
	SiteLacks    // the other site has told the run By that it has no such service
	ArbiterAcked // the arbiter has acknowledged Word to the run By, with Nonce
	Inherit      // the other site has said Word and holds nothing: a term begins, not confirmed

	// These commands are accepted only at revision Rev.
	Vouch      // the confirmed run By has seen the run of Node in the log
	Give       // a planned move begins
	TakeBack   // it is given up
	Release    // the term ends, in favour of Word.Heir
	Seize      // a term begins on the arbiter's vote alone
	Declare    // a term begins because a person has declared the other site off
	Outbid     // a declared term rises above Word, which a site has that was off meanwhile
	Abandon    // the votes that this site has got so far will not be used
	Bind       // Manual becomes Arming
	Arm        // Arming becomes Automatic
	Disarm     // the way back to Manual
	SetArbiter // Word.Arbiter is offered, or the present arbiter is withdrawn
	Retire     // the service has one site again
)

// Run is one incarnation of a member.
type Run struct {
	Node cluster.MemberNo    `pb:"1"`
	Inc  cluster.Incarnation `pb:"2"`
}

// Command is one change of a Record.
type Command struct {
	Op    Op     `pb:"1"`
	Rev   uint64 `pb:"2"`
	Word  Word   `pb:"3"`
	By    Run    `pb:"4"` // the run that proposes it
	Node  Run    `pb:"5"` // the run that is vouched for, or whose copy a new term begins with
	Nonce uint64 `pb:"6"`
	// Standby is for an Inherit. Its replica is identical to that of Node (T17).
	Standby Run `pb:"7" json:",omitzero"`
}

// Apply applies c and says whether it was accepted. A refused command changes nothing. The caller
// has checked that the runs in c are the admitted ones. active is the run that holds the service's
// lock; it is zero only when nothing can serve at this site.
func (r *Record) Apply(c Command, active Run) bool {
	if r.Phase == None || c.Op >= Vouch && c.Rev != r.Rev {
		return false
	}
	next := *r
	if !next.apply(c, active) {
		return false
	}
	confirmed := *r
	confirmed.Sure = next.Sure
	if next != confirmed || c.Op == Acknowledge || c.Op == Abandon {
		next.Rev++
	}
	*r = next
	return true
}

// changedBy says whether c is worth an entry of the log.
func (r Record) changedBy(c Command, active Run) bool {
	next := r
	return next.Apply(c, active) && next != r
}

// apply may leave r half changed when it refuses.
func (r *Record) apply(c Command, active Run) bool {
	shut := active == Run{}
	switch c.Op {
	case Hear, HearHolder:
		r.hear(c.Word, c.Op == HearHolder)
		return true
	case Acknowledge: // T4
		r.hear(c.Word, true)
		return r.Phase == Away && r.Word() == c.Word && shut
	case SiteAcked, SiteLacks, ArbiterAcked:
		return r.Holds() && r.Word() == c.Word && r.acked(c)
	case Vouch: // T5
		ok := r.Sure.Has(c.By.Node)
		r.Sure = r.Sure.With(c.Node.Node)
		return ok
	case Give:
		return r.step(Here, Leaving)
	case TakeBack:
		return r.step(Leaving, Here)
	case Release: // T2
		r.Turn, r.Heir, r.Mode, r.Sure, r.Echo = r.Turn+1, c.Word.Heir, Manual, 0, 0
		return shut && r.step(Leaving, Released)
	case Inherit:
		r.hear(c.Word, c.Word.Heir != "" && r.Phase == Blank)
		ok := (r.Phase == Away || r.Phase == Released) && r.Term == c.Word.Term && shut
		r.take(0)
		return ok
	case Seize: // T9
		ok := r.Phase == Away && r.Mode == Automatic && shut
		r.take(cluster.SetOf(c.By.Node))
		return ok
	case Declare: // T7
		ok := r.Phase != Blank && (r.Holds() || shut)
		r.take(r.Sure.With(c.By.Node))
		r.Declared = true
		return ok
	case Outbid: // T13
		ok := r.Declared && r.Mode == Manual && r.Sure.Has(c.By.Node) && c.Word.Term > r.Term && !r.ownTerm(c.Word.Term)
		r.Term, r.Turn, r.Echo = c.Word.Term+1, 0, 0
		return ok
	case Abandon:
		return true
	}
	return r.Holds() && r.setTerms(c, active)
}

func (r *Record) step(from, to Phase) bool {
	ok := r.Phase == from
	r.Phase = to
	return ok
}

// take begins this site's next term.
func (r *Record) take(sure cluster.MemberSet) {
	r.Term, r.Turn, r.Declared = r.NextTerm(), 0, false
	r.Phase, r.Mode, r.Heir, r.Sure, r.Echo = Here, Manual, "", sure, 0
}

// hear adopts a later word (T4). fromHolder says that the other site has named it as its own.
func (r *Record) hear(w Word, fromHolder bool) {
	switch {
	case r.Phase == Blank:
		if fromHolder && (w.Term != r.Term || w.Turn >= r.Turn) {
			r.follow(w)
		}
	case !w.After(r.Word()):
	case !r.ownTerm(w.Term), fromHolder && w.Term > r.Term:
		r.follow(w)
	case fromHolder: // both sites have made a service of this name; neither follows the other
	case r.Holds() && w.Heir == "" && w.Term == r.Term: // one of the logs has lost its end (T12)
		r.Turn = w.Turn + 1
	default: // this log has lost a term of its own, or the end of one
		phase := Released
		if r.Holds() && w.Heir == "" {
			phase = Here
		}
		r.follow(w)
		r.Phase = phase
		r.Recover()
	}
}

func (r *Record) follow(w Word) {
	*r = Record{Phase: Away, Other: r.Other, Rev: r.Rev, Term: w.Term, Turn: w.Turn, Arbiter: w.Arbiter, Heir: w.Heir}
	if w.Automatic {
		r.Mode = Automatic
	}
}

// acked notes that another party follows the present word.
func (r *Record) acked(c Command) bool {
	if r.Mode == Disarming && c.Op != SiteLacks {
		r.Mode = Manual // T10
	}
	if c.Op == SiteAcked {
		r.Arbiter, r.Seat = c.Word.Arbiter, Agreed // T11
		r.Declared = false
	}
	switch {
	case c.Op != ArbiterAcked:
		r.Sure = r.Sure.With(c.By.Node)
	case r.Seat != Agreed || r.Arbiter == "" || c.Nonce == 0:
		return false
	case r.Sure.Has(c.By.Node):
		r.Echo = c.Nonce
	case r.Echo == c.Nonce: // T6
		r.Sure = r.Sure.With(c.By.Node)
	}
	return true
}

// setTerms changes the mode or the arbiter of a ticket that is held here (T10, T11).
func (r *Record) setTerms(c Command, active Run) bool {
	settled := r.Mode == Manual && r.Sure.Has(c.By.Node)
	switch {
	case c.Op == Bind && settled && r.Echo != 0:
		r.Mode = Arming
	case c.Op == Arm && r.Mode == Arming && c.By == active:
		r.Mode, r.Turn = Automatic, r.Turn+1
	case c.Op == Disarm && r.Mode == Arming:
		r.Mode = Manual
	case c.Op == Disarm && r.Mode == Automatic:
		r.Mode, r.Turn = Disarming, r.Turn+1
	case c.Op == SetArbiter && settled && r.Arbiter == "" && c.Word.Arbiter != "":
		r.Arbiter, r.Seat, r.Turn = c.Word.Arbiter, Offered, r.Turn+1
	case c.Op == SetArbiter && settled && r.Arbiter != c.Word.Arbiter && r.Seat != Withdrawn:
		r.Seat, r.Echo, r.Turn = Withdrawn, 0, r.Turn+1
	case c.Op == Retire && settled && r.Phase == Here:
		r.End()
	default:
		return false
	}
	return true
}
