package ticket

import (
	"math"
	"time"

	"github.com/hanode/hanode/cluster"
)

const (
	// AskEvery is the time between two questions of a node to each other party.
	AskEvery = 500 * time.Millisecond
	// Silence is the time after which a party counts as not heard.
	Silence = 2 * time.Second
	// WritesFor is how long a holder takes writes after it sent a question that the arbiter
	// acknowledged, unless its mode is Manual.
	WritesFor = 3 * time.Second
	// VoteLasts is how long a site keeps a vote that it does not use.
	VoteLasts = 10 * time.Second
	// LeavingLasts is how long a service stays shut for a planned move that nobody completes.
	LeavingLasts = 8 * time.Second
	// steady is how long the arbiter must have answered without a break before a holder relies on it.
	steady = 2 * time.Second

	// Forever is the deadline of a ticket that does not run out.
	Forever cluster.Instant = math.MaxInt64
)

// PossibleLoss bounds the span of acknowledged writes that a copy lacks at an automatic takeover.
// silent is from the arbiter's vote, and the age of the copy was taken after that vote.
func PossibleLoss(age, silent time.Duration) time.Duration {
	return max(0, age-max(0, silent-WritesFor))
}

// Permit is the time that the arbiter has given one run.
type Permit struct {
	Term  uint64
	Sent  cluster.Instant // when the latest acknowledged question was sent
	Until cluster.Instant
}

// Agent is one run's side of one ticket. Nothing of it is stored.
type Agent struct {
	Self   Run
	Permit Permit
	Rival  uint64 // the latest term of the other site that this run has heard of before its log
	lacks  uint64 // the revision at which the other site's log was asked, and had no such service (T14)

	// The rest decides when the mode changes, and what people are told. Safety does not rest on it.
	Started     cluster.Instant
	Site        Heard
	Arbiter     Heard
	steadySince cluster.Instant
	votedSince  cluster.Instant
	shutSince   cluster.Instant
	standby     standbyWatch
	parting     bool // the spec names the other site no longer
}

// Heard is the latest answer of a party.
type Heard struct {
	Answer
	At cluster.Instant // 0: none came
}

// Lately says whether the party counts as heard.
func (h Heard) Lately(now cluster.Instant) bool { return h.At != 0 && now.Sub(h.At) < Silence }

// MayBeFollowed says whether the other site may have a replica that could take over from r (T14). Only
// a recent answer proves otherwise: that site has no such service, or an unrelated one of the same name.
func (a *Agent) MayBeFollowed(now cluster.Instant, r *Record) bool {
	unrelated := a.Site.Holds() && r.ownTerm(a.Site.Word.Term)
	return !a.Site.Lately(now) || a.Site.Phase != None && !unrelated
}

// Deadline is the instant from which the ticket lets this run serve no longer (T4, T8).
func (a *Agent) Deadline(r *Record) cluster.Instant {
	switch {
	case r.Phase == None:
		return Forever
	case !r.Holds() || a.Rival > r.Term:
		return 0
	case r.Mode == Manual:
		return Forever
	case a.Permit.Term != r.Term:
		return 0
	}
	return a.Permit.Until
}

// HoldFrom is the instant from which new writes wait; 0: never (T8).
func (a *Agent) HoldFrom(r *Record) cluster.Instant {
	if !r.Holds() || r.Mode == Manual {
		return 0
	}
	return a.Permit.Sent.Add(WritesFor)
}

// AskSite is the next question to the other site. It wants an acknowledgement only where that
// changes something, because each costs an entry in the other site's log.
func (a *Agent) AskSite(r *Record) Question {
	op := SiteAcked
	if a.Site.At != 0 && a.Site.Phase == None {
		op = SiteLacks
	}
	q := r.Question(News)
	if op == SiteLacks && a.parting && r.Holds() || r.changedBy(Command{Op: op, Word: q.Word, By: a.Self}, Run{}) {
		q.Want = Ack
	}
	q.Waits = r.waits(a.Self)
	return q
}

// AskArbiter is the next question to the arbiter. A holder asks for the time t.
func (a *Agent) AskArbiter(r *Record, t time.Duration) Question {
	if !r.Holds() {
		return r.Question(News)
	}
	q := r.Question(Ack)
	q.Time = t
	return q
}

// HearHolder takes the other site's word on its own term; waits is as in Question. Like the
// following methods it returns the command to propose, which may be Nothing.
func (a *Agent) HearHolder(r *Record, w Word, waits bool) Command {
	if c := a.worth(r, Command{Op: Outbid, Word: w}); waits && c.Op != Nothing {
		return c
	}
	return a.hear(r, HearHolder, w)
}

func (a *Agent) hear(r *Record, op Op, w Word) Command {
	c := Command{Op: op, Word: w}
	if next := *r; r.Holds() && next.Apply(c, Run{}) && next.Phase == Away {
		a.Rival = max(a.Rival, w.Term)
	}
	return a.worth(r, c)
}

// FromSite takes the other site's answer to q.
func (a *Agent) FromSite(now cluster.Instant, r *Record, q Question, ans Answer) Command {
	a.Site = Heard{ans, now}
	a.standby.note(now, ans)
	switch {
	case ans.Yes && ans.Phase == None:
		a.lacks = q.Rev
		return a.worth(r, Command{Op: SiteLacks, Word: q.Word})
	case ans.Yes:
		return a.worth(r, Command{Op: SiteAcked, Word: q.Word})
	case ans.Phase == None, ans.Phase == Blank && ans.Word.Term != r.Term:
		return Command{}
	case ans.Holds(), ans.Phase == Released:
		return a.HearHolder(r, ans.Word, ans.Waits)
	}
	return a.hear(r, Hear, ans.Word)
}

// FromArbiter takes the arbiter's answer to q, which was sent at sent.
func (a *Agent) FromArbiter(now, sent cluster.Instant, r *Record, q Question, ans Answer) Command {
	a.Arbiter = Heard{ans, now}
	since(&a.votedSince, ans.Voted, now)
	if !ans.Yes || q.Want != Ack {
		return a.hear(r, Hear, ans.Word)
	}
	if q.Word.Term != r.Term || q.Word.Arbiter != r.Arbiter {
		return Command{}
	}
	if a.Permit.Term != r.Term {
		a.Permit = Permit{Term: r.Term}
	}
	if !a.renewed(now, r) {
		a.steadySince = now
	}
	a.Permit.Sent, a.Permit.Until = max(a.Permit.Sent, sent), max(a.Permit.Until, sent.Add(q.Time))
	return a.worth(r, Command{Op: ArbiterAcked, Word: q.Word, Nonce: ans.Nonce})
}

// Follow is called after each change of the record. Time from one arbiter is void with the next.
func (a *Agent) Follow(r *Record) {
	if r.Arbiter == "" || r.Seat != Agreed || !r.Holds() {
		a.Permit = Permit{}
	}
	if !r.Holds() {
		a.Rival = 0
	}
}

func (a *Agent) worth(r *Record, c Command) Command {
	c.By, c.Rev = a.Self, r.Rev
	if !r.changedBy(c, a.Self) {
		return Command{}
	}
	return c
}

func (a *Agent) renewed(now cluster.Instant, r *Record) bool {
	return a.Permit.Term == r.Term && a.Permit.Sent != 0 && now.Sub(a.Permit.Sent) < Silence
}

// since keeps in at since when something has been so; 0: it is not.
func since(at *cluster.Instant, so bool, now cluster.Instant) {
	if !so {
		*at = 0
	} else if *at == 0 {
		*at = now
	}
}

// Situation is what the node knows beside the record.
type Situation struct {
	Automatic bool            // the spec wants it, and the service is not stopped, paused or held
	Time      time.Duration   // the spec's site_timeout
	MaxLoss   time.Duration   // the spec's max_loss
	Arbiter   string          // the id of the arbiter that this site has joined
	OneSite   bool            // the spec names the other site no longer
	Gates     cluster.Instant // the deadline that this node's gates have; 0: it does not serve
	Served    bool            // another node of this site serves
}

// MayArm says whether gates with this deadline keep to the arbiter's time (T10).
func (a *Agent) MayArm(r *Record, gates cluster.Instant) bool {
	return r.Mode == Arming && gates != 0 && gates <= a.Deadline(r)
}

// Tend lets time pass. The node that serves chooses the mode.
func (a *Agent) Tend(now cluster.Instant, r *Record, s Situation) Command {
	since(&a.shutSince, r.Phase == Leaving && s.Gates == 0 && !s.Served, now)
	a.parting = s.OneSite
	wanted := s.Automatic && !s.OneSite && s.Arbiter == r.Arbiter
	// A holder that has lost one party stops depending on the other one.
	lost := now.Sub(max(a.Permit.Sent, a.Started)) >= Silence || now.Sub(max(a.Site.At, a.Started)) >= 2*s.Time
	// Neither does it risk a stop for a takeover that cannot happen.
	if r.Mode != Manual && a.standby.unable(now, s.MaxLoss) {
		lost, a.standby.failed = true, true
	}
	var c Command
	switch {
	case a.votedSince != 0 && now.Sub(a.votedSince) >= VoteLasts:
		c.Op, a.votedSince = Abandon, 0
	case !r.Holds():
	case a.shutSince != 0 && now.Sub(a.shutSince) >= LeavingLasts:
		c.Op = TakeBack
	case r.Mode != Manual && (!wanted || lost && (s.Gates != 0 || !s.Served)):
		c.Op = Disarm
	case s.OneSite && a.lacks == r.Rev:
		c.Op = Retire
	case s.Arbiter != r.Arbiter:
		c.Op, c.Word.Arbiter = SetArbiter, s.Arbiter
	case !wanted || s.Gates == 0 || !a.renewed(now, r):
	case a.MayArm(r, s.Gates):
		c.Op = Arm
	case now.Sub(a.steadySince) >= steady && a.Site.Lately(now) && a.Site.Phase == Away && a.Site.Word == r.Word() && a.standby.reliable(now):
		c.Op = Bind
	}
	return a.worth(r, c)
}
