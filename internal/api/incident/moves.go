package incident

import (
	"cmp"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// Reason says why a service moved.
type Reason int

const (
	Planned        Reason = iota // by an operator or a policy, or a start
	NodeLost                     // its node stopped renewing the lease
	NodeOverloaded               // its node handed it over because it was too slow
	ServiceFailed                // its node handed it over because it failed there
	SiteLost                     // it changed sites by a failover, or by a switchover that accepted data loss
	RolledBack                   // it returned from the target of a planned move that failed
	Displaced                    // priority or apart gave its node to another service
)

// Move is a grant in the cluster's log, or a site failover.
type Move struct {
	Service, From, To string
	Reason            Reason
	Decision          string
	Epoch             uint64
	Zero              time.Time // when the service was last served, or when its node detected that it had failed
	Shutdown          bool      // From handed it over because its daemon was stopping
	Forced            bool
	Requested         bool   // by an operator
	Reverts           string // for RolledBack: the planned move, as in "drain of a"
	Sentence, Lost    string
}

// Moved takes a move. A planned one matters only if it ends an outage.
func (t *Tracker) Moved(m Move, now time.Time) {
	if m.Epoch > 0 {
		t.catchUp(m.Service, m.Epoch-1)
	}
	k := t.service(m.Service)
	if k.handover = nil; m.Shutdown {
		k.handover = &m
	}
	r, since, from := k.latest, m.Zero, k.away.name
	if m.Reason != SiteLost {
		k.away = otherSite{}
	}
	if !r.outageOf(m.Service).isOpen() {
		if r = t.causeOf(m, now); r == nil {
			if m.Reason == Displaced { // its alarm must not join an earlier incident
				k.moved = nil
			}
			return
		}
		if (m.Reason == ServiceFailed || m.Reason == RolledBack) && !k.unserved.IsZero() && k.unserved.Before(since) { // the failed restarts before the move
			if since = k.unserved; since.Before(r.Began) {
				r.Began = since
			}
		}
	} else if m.Reason == NodeLost { // the outage stays in the incident that began it
		if loss := t.causeOf(m, now); loss != r {
			loss.AlreadyDown, t.changed = addOnce(loss.AlreadyDown, m.Service), true
		}
	}
	if m.Reason == ServiceFailed {
		r.blame(m.From)
		r.noteFailure(m.Service, m.From, since)
	}
	if m.Reason == RolledBack && r.Cause == api.CauseService && (r.Object == "" || r.Object == m.From) {
		r.Object, r.Reverted = m.From, m.Reverts
	}
	o := t.affect(r, m.Service, m.From, since, now)
	few := len(r.Services) <= maxNames
	if few && !o.movedAt.IsZero() && o.To == m.From && m.To != m.From && !o.Sites {
		r.note(o.movedAt, m.Service+" moved to "+o.To+", but did not become ready there.")
	}
	o.movedAt = now
	if o.Decision == "" && o.Relapses == 0 && m.Zero.Sub(o.Since) < time.Second { // the decision knows better than a sample
		o.Began, o.Since = m.Zero, m.Zero
	}
	if m.Reason == SiteLost && o.Relapses == 0 && from != "" {
		k.dateTakeover(r, o)
	}
	if o.Returned = m.Reason == Planned && !m.Forced && from != "" && !o.Sites; o.Returned {
		m.Sentence = "it was moved from site " + from + " to " + m.To
	}
	o.caughtUp = max(o.caughtUp, o.Epoch) // a site failover has no epoch
	o.To, o.Epoch, o.Clients, o.Zero = m.To, m.Epoch, api.ClientsDown, m.Zero
	if o.Sites = o.Sites || m.Reason == SiteLost; r.Blackout && o.From == "" {
		o.From = m.From
	}
	delete(t.readiness, o.Decision)
	o.takeResult(r, m)
	if t.readiness[m.Decision] = o; m.Forced {
		r.note(now, period(clip(m.Sentence)))
	} else if few && (m.Reason == RolledBack || m.Reason == Planned && m.Requested) {
		r.note(now, m.Service+": "+period(clip(m.Sentence)))
	}
	if m.Reason != Planned {
		k.moved, r.LastMove, r.AtStart = r, now, r.AtStart && r.Cause != api.CauseService
		t.confirm(r, now)
	}
}

// Restart is a restart of a failed service on its active node that may have lost data.
type Restart struct{ Service, Node, Sentence, Lost string }

// Restarted records an incident, however short the outage is.
func (t *Tracker) Restarted(x Restart, now time.Time) {
	k := t.service(x.Service)
	r, since := k.latest, cmp.Or(k.unserved, now)
	if !r.outageOf(x.Service).isOpen() {
		r = t.serviceIncident(x.Service, x.Node, since, now)
	}
	r.blame(x.Node)
	r.noteFailure(x.Service, x.Node, since)
	o := t.affect(r, x.Service, x.Node, since, now)
	if !o.InPlace && len(r.Services) <= maxNames {
		r.note(now, period(clip(x.Sentence)))
	}
	o.InPlace, o.restartedAt = true, now
	o.addLoss(Move{Lost: x.Lost})
	t.confirm(r, now)
}

// addLoss never lets the result of one move stand for that of another.
func (o *outage) addLoss(m Move) {
	if m.Lost == "" && m.Reason != Planned {
		m.Lost = "unknown"
	}
	if o.Lost = addOnce(o.Lost, m.Lost); len(o.Lost) > maxLostKept {
		o.Lost = append(o.Lost[:maxLostKept], "unknown, because the incident does not record further moves")
	}
}

func (t *Tracker) causeOf(m Move, now time.Time) *record {
	cause := api.CauseNode
	switch m.Reason {
	case Planned:
		return nil
	case Displaced: // it belongs to the fault, if any, that brought the other service there
		return t.find(func(r *record) bool {
			return r.Digest == nil && slices.ContainsFunc(r.Services, func(o *outage) bool { return o.To == m.From && m.Zero.Sub(o.movedAt) < sameFault })
		})
	case RolledBack: // services that depend on each other return one after the other
		if r := t.recent(api.CauseService, m.From, now, sameFault); r != nil && r.Reverted == m.Reverts && r.AckedBy == "" && r.Digest == nil {
			return r
		}
		fallthrough
	case ServiceFailed:
		return t.serviceIncident(m.Service, m.From, m.Zero, now)
	case SiteLost:
		cause = api.CauseSite
	}
	r := t.recent(cause, m.From, m.Zero, 0)
	if r == nil && m.From == t.self {
		r = t.recent(api.CauseQuorum, t.self, m.Zero, 0)
	}
	if r == nil && m.Reason == NodeOverloaded { // it hands over one service after the other
		r = t.find(func(r *record) bool { return r.Overloaded && r.Object == m.From && now.Sub(r.LastMove) < sameFault })
	}
	if r == nil || r.Digest != nil {
		r = t.open(cause, m.From, m.From, m.Zero, now)
	}
	r.Overloaded = r.Overloaded || m.Reason == NodeOverloaded
	return r
}

// Ready takes the time that the service of a decision needed to become ready, counted from Move.Zero.
func (t *Tracker) Ready(decision string, after time.Duration, now time.Time) {
	o := t.readiness[decision]
	delete(t.readiness, decision)
	if o == nil || o.Zero.IsZero() {
		return
	}
	o.Until, o.Measured, o.Clients = o.Zero.Add(after), o.Since.Equal(o.Zero), api.ClientsServed
	k := t.service(o.Name)
	k.unserved = time.Time{}
	if k.latest != nil {
		k.latest.progress = now
	}
	t.changed = true
}

// claimHandovers notes the services that a node handed over as its daemon stopped. Those moves were planned, so the
// services do not count as affected.
func (t *Tracker) claimHandovers(r *record) {
	var moved, targets []string
	for name, k := range t.services {
		if m := k.handover; m != nil && m.From == r.Object && r.Began.Sub(m.Zero) < newsFor {
			moved, targets, k.handover = append(moved, name), addOnce(targets, m.To), nil
		}
	}
	if slices.Sort(targets); len(moved) > 0 {
		r.Handover = r.Object + " handed over " + services(moved) + " to " + list(targets, "and") + " before its daemon stopped."
	}
}
