package status

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/loss"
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
	slots := make(chan struct{}, remediesAtOnce)
	for i := range st.Services {
		v := &st.Services[i]
		o, e := outages[v.Name], sites[v.Name]
		if v.Remedy == nil && v.Protection == api.Down && e != nil && e.service != nil && e.service.Refused != "" && !e.dependsOnThisSite() {
			v.Note = strings.TrimPrefix(v.Note+"; "+e.service.Refused, "; ")
		}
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
			if o.offerLastResort(v, inv); v.Remedy != nil && e != nil {
				v.Remedy.Site = v.Site
				v.Remedy.Text += " " + e.shared.Peer + " cannot take over now, and its replica may be newer. See hanode site status."
			}
		})
	}
	asking.Wait()
	agreeOnRecover(st, outages)
}

// offerLastResort sets the remedy of a service, or says in its note why there is none.
func (o *outage) offerLastResort(v *api.Service, inv loss.Inventory) {
	note := ""
	if r := o.lastResort(inv); r != nil {
		err := api.AsError(admit.ForceRemedy(o.cluster, inv, r))
		if err == nil {
			v.Remedy = r
			return
		}
		note = "a forced failover to " + r.Node + " is not possible yet, because " + err.Why + " (" + err.Do + ")"
	} else if o.hasData && !o.noQuorum && v.Site == "" && inv.Newest() == nil {
		if note = "no reachable node has a usable replica, so " + WithoutReplicas(o.service); v.Replication != nil {
			note = "no reachable node has a usable database; hanode status " + o.service + " shows the reason for each node"
		}
	}
	if v.Note != "" && note != "" {
		v.Note += "; "
	}
	v.Note += note
}

// WithoutReplicas says how to start a service of which no replica is reachable.
func WithoutReplicas(service string) string {
	return "mount the disks or start the nodes that have the data. If all replicas are lost, apply a spec without the service (--remove " + service +
		"), unpack a backup on its first node, run hanode volume adopt there for each volume, and apply the original spec again"
}

// agreeOnRecover keeps the remedy of one service from giving up the newest replica of another, because recover keeps one node for all.
func agreeOnRecover(st *api.Status, outages map[string]*outage) {
	var all, withData []*api.Service
	for i := range st.Services {
		if v := &st.Services[i]; outages[v.Name] != nil && v.Remedy.Is(api.OpRecover.Operation) {
			if all = append(all, v); outages[v.Name].hasData {
				withData = append(withData, v)
			}
		}
	}
	for _, v := range all {
		if o := outages[v.Name]; !o.hasData && len(withData) > 0 && slices.Contains(o.nodes, withData[0].Remedy.Node) {
			v.Remedy = o.recoverOn(withData[0].Remedy.Node)
			v.Remedy.Site = v.Site
		}
		if i := slices.IndexFunc(withData, func(other *api.Service) bool { return other.Remedy.Node != v.Remedy.Node }); i >= 0 {
			v.Remedy.Text += " The newest reachable replica of " + withData[i].Name + " is on " + withData[i].Remedy.Node + ", which this command gives up."
		}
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
	if e == nil || e.service == nil || e.service.Remedy == nil || v.Protection != api.Down && !(v.State == api.StateAway && (e.silent || !e.heldThere)) {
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
