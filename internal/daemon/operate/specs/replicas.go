package specs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication/loss"
)

// guardReplicas asks the loss rule about every replica that the next spec takes out of its service.
// It refuses at once, also for a plan, where the service could not move to its new nodes.
func (b *Handlers) guardReplicas(ctx context.Context, in *inForce, next *cluster.Spec, o api.Order, replacedThere map[string]time.Time) (inventory.Guard, error) {
	g := inventory.Guard{What: "apply"}
	if in.spec == nil {
		return g, nil
	}
	g.Answers = b.restorePointsAtRisk(ctx, in.spec, next, replacedThere)
	guardUnexaminedSites(&g, b.Cluster.Snapshot().State(), next, replacedThere)
	var services []string
	for i := range in.spec.Services {
		if was := &in.spec.Services[i]; dropsReplicas(was, next.Service(was.Name)) {
			services = append(services, was.Name)
		}
	}
	for _, inv := range b.Replicas.Inventories(ctx, services) {
		was, is := in.spec.Service(inv.Service), next.Service(inv.Service)
		shared := snapshot.SharedNamed(in.shared, inv.Service)
		away := shared != nil && shared.State == api.SiteAway
		dropped := droppedReplicas(&inv, was, is, in.site, away)
		switch {
		case len(dropped) == 0:
			continue
		case is != nil && losesVolumes(was, is):
			g.Answers = append(g.Answers, loss.Assess(inv, loss.Action{Kind: loss.Remove, Nodes: dropped}))
			continue
		case is != nil && !slices.Contains(o.Discard, is.Name):
			if err := b.canMoveToNewNodes(was, is, dropped); err != nil {
				return g, err
			}
		}
		g.Assess(inv, loss.Action{Kind: loss.Remove, Nodes: dropped})
		if is != nil && was.Rewind != nil {
			if archives, err := b.Points.Archives(ctx, is.Name); err == nil { // otherwise the spec has changed, and the log refuses this one
				g.AssessArchives(archives, dropped...)
			}
		}
	}
	return g, nil
}

// dropsReplicas reports whether a change of a service may take replicas out of it. is is nil if it is deleted.
func dropsReplicas(was, is *cluster.ServiceSpec) bool {
	switch {
	case !was.HasData():
		return false
	case is == nil, losesVolumes(was, is):
		return true
	case !is.HasData() && was.Replication == nil:
		return false // it had only memory regions, which the service no longer uses
	}
	sameReplicas := func(a, b cluster.RemoteSpec) bool { return a.Site == b.Site && slices.Equal(a.Nodes, b.Nodes) }
	return !slices.Equal(was.Nodes, is.Nodes) || !slices.EqualFunc(was.Remotes, is.Remotes, sameReplicas)
}

func losesVolumes(was, is *cluster.ServiceSpec) bool {
	return len(was.Volumes) > 0 && len(is.Volumes) == 0
}

// releasedServices names the services that stay in the spec without their volumes.
func releasedServices(now, next *cluster.Spec) (services []string) {
	if now == nil {
		return nil
	}
	for i := range now.Services {
		if was, is := &now.Services[i], next.Service(now.Services[i].Name); is != nil && losesVolumes(was, is) {
			services = append(services, is.Name)
		}
	}
	return services
}

// droppedReplicas names the nodes whose replicas no longer belong to the service after the change.
// This site cannot take out the replicas of the site that holds the service.
func droppedReplicas(inv *loss.Inventory, was, is *cluster.ServiceSpec, site string, away bool) (nodes []string) {
	for _, r := range inv.Replicas {
		var stays bool
		switch {
		case r.Site != site && away:
			stays = true
		case is == nil || losesVolumes(was, is):
		case r.Site == site:
			stays = slices.Contains(is.Nodes, r.Node)
		default:
			stays = is.RemoteOf(r.Node, r.Site) != nil
		}
		if !stays {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// canMoveToNewNodes refuses a list of nodes that a service cannot reach with its data. Only the
// listed nodes replicate with each other, so one of them has to be in sync before the active is dropped.
func (b *Handlers) canMoveToNewNodes(was, is *cluster.ServiceSpec, dropped []string) error {
	d, err := status.DataOf(b.Cluster.Snapshot(), is.Name)
	if err != nil {
		return err
	}
	leaves := func(node string) bool { return slices.Contains(dropped, node) }
	stays := func(node string) bool { return slices.Contains(is.Nodes, node) }
	if slices.ContainsFunc(d.InSync, leaves) && !slices.ContainsFunc(d.InSync, stays) {
		both := slices.Clone(is.Nodes)
		both = slices.Insert(both, 0, slices.DeleteFunc(slices.Clone(d.InSync), func(node string) bool { return !leaves(node) })...)
		then := fmt.Sprintf("When hanode volume status %s shows %s in sync, apply this file again", is.Name, is.Nodes[0])
		if is.Replication != nil {
			then = fmt.Sprintf("When hanode status %s shows %s in sync, apply this file again", is.Name, is.Nodes[0])
		} else if slices.ContainsFunc(is.Volumes, func(v cluster.VolumeSpec) bool { return v.Mode == "async" }) { // no standby is ever in sync
			then = fmt.Sprintf("When hanode volume status %s shows that %s has caught up, run hanode service stop %[1]s and stop hanode on %[3]s. "+
				"Then run hanode service start %[1]s and %[4]s, and apply this file again", is.Name, is.Nodes[0], both[0], admit.ForceCommand(is.Name, is.Nodes[0], both[0]))
		}
		return api.Refusal("apply refused",
			fmt.Sprintf("service %s would have no in-sync replica: the new nodes do not include %s", is.Name, strings.Join(d.InSync, " or ")),
			fmt.Sprintf(`change the nodes in two steps. First apply nodes = ["%s"], with %s running. %s. To give up the data instead, add --discard %[2]s`,
				strings.Join(both, `", "`), is.Name, then))
	}
	s := b.Cluster.Snapshot().State().ServiceByName(is.Name)
	pinned := s != nil && (s.Lock.Held || s.PausedUntil > time.Now().UnixMilli())
	if pinned && !d.Stopped && leaves(d.Active) && slices.Contains(was.Nodes, d.Active) {
		return api.Refusal("apply refused",
			fmt.Sprintf("service %s is paused or held on %s, so it would stay there and stop replicating", is.Name, d.Active),
			fmt.Sprintf("allow it to move first (hanode resume %s, or hanode service clear %[1]s), then apply this file again", is.Name))
	}
	return nil
}

// checkNewSites refuses to give a service a new second site while its ticket is still shared with
// the previous one and that site cannot release it. The new site would get a replica but could never
// take over. Where the spec in force already has that fault, it returns a warning.
func (b *Handlers) checkNewSites(ctx context.Context, in *inForce, next *cluster.Spec) (warnings []string, _ error) {
	for _, s := range in.shared {
		site := next.Service(s.Name).OtherSite()
		if site == "" || site == s.Peer {
			continue
		}
		var node string
		if peers.CallOne(ctx, b.Sites, s.Peer, peers.CallName, nil, &node) == nil {
			continue // it drops the service as soon as it receives this spec
		}
		why := fmt.Sprintf("%s would not be able to take over %s, because the service still shares its ticket with %s, which is unreachable", site, s.Name, s.Peer)
		if s.Spec.OtherSite() == site {
			warnings = append(warnings, fmt.Sprintf("%s. If %s is permanently lost: %s", why, s.Peer, giveUp(s.Peer)))
			continue
		}
		first := ""
		if s.Remote.Site != "" {
			first = fmt.Sprintf("apply %s without a remote block, ", s.Name)
		}
		return nil, api.Refusal("apply refused", why,
			fmt.Sprintf("restore the link to %s. If that site is permanently lost, %srun %s, then apply this file again", s.Peer, first, giveUp(s.Peer)))
	}
	return warnings, nil
}

func giveUp(site string) api.Command {
	return api.OpSiteRemove.Command(api.SiteRequest{Site: site, GoneForGood: true})
}
