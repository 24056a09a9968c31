package status

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// askIncidents is how long a list of incidents waits for the other nodes.
const askIncidents = 3 * time.Second

// addIncidents completes a status with the incidents of this node and of the others, and with the headline.
func (b *Reporter) addIncidents(st *api.Status, runs map[string]uint64, others map[string]*api.Status) {
	if b.IncidentLog != nil {
		b.IncidentLog.Describe(st, runs)
	}
	var theirs [][]api.Incident
	for _, other := range others {
		theirs = append(theirs, other.Incidents)
	}
	incident.MergeInto(st, theirs...)
	headline := incident.Headline(st)
	st.Headline = &headline
}

func runsOf(c *snapshot.Snapshot) map[string]uint64 {
	runs := map[string]uint64{}
	for i := range c.State().Members {
		if m := &c.State().Members[i]; !m.Removed {
			runs[m.Name] = uint64(c.RunOf(m.No))
		}
	}
	return runs
}

// partitionsOf lists the pairs of reachable members that cannot reach each other. Witnesses do not need each other.
// A member that has just started is left out, because its first heartbeats report no contact with anyone.
func partitionsOf(view *plan.View) (out [][2]string) {
	for _, m := range view.Members {
		for _, other := range view.Members {
			if m.Fresh || other.Fresh {
				continue
			}
			if other.No > m.No && m.Cut.Has(other.No) && !view.Silent(m.No) && !view.Silent(other.No) && (m.Role == cluster.RoleNode || other.Role == cluster.RoleNode) {
				out = append(out, [2]string{m.Name, other.Name})
			}
		}
	}
	return out
}

func (b *Reporter) unreachableSites(sites map[string]*bothSites) (out []api.UnreachableSite) {
	lost := map[string]bool{}
	for _, e := range sites {
		if e.silent {
			lost[e.shared.Peer] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(lost)) {
		out = append(out, api.UnreachableSite{Name: name, LastSeen: api.At(b.Sites.Visit(name).Heard)})
	}
	return out
}

// Incidents lists the incidents of all reachable nodes, with one entry for each fault.
func (b *Reporter) Incidents(ctx context.Context, q api.IncidentQuery) ([]api.Incident, error) {
	st, err := b.Status(ctx, api.StatusQuery{Local: true}) // brings this node's records up to date
	if err != nil {
		return nil, err
	}
	if q.Local {
		return b.ownIncidents(q), nil
	}
	all := b.allIncidents(ctx, api.IncidentQuery{Service: q.Service, Full: q.Full})
	if len(all) == 0 && q.Service != "" && st.Cluster.Quorum && st.Service(q.Service) == nil {
		return nil, api.NoService(q.Service)
	}
	return slices.DeleteFunc(all, func(in api.Incident) bool { return q.ID != "" && !in.HasID(q.ID) }), nil
}

func (b *Reporter) ownIncidents(q api.IncidentQuery) (out []api.Incident) {
	out = []api.Incident{}
	if b.IncidentLog != nil {
		b.IncidentLog.With(func(t *incident.Tracker) { out = append(out, t.List(q, time.Now())...) })
	}
	return out
}

// allIncidents leaves out the nodes that do not answer, and those whose version has no incidents.
func (b *Reporter) allIncidents(ctx context.Context, q api.IncidentQuery) []api.Incident {
	q.Local = true
	theirs := peers.AskNodes(ctx, b.Peers, askIncidents, b.Peers.OtherNames(), func(ctx context.Context, c *api.Client) ([]api.Incident, error) {
		return api.OpIncidents.Get(ctx, c, q)
	})
	return append([]api.Incident{}, incident.Merge(append(slices.Collect(maps.Values(theirs)), b.ownIncidents(q))...)...)
}

// Incident returns one incident in full. Without an ID, it is the latest.
func (b *Reporter) Incident(ctx context.Context, id string) (*api.Incident, error) {
	found, err := b.Incidents(ctx, api.IncidentQuery{ID: id})
	switch {
	case err != nil:
		return nil, err
	case len(found) == 0 && id == "":
		return nil, api.Errorf(api.CodeNotFound, "no reachable node has recorded an incident")
	case len(found) == 0:
		return nil, &api.Error{Code: api.CodeNotFound, What: "unknown incident " + id[:min(len(id), 64)], Why: "no reachable node has a record of it", Do: "hanode incident list"}
	}
	in := &found[0]
	// Only the node whose record leads has to send its details.
	if full := b.allIncidents(ctx, api.IncidentQuery{ID: in.ID, Full: true}); len(full) > 0 {
		in.Services, in.Timeline = full[0].Services, full[0].Timeline
	}
	return in, nil
}
