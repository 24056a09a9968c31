package status

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// A remedy comes from the first of these that has one:
//
//  1. a command that lets the holding site fail over normally (outage.unblocking)
//  2. the survey of both sites, which compares the replicas of both (api.SiteService.Remedy)
//  3. force or recover within this site, if there is no other site or it cannot take over (outage.lastResort)

const (
	remedyWait     = time.Second // bounds the time in which one status asks for replicas
	remediesAtOnce = 16
)

// addLastResorts compares the replicas of each service that is down and has no other remedy.
func (b *Reporter) addLastResorts(ctx context.Context, st *api.Status, sites map[string]*bothSites, outages map[string]*outage) {
	ctx, cancel := context.WithTimeout(ctx, remedyWait)
	defer cancel()
	var asking sync.WaitGroup
	defer asking.Wait()
	slots := make(chan struct{}, remediesAtOnce)
	for i := range st.Services {
		v := &st.Services[i]
		o, e := outages[v.Name], sites[v.Name]
		if v.Remedy != nil || o == nil || !o.stuck() || !e.dependsOnThisSite() {
			continue
		}
		slots <- struct{}{}
		asking.Go(func() {
			defer func() { <-slots }()
			if ctx.Err() != nil {
				return
			}
			inv := b.Replicas.LocalInventory(ctx, v.Name)
			if ctx.Err() != nil { // a node that was too slow may have the best replica
				return
			}
			if v.Remedy = o.lastResort(inv); v.Remedy != nil && e != nil {
				v.Remedy.Site = v.Site
				v.Remedy.Text += " " + e.shared.Peer + " cannot take over now, and its replica may be newer. See hanode site status."
			}
		})
	}
}

// outagesOf describes the services that this site holds and does not serve.
func outagesOf(c *snapshot.Detail, st *api.Status) map[string]*outage {
	down := func(v api.Service) bool { return v.Protection == api.Down && v.State != api.StateAway }
	if !slices.ContainsFunc(st.Services, down) {
		return nil
	}
	all := map[string]*outage{}
	view := c.View()
	for _, v := range st.Services {
		if s := c.State().ServiceByName(v.Name); down(v) && s != nil && !s.Lock.Ticket.Bars() {
			all[v.Name] = outageOf(st.Node, c, view, s)
		}
	}
	return all
}

// knownRemedy is the remedy that needs no further question to any node. o and e may be nil.
func knownRemedy(v *api.Service, o *outage, e *bothSites) *api.Remedy {
	if o != nil {
		if r := o.unblocking(); r != nil {
			r.Site = v.Site
			return r
		}
	}
	if e == nil || e.service == nil || e.service.Remedy == nil || v.Protection != api.Down && !(v.State == api.StateAway && e.silent) {
		return nil
	}
	r := *e.service.Remedy
	return &r
}

// dependsOnThisSite says that this site may serve the service, and that no other site could take it.
func (e *bothSites) dependsOnThisSite() bool {
	if e == nil {
		return true
	}
	able := slices.ContainsFunc(e.replicas, func(k api.SiteCopy) bool { return k.Unable == "" })
	return e.service != nil && e.service.State == api.SiteHere && (e.silent || !able)
}
