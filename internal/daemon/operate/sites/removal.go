package sites

import (
	"context"
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/loss"
)

// mayForget refuses to forget a node that is not linked, or the last linked node of a site: a site
// without linked nodes is no longer linked at all.
func (b *Handlers) mayForget(what, site, node string) error {
	guests := b.Sites.GuestsFrom(site)
	switch {
	case !slices.ContainsFunc(guests, func(g state.Guest) bool { return g.Name == node }):
		return api.Errorf(api.CodeNotFound, "%s has no node %s; see hanode site status", site, node)
	case len(guests) == 1:
		return api.Refusal(what+" refused", fmt.Sprintf("%s is the only linked node of %s, so removing it would break the link", node, site),
			fmt.Sprintf("if %s was rebuilt or lost, run %s, and link the sites again with hanode site invite %s", node, api.OpSiteRemove.Command(api.SiteRequest{Site: site}), site))
	}
	return nil
}

// assessRemoval asks the loss rule about the replicas and archives that "site remove" cuts off.
//
// reversible are the answers for services of which the other site is, or may be, the holder, when
// only the link ends. That gives nothing up: both sites keep their replicas and the ticket, and
// continue when they are linked again. The plan shows these answers, but they need no --discard.
func (b *Handlers) assessRemoval(ctx context.Context, what string, r *api.SiteRequest) (g inventory.Guard, reversible []loss.Answer) {
	g.What = what
	shared := slices.DeleteFunc(b.sharedNow(), func(s snapshot.Shared) bool {
		// A service without data has nothing to lose, but must belong to this site before the other one is given up.
		return s.Peer != r.Site || s.Spec != nil && !s.Spec.HasData() && (s.State == api.SiteHere || !r.GoneForGood)
	})
	var services []string
	for i := range shared {
		services = append(services, shared[i].Name)
	}
	for i, inv := range b.Replicas.Inventories(ctx, services) {
		s, action := &shared[i], loss.Action{Kind: loss.Remove, Nodes: []string{r.Name}}
		if r.Name == "" {
			if len(inv.NodesAt(r.Site)) == 0 { // the ticket has outlived the remote block or the link, and so may the replicas
				inv.Replicas = append(inv.Replicas, loss.Replica{Site: r.Site, Node: r.Site})
			}
			action.Nodes = inv.NodesAt(r.Site)
		}
		answer := loss.Assess(inv, action)
		if s.Spec != nil && !s.Spec.HasData() && !answer.Safe() {
			answer.Sentence = fmt.Sprintf("%s has no volumes in the spec of this site, but %s may own it and have a newer spec", s.Name, r.Site)
		}
		switch here := s.State == api.SiteHere; {
		case inv.Find(action.Nodes[0]) == nil:
		case here || r.Name != "" || answer.Safe():
			g.Assess(inv, action)
		case !r.GoneForGood:
			reversible = append(reversible, answer)
		case s.State == api.SiteAway:
			g.Answers, g.Remedies = append(g.Answers, answer), append(g.Remedies, "take the service over first: "+api.OpSiteFailover.Command(api.SiteMoveRequest{Service: s.Name}).String())
		default:
			g.Answers, g.Remedies = append(g.Answers, answer), append(g.Remedies, "first confirm that this site owns the service: "+api.OpSiteClaim.Command(api.SiteMoveRequest{Service: s.Name}).String())
		}
		switch archives, err := b.Points.Archives(ctx, s.Name); {
		case err != nil: // the service has no rewind block
		case s.State == api.SiteHere || r.Name != "" || r.GoneForGood:
			g.AssessArchives(archives, action.Nodes...)
		default:
			var shown inventory.Guard
			shown.AssessArchives(archives, action.Nodes...)
			reversible = append(reversible, shown.Answers...)
		}
	}
	return g, reversible
}
