package moves

import (
	"context"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

const (
	neighbourStalls = 5 * time.Second // a copy that nobody feeds for so long is left behind by a move
	// neighbourWaitLimit fails nothing: afterwards the service moves, and arrives without a standby.
	neighbourWaitLimit = 5 * time.Minute
	neighbourLook      = 100 * time.Millisecond
)

// awaitNeighbours holds a planned move while a further copy at the other site catches up. The move
// would break that copy's undo off. Its trees would then be compared as a whole, and the service
// would be unprotected for as long.
func (m *SiteMove) awaitNeighbours(ctx context.Context, heir string) (waited bool, _ error) {
	var w neighbourWait
	for ; len(m.s.SpareNodes) > 1 && m.since(m.began) < neighbourWaitLimit; waited = true {
		if now := snapshot.SharedNamed(m.sites.SharedNow(), m.s.Name); waited && (now == nil || now.Active != m.s.Active) {
			return waited, m.refuse("the service moved away from "+m.s.Active+" while the command was waiting", tryAgain)
		}
		node := w.awaited(m.sites.Survey(ctx), m.s, heir, m.clock.Now())
		if node == "" {
			break
		}
		if !waited {
			commit.TellStep(m.p, "waiting for the replica on %s, so that %s has a standby after the move", node, m.s.Name)
		}
		if m.clock.Sleep(ctx, neighbourLook) != nil {
			return waited, api.Refusal(m.what()+" did not complete", "the replica on "+node+" is still catching up", tryAgain)
		}
	}
	return waited, nil
}

// neighbourWait judges, look by look, whether such a copy is worth waiting for. It has no clock.
type neighbourWait struct {
	gained time.Time // when there was last a reason to hope; at first, the first look
}

// awaited takes a look, and names a node to wait for; "": there is none, or none that gains.
func (w *neighbourWait) awaited(all survey.Views, sv *snapshot.Shared, heir string, now time.Time) (node string) {
	if sv.Active == "" { // nobody feeds any copy
		return ""
	}
	gains := w.gained.IsZero()
	for _, k := range all.Spares(sv) {
		seen := all.CopyOf(sv.Active, sv.Name, k.Node)
		switch {
		case k.Node == heir: // the others get their data from it, so their turn may not have come
			gains = gains || k.State == "behind" && k.LineRate > k.WriteRate
		case all[k.Node] == nil:
		case k.State == "resync" || seen == nil || seen.State == "resync" || seen.State == "away":
			node, gains = k.Node, gains || k.Fed
		}
	}
	if gains {
		w.gained = now
	}
	if now.Sub(w.gained) >= neighbourStalls {
		return ""
	}
	return node
}
