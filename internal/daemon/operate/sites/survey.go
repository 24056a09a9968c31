package sites

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

const (
	callStatus = inventory.CallStatus

	surveyTime    = 1500 * time.Millisecond // bounds the wait for a node that shows no sign of life
	surveyAtMost  = 8 * time.Second         // bounds the wait for a node behind a saturated WAN link
	surveyRecheck = 100 * time.Millisecond
)

func (b *Handlers) survey(ctx context.Context) survey.Views {
	return b.surveyWith(ctx, api.SiteQuery{})
}

func (b *Handlers) surveyWith(ctx context.Context, q api.SiteQuery) survey.Views {
	all := survey.Views{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, v := range b.Sites.Visits() {
		if time.Since(v.Heard) > peers.SilentAfter {
			continue
		}
		for _, node := range v.Connected {
			asking.Go(func() {
				if view := b.askFar(ctx, v.Site, node, q); view != nil {
					mu.Lock()
					defer mu.Unlock()
					all[node] = view
				}
			})
		}
	}
	near := b.surveyHereWith(ctx, q)
	asking.Wait()
	maps.Copy(all, near)
	return all.Place()
}

// askFar asks one node of another site for its view; nil: it did not answer.
func (b *Handlers) askFar(ctx context.Context, other, node string, q api.SiteQuery) *api.SiteStatus {
	ctx, cancel := context.WithTimeout(ctx, surveyAtMost)
	defer cancel()
	var guest state.Guest
	c := b.Cluster.Snapshot()
	if i := slices.IndexFunc(c.State().Guests, func(g state.Guest) bool { return g.Name == node }); i >= 0 {
		guest = c.State().Guests[i]
	}
	view, sent, done := new(api.SiteStatus), time.Now(), make(chan error, 1)
	go func() { done <- b.Sites.Call(ctx, other, node, callStatus, q, view) }()
	recheck := time.NewTicker(surveyRecheck)
	defer recheck.Stop()
	for {
		select {
		case err := <-done:
			if err != nil {
				return nil
			}
			b.links.measured(other, node, sent, time.Now(), view.At.Time)
			return view
		case now := <-recheck.C:
			if !stillAwaited(now.Sub(sent), now.Sub(b.Sites.Heard(guest.ID)), b.links.roundTrip(node)) {
				return nil
			}
		}
	}
}

// stillAwaited says whether to keep waiting for a node of the other site. A node whose heartbeats
// still arrive is only slow: its answer is queued on the WAN link.
func stillAwaited(waited, sinceHeard, lastRoundTrip time.Duration) bool {
	if waited-sinceHeard > inFlight {
		return sinceHeard < peers.SilentAfter
	}
	return waited < max(surveyTime, min(2*lastRoundTrip, peers.SilentAfter))
}

// surveyHere asks the nodes of this site only.
func (b *Handlers) surveyHere(ctx context.Context) survey.Views {
	return b.surveyHereWith(ctx, api.SiteQuery{}).Place()
}

func (b *Handlers) surveyHereWith(ctx context.Context, q api.SiteQuery) survey.Views {
	own, all := b.ownViewWith(ctx, q), survey.Views{}
	if len(own.Services) > 0 {
		all = peers.AskNodes(ctx, b.Peers, surveyTime, b.Peers.OtherNames(), func(ctx context.Context, c *api.Client) (*api.SiteStatus, error) {
			return api.OpSiteStatus.Get(ctx, c, api.SiteQuery{Local: true, Fresh: q.Fresh})
		})
	}
	all[b.Self] = own
	return all
}

// viewFor is the part of this node's view that concerns the site that asks.
func (b *Handlers) viewFor(ctx context.Context, from site.Caller, q api.SiteQuery) (*api.SiteStatus, error) {
	if q.Replica != "" {
		if s := snapshot.SharedNamed(b.sharedNow(), q.Replica); s != nil && s.Peer == from.Site {
			return b.Replicas.ReplicaView(ctx, q.Replica)
		}
	}
	view := b.ownViewWith(ctx, q)
	view.Links = nil
	view.Services = slices.DeleteFunc(view.Services, func(s api.SiteService) bool { return s.Holder != from.Site && s.Other != from.Site })
	view.Copies = slices.DeleteFunc(view.Copies, func(k api.SiteCopy) bool {
		return !slices.ContainsFunc(view.Services, func(s api.SiteService) bool { return s.Name == k.Service })
	})
	return view, nil
}
