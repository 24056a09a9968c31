package incident

import (
	"time"

	"github.com/hanode/hanode/internal/api"
)

// otherSite is what this node knows about a service while another site owns it. All times are of this node's clock.
type otherSite struct {
	name        string    // "" once a node of this site has the service
	first, last time.Time // of the reports that the service is down
	downSince   time.Time
	exact       bool // false: the outage may have begun before downSince
}

// DownFor returns what this node reports to the other site: the age of a service's outage, and whether its start was observed.
func (t *Tracker) DownFor(service string, now time.Time) (age api.Millis, exact bool) {
	if t.History == nil {
		return 0, false
	}
	since := t.History.DownSince(service)
	if since.IsZero() {
		return 0, false
	}
	return api.Ms(now.Sub(since)), t.History.Downtime(service, since.Add(-downAfter), since) > 0 // there is no gap before it
}

func (k *known) observeOtherSite(v *api.Service, clients api.Clients, now time.Time) {
	there := &k.away
	if v.State != api.StateAway {
		if v.Active != "" {
			*there = otherSite{}
		}
		return
	}
	there.name = v.Site
	switch clients {
	case api.ClientsUnknown:
	case api.ClientsDown:
		if now.Sub(there.last) > sameFault {
			*there = otherSite{name: v.Site, first: now, downSince: now}
		}
		if v.UnservedExact || !there.exact && k.unserved.Before(there.downSince) {
			there.downSince, there.exact = k.unserved, v.UnservedExact
		}
		there.last = now
	default:
		there.last = time.Time{}
	}
}

// dateTakeover sets the start of an outage that this site ends by taking the service over.
func (k *known) dateTakeover(r *record, o *outage) {
	switch there := k.away; {
	case o.Since.Sub(there.last) <= sameFault && there.downSince.Before(o.Since):
		o.Began, o.Since, o.Bound = there.downSince, there.downSince, api.LowerBound
		few := len(r.Services) <= maxNames
		if there.exact {
			if o.Bound = ""; few {
				r.note(o.Began, o.Name+" stopped serving clients at site "+there.name+".")
			}
		}
		if few {
			r.note(there.first, "Site "+there.name+" reported that "+o.Name+" is down.")
		}
	case o.Since.Sub(k.lastFine) > downAfter: // its state was already unknown
		o.Bound = api.LowerBound
	case r.Observed: // an unreachable site may still be serving
		o.Bound = api.UpperBound
	}
}
