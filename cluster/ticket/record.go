// Package ticket decides which of two sites may grant a service.
//
// Each site keeps a Record in its replicated log. An arbiter at a third place keeps a Register.
// Each node runs an Agent, which asks the other parties and turns their answers into Commands.
// All three are pure: no clock, socket, goroutine or random number.
//
// A site begins to serve in one of four ways, and each excludes the other site:
//
//   - The other site's log has acknowledged the new term, after everything there was shut.
//   - The arbiter has voted, after the time that it gave the holder had run out. A holder that needs
//     no such time has had that noted by the arbiter or by the other site, and both must agree to
//     a takeover.
//   - A person has declared the other site off. Its nodes come back in new runs. A new run serves
//     only when a party confirms it that would know of the takeover.
//   - A person has carried a Concession of the other site across a broken link.
//
// docs/protocol.md names the rules, T1 to T16, and has the whole argument.
//
// Callers hand an answer only to the run that asked. They acknowledge for a site only what its log
// has accepted, and answer for an arbiter only when its Kept is durable.
package ticket

import "github.com/hanode/hanode/cluster"

// Phase is where a site stands with a ticket.
type Phase uint8

const (
	None     Phase = iota // the service has one site, and no ticket
	Here                  // this site holds the ticket
	Leaving               // it holds it and grants nothing: a planned move has begun
	Released              // it has ended its term, and has heard of no later one
	Away                  // the latest term is the other site's
	Blank                 // the service was copied from the other site, whose term is not known yet
)

func (p Phase) String() string {
	return [...]string{"none", "here", "leaving", "released", "away", "blank", "unknown"}[min(p, Blank+1)]
}

// Mode says whether the holder depends on time from the arbiter. Only Manual does not.
type Mode uint8

const (
	Manual    Mode = iota // the ticket never runs out
	Arming                // the nodes keep to the arbiter's time; nobody else relies on that yet
	Automatic             // the other site may take over when that time has run out
	Disarming             // the holder has announced Manual, and no party has noted that yet
)

// Seat says whether both sites know the arbiter.
type Seat uint8

const (
	Agreed    Seat = iota // both know it, or both know that there is none
	Offered               // the other site has not acknowledged it yet
	Withdrawn             // the other site has not acknowledged its removal yet
)

// Word is what the holder of a term has announced. Other parties repeat it.
type Word struct {
	Term      uint64 `pb:"1" json:"term"` // one site has the even terms, the other the odd ones
	Turn      uint64 `pb:"2" json:"turn"` // grows with each change of the following fields
	Automatic bool   `pb:"3" json:"automatic,omitempty"`
	Arbiter   string `pb:"4" json:"arbiter,omitempty"`
	Heir      string `pb:"5" json:"heir,omitempty"` // the term has ended, and this node has all data
}

// After says whether w was announced later than v.
func (w Word) After(v Word) bool { return w.Term > v.Term || w.Term == v.Term && w.Turn > v.Turn }

// Record is what the log of one site says of one ticket.
type Record struct {
	Phase   Phase  `pb:"1"`
	Other   string `pb:"2"` // the other site's name
	Term    uint64 `pb:"3"`
	Turn    uint64 `pb:"4"`
	Mode    Mode   `pb:"5"`
	Arbiter string `pb:"6"` // the id of the arbiter whose vote a takeover needs
	Seat    Seat   `pb:"7"`
	Heir    string `pb:"8"`

	// Rev grows with each command that could contradict a decision made before it.
	Rev uint64 `pb:"9"`
	// Sure are the members whose present run is confirmed (T5).
	Sure cluster.MemberSet `pb:"10"`
	// Echo is the arbiter's nonce, as a confirmed run has seen it in this term (T6).
	Echo uint64 `pb:"11"`
	// Declared says that this term rests on a declaration, and the other site has not acknowledged it.
	Declared bool `pb:"12"`
}

// Holds says whether the ticket is at this site, as far as its log knows.
func (r Record) Holds() bool { return r.Phase == Here || r.Phase == Leaving }

// Elsewhere says whether this site needs a new term before it may serve.
func (r Record) Elsewhere() bool { return r.Phase >= Released }

// Bars says whether no node of this site may be granted the service (T1).
func (r Record) Bars() bool { return r.Phase >= Leaving }

// Allows says whether the present run of a member may be granted the service (T1, T5).
func (r Record) Allows(n cluster.MemberNo) bool {
	return r.Phase == None || r.Phase == Here && r.Sure.Has(n)
}

// Word is the latest announcement that this site knows.
func (r Record) Word() Word {
	w := Word{Term: r.Term, Turn: r.Turn, Automatic: r.Mode == Automatic, Arbiter: r.Arbiter, Heir: r.Heir}
	if r.Seat == Withdrawn {
		w.Arbiter = ""
	}
	return w
}

// NextTerm is the term that this site would take.
func (r Record) NextTerm() uint64 {
	if r.Phase == Away || r.Phase == Blank {
		return r.Term + 1
	}
	return r.Term + 2
}

func (r Record) ownTerm(term uint64) bool { return term%2 == r.NextTerm()%2 }

// Begin gives a ticket to a service that had one site so far. All present runs are confirmed.
func (r *Record) Begin(other string, runs cluster.MemberSet) {
	*r = Record{Phase: Here, Other: other, Term: r.Term, Turn: r.Turn + 1, Rev: r.Rev + 1, Sure: runs}
}

// BeginAway makes r the record of a service that was copied from the other site.
func (r *Record) BeginAway(other string) {
	*r = Record{Phase: Blank, Other: other, Term: r.Term, Turn: r.Turn, Rev: r.Rev + 1}
}

// BeginAgain is for a service that was deleted and is applied again at this site. If its ticket was
// elsewhere, the other site has to acknowledge the new term.
func (r *Record) BeginAgain() {
	if r.Elsewhere() {
		r.take(0)
		r.Rev++
	}
}

// BeginAlone is for a service that was deleted and is applied again without another site. A ticket
// that was here stays, because the other site may still have the service (T14).
func (r *Record) BeginAlone() {
	if r.Elsewhere() {
		r.End()
	}
}

// Reconsider notes that the spec has begun or ceased to name the other site. What that site has said
// before ends no ticket (T14).
func (r *Record) Reconsider() {
	if r.Phase != None {
		r.Rev++
	}
}

// Deposes says whether this record, of a deleted service, is of a later term than w (T4).
func (r Record) Deposes(w Word) bool { return r.Holds() && r.Term > w.Term }

// NeverShared says whether the service has had no ticket so far, and so is no other site's.
func (r Record) NeverShared() bool { return r.Rev == 0 }

// End makes r the record of a service with one site. Its numbers stay, so that they never go back.
func (r *Record) End() { *r = Record{Term: r.Term, Turn: r.Turn, Rev: r.Rev} }

// Restarted notes that the log has admitted a new run of a member (T5).
func (r *Record) Restarted(n cluster.MemberNo) { r.Sure = r.Sure.Without(n) }

// forgotten is more turns and revisions than a lost part of a log can have had.
const forgotten = 1 << 32

// Recover is for a log that may have lost its end, after a recover or a restore (T12).
func (r *Record) Recover() {
	if r.Phase == None {
		return
	}
	r.Sure, r.Echo, r.Mode, r.Heir = 0, 0, Manual, ""
	r.Turn += forgotten
	r.Rev += forgotten
}

// termShift is where the term stands in an epoch and in a generation.
const termShift = 40

// InTerm lifts an epoch or a generation above all those of earlier terms (T3).
func InTerm[N ~uint64](n N, term uint64) N { return max(n, N(term)<<termShift|n&(1<<termShift-1)) }
