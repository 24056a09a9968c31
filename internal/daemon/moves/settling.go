package moves

import (
	"cmp"
	"time"

	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
)

const (
	// failedLasts is for how long a service must have failed to be given up by whoever waits for it: it may be started once more, or go to another node.
	failedLasts = 2 * time.Second
	// vacantLasts is for how long, beside two leases, nobody may have a service that is to run: then nobody can take it.
	vacantLasts = 5 * time.Second
)

// settling judges, look by look, whether a service that is to run has come to rest. It has no clock.
type settling struct {
	vacancy  time.Duration // for how long nobody may have it
	starting time.Duration // for how long it may be starting; 0: for as long as it takes
	grace    time.Duration // added to failedLasts
	proves   bool          // an active service has settled only when served holds
	tested   bool          // see claim.Serving

	vacant, failed, begun, active time.Time // since when it is so; zero: it is not
	served                        claim.Success
}

// over takes a look. Only its active knows why a service has failed: one that nobody has is on its way, and has not failed before its vacancy is over.
func (w *settling) over(s *api.Service, now time.Time) bool {
	lasts := func(since *time.Time, d time.Duration) bool {
		if since.IsZero() {
			*since = now
		}
		return now.Sub(*since) >= d
	}
	if w.active = cmp.Or(w.active, now); s.State != api.StateActive {
		w.active = time.Time{}
	}
	w.served = claim.Serving{Ready: claim.Current(s.State == api.StateActive), Tested: claim.Current(w.tested),
		ReadyFor: now.Sub(cmp.Or(w.active, now))}.Success()
	switch s.State {
	case api.StateActive:
		return w.served.Holds() || !w.proves
	case api.StateStopped, api.StateHeld:
		return true
	}
	if s.Active == "" && s.Run != "everywhere" {
		w.failed, w.begun = time.Time{}, time.Time{}
		return lasts(&w.vacant, w.vacancy)
	}
	w.vacant = time.Time{}
	switch s.State {
	case api.StateFailed:
		return lasts(&w.failed, failedLasts+w.grace)
	case api.StateStarting: // one that fails, and is started once more, has failed since the first time
		return w.starting > 0 && lasts(&w.begun, w.starting)
	}
	w.failed, w.begun = time.Time{}, time.Time{}
	return false
}
