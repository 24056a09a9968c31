package incident

import (
	"cmp"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// PastMove is a move that the cluster's log still has.
type PastMove struct {
	Move
	At    time.Time
	Ready bool // the service became ready after it
}

// PastMoves returns the moves of a service since a time, the oldest first, and whether the log reaches back that far.
type PastMoves func(service string, since time.Time) (moves []PastMove, complete bool)

// catchUp adds the moves up to an epoch that the latest outage of a service has missed. The daemon may have been down,
// may have crashed before it saved them, or may have received them in a snapshot.
func (t *Tracker) catchUp(service string, epoch uint64) {
	r := t.service(service).latest
	o := r.outageOf(service)
	if t.PastMoves == nil || o == nil || !o.isOpen() && !o.restored {
		return
	}
	seen, since, until := max(o.Epoch, o.caughtUp), o.Since, o.Until
	if o.restored = false; epoch <= seen {
		return
	}
	if o.caughtUp = epoch; seen > 0 { // the epoch excludes older moves, so allow for the leader's clock
		since = since.Add(-mergeSlack)
	}
	moves, complete := t.PastMoves(service, since)
	if !complete {
		o.addLoss(Move{Lost: "unknown, because the log no longer has the moves that this node may have missed"})
		t.changed = true
	}
	for _, m := range moves {
		if !until.IsZero() && m.At.Sub(until) > relapse { // that was another outage
			break
		}
		if m.Reason == SiteLost && o.Sites || m.Reason != SiteLost && (m.Epoch <= seen || m.Epoch > epoch) {
			continue
		}
		o.From, o.To, o.Epoch, o.Sites = cmp.Or(o.From, m.From), m.To, max(o.Epoch, m.Epoch), o.Sites || m.Reason == SiteLost
		o.takeResult(r, m.Move)
		if m.Forced {
			r.note(m.At, period(clip(m.Sentence)))
		}
		if m.Reason != Planned && m.At.After(r.LastMove) {
			r.LastMove = m.At
		}
		if until, t.changed = o.Until, true; m.Ready {
			until = m.At
		}
	}
}

// takeResult records the decision and the loss of a move.
func (o *outage) takeResult(r *record, m Move) {
	if r.Cause != api.CauseSite || m.Reason != Planned || m.Forced { // the start after a site failover knows nothing of the loss
		o.Decision, o.Note = m.Decision, clip(m.Sentence)
		o.addLoss(m)
	}
}
