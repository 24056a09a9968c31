// Package inventory collects the state of a service's replicas at both sites, and reports what an operation
// would put at risk. The rule itself is in replication/loss.
package inventory

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/loss"
)

// Surveyor asks the nodes about their replicas.
type Surveyor struct{ Deps }

// CallStatus asks a node of another site for its own api.SiteStatus. The request is an api.SiteQuery.
const CallStatus = "site-status"

const (
	inventoryWait     = 4 * time.Second // for one node; longer than the node waits for its volume server
	inventoriesAtOnce = 16
)

// Inventory asks every node of a service, at both sites, for the state of its replica. It needs
// neither a quorum nor an active. A node that does not answer is listed as unreachable. A service
// that does not exist or has no data has no replicas.
func (b *Surveyor) Inventory(ctx context.Context, service string) loss.Inventory {
	inv := loggedReplicas(b.Cluster.Snapshot(), service)
	own := b.Sites.Own()
	logged := slices.Clone(inv.Replicas)
	ask := func(which func(*loss.Replica) bool) {
		var all sync.WaitGroup
		for i := range inv.Replicas {
			if which(&inv.Replicas[i]) {
				all.Go(func() { inv.Replicas[i] = b.askReplica(ctx, service, logged[i], logged[i].Site == own) })
			}
		}
		all.Wait()
	}
	ask(func(*loss.Replica) bool { return true })
	// A standby that reported after the active may already be in a later generation.
	if slices.ContainsFunc(inv.Replicas, func(r loss.Replica) bool { return r.Following }) {
		ask(func(r *loss.Replica) bool { return r.Active })
	}
	return inv
}

// WhyUnfit asks one node of this site why its replica cannot be promoted right now. It returns "" if that node names no reason.
func (b *Surveyor) WhyUnfit(ctx context.Context, service, node string) string {
	inv := loggedReplicas(b.Cluster.Snapshot(), service)
	logged := inv.Find(node)
	if logged == nil {
		return ""
	}
	r := b.askReplica(ctx, service, *logged, true)
	if r.Reachable {
		return r.Distrusted
	}
	return r.Why
}

// settledInventory is Inventory, but gives a service that is being started at this site a few seconds
// to do so. Until its first promotion no replica has a position, and the rule could prove nothing.
func (b *Surveyor) settledInventory(ctx context.Context, service string) loss.Inventory {
	for deadline := time.Now().Add(commit.PassesWithin); ; {
		inv, t := b.Inventory(ctx, service), b.Cluster.Snapshot().Tenant(service)
		starting := !t.Stopped && (t.Here || t.Heard) && len(inv.Replicas) > 0 &&
			!slices.ContainsFunc(inv.Replicas, func(r loss.Replica) bool { return r.Active })
		if !starting || b.awaitsOperator(service) || time.Now().After(deadline) {
			return inv
		}
		select {
		case <-ctx.Done():
			return inv
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// awaitsOperator reports whether a service has lost its active node, and does not start until an operator allows it.
func (b *Surveyor) awaitsOperator(service string) bool {
	c := b.Cluster.Detail(service)
	s := c.State().ServiceByName(service)
	if s == nil {
		return false
	}
	look, ok := c.Look(s.No)
	if !ok || look.Awaits == "" {
		return false
	}
	holder := c.View().Member(s.Lock.Holder.Node)
	return look.Facts.Released || look.Facts.Reports[s.Lock.Holder.Node].Unhealthy || holder != nil && holder.Inc != s.Lock.Holder.Inc
}

// Inventories is Inventory for the services that a command affects. It waits briefly for one that
// is being started. The result has the order of services.
func (b *Surveyor) Inventories(ctx context.Context, services []string) []loss.Inventory {
	out := make([]loss.Inventory, len(services))
	slots := make(chan struct{}, inventoriesAtOnce)
	var all sync.WaitGroup
	for i, service := range services {
		slots <- struct{}{}
		all.Go(func() {
			out[i] = b.settledInventory(ctx, service)
			<-slots
		})
	}
	all.Wait()
	return out
}

// ServicesWithReplica names the services that have a replica for which match is true, according to
// the log. The replicas that match sees have only what the log knows.
func (b *Surveyor) ServicesWithReplica(match func(loss.Replica) bool) []string {
	var names []string
	c := b.Cluster.Snapshot()
	for i := range c.State().Services {
		if name := c.State().Services[i].Name; slices.ContainsFunc(loggedReplicas(c, name).Replicas, match) {
			names = append(names, name)
		}
	}
	return names
}

// loggedReplicas lists the replicas that this site's log knows of, all as unreachable.
func loggedReplicas(c *snapshot.Snapshot, service string) loss.Inventory {
	inv, st := loss.Inventory{Service: service}, c.State()
	s := st.ServiceByName(service)
	if s == nil {
		return inv
	}
	spec, lock := st.Compiled().Service(service), &s.Lock
	if spec == nil || !spec.HasData() {
		return inv
	}
	away := lock.Ticket.Elsewhere()
	inv.NeverStarted = lock.Epoch == 0 && !away
	_, _, _, quorum := c.Quorum()
	for i := range st.Members {
		m := &st.Members[i]
		holder, inSync := lock.Holder.Node == m.No, lock.InSync.Has(m.No)
		if m.Removed || m.Role != cluster.RoleNode || !holder && !inSync && !slices.Contains(spec.Nodes, m.Name) {
			continue
		}
		// Without a quorum the log may be stale. A sticky active may have continued alone without recording it.
		inSync = inSync && quorum && c.Joined() && !away && (holder || !lock.Sticky)
		inSync = inSync && (holder || !spec.Replication.Async()) // such a standby is only within max_lag
		inv.Replicas = append(inv.Replicas, loss.Replica{Site: membership.SiteOf(st), Node: m.Name, Holder: holder && !away, InSync: inSync,
			Unconfirmed: lock.Ticket.Holds() && !st.Confirmed(s)})
	}
	local := len(inv.Replicas)
	for _, g := range st.Guests {
		if spec.RemoteOf(g.Name, g.Site) != nil || away && g.Site == lock.Ticket.Other && spec.OtherSite() != g.Site {
			inv.Replicas = append(inv.Replicas, loss.Replica{Site: g.Site, Node: g.Name})
		}
	}
	if other := lock.Ticket.Other; away && len(inv.Replicas) == local {
		inv.Replicas = append(inv.Replicas, loss.Replica{Site: other, Node: other, Why: "that site is not linked"})
	}
	return inv
}

// OwnReplica is this node's replica of a service, with what this node's log says about it.
func (b *Surveyor) OwnReplica(ctx context.Context, service string) loss.Replica {
	r := loss.Replica{Why: cmp.Or(b.Local.Unmade(service), "the service is not set up on that node")}
	if run := b.Local.Service(service); run != nil && run.Copies() != nil {
		r = run.Copies().Replica(ctx)
	} else if run != nil && run.Database() != nil {
		r = run.Database().Replica(ctx)
	}
	c := b.Cluster.Detail(service)
	r.Site, r.Node = membership.SiteOf(c.State()), b.Self
	inv := loggedReplicas(c.Snapshot, service)
	logged := inv.Find(b.Self)
	if logged == nil {
		return r
	}
	r.InSync, r.Holder, r.Unconfirmed = logged.InSync, logged.Holder, logged.Unconfirmed
	f, _ := c.Facts(c.State().ServiceByName(service).No)
	// A reboot drops what was not fsynced, and another in-sync replica may still have that.
	if f.Rebooted && f.InSync.Len() > 1 || r.Distrusted != "" {
		r.InSync = false
	}
	if r.Active && r.InSync && f.Sticky && f.Alone == 0 && r.Drains == nil {
		for _, n := range f.InSync.List() {
			r.WaitsFor = append(r.WaitsFor, c.State().MemberName(n))
		}
	}
	return r
}

// ReplicaView answers an api.SiteQuery that asks for a replica.
func (b *Surveyor) ReplicaView(ctx context.Context, service string) (*api.SiteStatus, error) {
	r := b.OwnReplica(ctx, service)
	encoded, err := json.Marshal(r)
	return &api.SiteStatus{At: api.At(time.Now()), Node: b.Self, Site: r.Site, Replica: encoded}, err
}

// askReplica asks one node. logged is what this site's log says about its replica.
func (b *Surveyor) askReplica(ctx context.Context, service string, logged loss.Replica, local bool) loss.Replica {
	ctx, cancel := context.WithTimeout(ctx, inventoryWait)
	defer cancel()
	var r loss.Replica
	var err error
	switch {
	case local && logged.Node == b.Self:
		r = b.OwnReplica(ctx, service)
	case local:
		r, err = b.askMember(ctx, service, logged)
	case time.Since(b.Sites.Visit(logged.Site).Heard) > peers.SilentAfter:
		return logged
	default:
		r, err = b.askRemote(ctx, service, logged)
	}
	if err != nil {
		return logged
	}
	r.Site, r.Node = logged.Site, logged.Node
	if local {
		r.InSync = r.InSync && logged.InSync // either log may be a moment behind
	}
	return r
}

func (b *Surveyor) askMember(ctx context.Context, service string, logged loss.Replica) (r loss.Replica, _ error) {
	c, err := b.Peers.Peer(logged.Node)
	if err != nil {
		return r, err
	}
	defer c.Close()
	view, err := api.OpSiteStatus.Get(ctx, c, api.SiteQuery{Local: true, Replica: service})
	if err == nil && view.Replica != nil {
		return r, json.Unmarshal(view.Replica, &r)
	}
	status, err := api.CallVolume(ctx, c, api.VolumeRequest{Action: api.VolumeStatus, Service: service, Local: true}, nil)
	if err != nil {
		return r, err
	}
	return fromVolumeStatus(status, logged), nil
}

func (b *Surveyor) askRemote(ctx context.Context, service string, logged loss.Replica) (r loss.Replica, _ error) {
	var view api.SiteStatus
	if err := b.Sites.Call(ctx, logged.Site, logged.Node, CallStatus, api.SiteQuery{Local: true, Replica: service}, &view); err != nil {
		return r, err
	}
	if view.Replica != nil {
		return r, json.Unmarshal(view.Replica, &r)
	}
	return fromSiteStatus(&view, service), nil
}

// fromVolumeStatus describes the replica of a member that runs an older version.
func fromVolumeStatus(status *api.VolumeAnswer, logged loss.Replica) loss.Replica {
	if len(status.Nodes) != 1 {
		return loss.Replica{Why: "the service is not set up on that node"}
	}
	n := &status.Nodes[0]
	if n.Why != "" || n.Role != "active" && n.Role != "standby" {
		return loss.Replica{Why: cmp.Or(n.Why, "its volume server is not ready")}
	}
	r := positionOnly(n.Position)
	r.Active, r.Holder, r.Unconfirmed = n.Role == "active", logged.Holder, logged.Unconfirmed
	r.InSync = slices.Contains(status.InSync, n.Node)
	r.Following = r.InSync && !r.Active
	return r
}

// fromSiteStatus describes the replica of a node at another site that runs an older version.
func fromSiteStatus(view *api.SiteStatus, service string) loss.Replica {
	i := slices.IndexFunc(view.Copies, func(k api.SiteCopy) bool { return k.Service == service && k.Node == view.Node })
	if i < 0 || view.Copies[i].State == "unknown" || view.Copies[i].State == "resync" {
		return loss.Replica{Why: "it runs an older version and reports no consistent state"}
	}
	k := &view.Copies[i]
	r := positionOnly(k.Position)
	r.Following = k.State == "follows" || k.State == "behind"
	r.Active = slices.ContainsFunc(view.Services, func(s api.SiteService) bool { return s.Name == service && s.Active == view.Node })
	for _, set := range k.SetAside {
		r.Divergent = append(r.Divergent, loss.DivergentSet{Name: set.Set, Last: cluster.Position{Epoch: cluster.Epoch(set.Epoch)}, Operations: uint64(set.Operations)})
	}
	return r
}

func positionOnly(p api.Position) loss.Replica {
	return loss.Replica{Reachable: true, Consistent: true, NoHistory: true, HasData: p.Sequence > 0,
		Position: cluster.Position{Epoch: cluster.Epoch(p.Epoch), Gen: cluster.Generation(p.Generation), Seq: p.Sequence}}
}

// LocalInventory is Inventory for a caller that must not wait. It asks only those nodes of this site
// that are reachable now, and lists all others as unreachable.
func (b *Surveyor) LocalInventory(ctx context.Context, service string) loss.Inventory {
	inv := loggedReplicas(b.Cluster.Snapshot(), service)
	var asking sync.WaitGroup
	for i, logged := range inv.Replicas {
		if logged.Node == b.Self || b.Peers.IsHeard(logged.Node) {
			asking.Go(func() { inv.Replicas[i] = b.askReplica(ctx, service, logged, true) })
		}
	}
	asking.Wait()
	return inv
}
