package ticket

import (
	"time"

	"github.com/hanode/hanode/cluster"
)

// Kept is what the arbiter has on its disk of one ticket.
type Kept struct {
	Word  Word          `json:"word"`
	Time  time.Duration `json:"time"`  // no acknowledgement is relied on for longer from now
	Votes [2]Ballot     `json:"votes"` // of the site with the even terms, and of the other one
}

// Ballot is a vote that a site may still use.
type Ballot struct {
	Term uint64 `json:"term"` // 0: there is none
	Rev  uint64 `json:"rev"`  // the site's log accepts it only at this revision
}

// Register is the arbiter's side of one ticket. Only Kept outlives a run of the arbiter.
type Register struct {
	Kept Kept
	// Nonce changes whenever a declaration may have ended the holder's term: with each start, and
	// with each vote on a declaration (T6).
	Nonce   uint64
	Echoed  bool            // the log of the present term's holder has had Nonce
	LastAck cluster.Instant // 0: not in this run
	Until   cluster.Instant // no node relies on an acknowledgement from then on
}

// OpenRegister begins a run of the arbiter. random must differ from run to run.
func OpenRegister(kept Kept, now cluster.Instant, random uint64) *Register {
	return &Register{Kept: kept, Nonce: max(random, 1), Until: now.Add(cluster.Wait(kept.Time))}
}

// Answer answers a node of either site.
func (g *Register) Answer(now cluster.Instant, q Question) Answer {
	k := &g.Kept
	own, rival := &k.Votes[q.Next%2], k.Votes[(q.Next+1)%2]
	if q.Word.After(k.Word) {
		g.Echoed = g.Echoed && q.Word.Term == k.Word.Term
		k.Word = q.Word
	}
	if q.Rev > own.Rev {
		*own = Ballot{} // it was used, and the word above says so, or it never will be
	}
	a := Answer{Word: k.Word, Silent: -1}
	if g.LastAck != 0 {
		a.Silent = now.Sub(g.LastAck)
	}
	current := q.Word == k.Word && rival.Term <= q.Word.Term
	a.Due = current && !q.Holds && k.Word.Automatic && g.Echoed && now >= g.Until // T9
	switch {
	case q.Want == Ack && q.Holds && current:
		a.Yes = true
		g.acknowledge(now, q)
	case q.Want == Vote && a.Due:
		a.Yes = true
		own.cast(q)
	case q.Want != DeclaredVote || q.Word.Term != k.Word.Term:
	case !q.Holds && a.Silent >= 0 && a.Silent < Silence:
		a.Wait = Silence - a.Silent // the declaration is false, or very fresh
	default: // T7
		a.Yes = true
		own.cast(q)
		g.Nonce, g.Echoed = max(g.Nonce+1, 1), false
	}
	a.Nonce, a.Voted = g.Nonce, own.Term != 0
	return a
}

// acknowledge gives the holder time (T8).
func (g *Register) acknowledge(now cluster.Instant, q Question) {
	g.LastAck = now
	g.Echoed = g.Echoed || q.Echo == g.Nonce
	if until := now.Add(cluster.Wait(q.Time)); until >= g.Until {
		g.Until, g.Kept.Time = until, q.Time
	}
}

func (b *Ballot) cast(q Question) { b.Term, b.Rev = max(b.Term, q.Next), max(b.Rev, q.Rev) }
