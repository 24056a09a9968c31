package specs

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/preflight"
	"github.com/hanode/hanode/replication/loss"
)

// storedFiles is what the nodes already have of the volumes that a spec adds, by service.
type storedFiles map[string][]loss.Stored

// add takes the report of one node. Older versions report nothing.
func (s storedFiles) add(v *api.Validation) error {
	if v.Stored == nil {
		return nil
	}
	var reported map[string]loss.Stored
	err := json.Unmarshal(v.Stored, &reported)
	for service, r := range reported {
		s[service] = append(s[service], r)
	}
	return err
}

// addRemoteFiles adds what the nodes of the second sites have reported to stored. It returns the risks that need no --discard, because
// that site must not block this one, and its volume servers hold or save what the active node is missing (D23).
func (b *Handlers) addRemoteFiles(ctx context.Context, next *cluster.Spec, stored, remote storedFiles) (risks []loss.Answer) {
	st := b.Cluster.Snapshot().State()
	for i := range next.Services {
		is := &next.Services[i]
		was := st.Compiled().Service(is.Name)
		gains := len(preflight.NewVolumes(was, is)) > 0
		var found []string
		for _, g := range st.Guests {
			if is.RemoteOf(g.Name, g.Site) == nil || len(is.Volumes) == 0 || !gains && was.OtherSite() == g.Site {
				continue
			}
			at := slices.IndexFunc(remote[is.Name], func(s loss.Stored) bool { return s.Node == g.Name && s.Reachable })
			switch {
			case at < 0:
				found = append(found, fmt.Sprintf("%s at %s has not reported whether it already has files of %s", g.Name, g.Site, is.Name))
			case was == nil || len(was.Volumes) == 0 || was.OtherSite() == g.Site:
				stored[is.Name] = append(stored[is.Name], remote[is.Name][at])
			case !b.hasWritesOf(ctx, is.Name, &remote[is.Name][at]):
				found = append(found, fmt.Sprintf("%s at %s has data of %s that this site may not have, so that replica will be held, or save a divergent set", g.Name, g.Site, is.Name))
			}
		}
		if len(found) > 0 {
			risks = append(risks, loss.Answer{Service: is.Name, Verdict: loss.Unknown, Sentence: strings.Join(found, ", and ")})
		}
	}
	return risks
}

// hasWritesOf reports whether a current replica of a service contains a stored one.
func (b *Handlers) hasWritesOf(ctx context.Context, service string, s *loss.Stored) bool {
	if !s.HasData {
		return len(s.Filled) == 0
	}
	return slices.ContainsFunc(b.Replicas.Inventories(ctx, []string{service})[0].Replicas, func(r loss.Replica) bool {
		missing, known := loss.Missing(&s.Replica, &r)
		return known && missing == 0
	})
}

// guardFirstReplicas asks the loss rule whether the added volumes would start from the node that has their latest files.
func guardFirstReplicas(g *inventory.Guard, st *state.State, next *cluster.Spec, stored storedFiles) {
	for i := range next.Services {
		is := &next.Services[i]
		if len(preflight.NewVolumes(st.Compiled().Service(is.Name), is)) == 0 {
			continue
		}
		all := stored[is.Name]
		first, active := st.FirstReplica(is)
		assess := func(node string) loss.Answer {
			return loss.Start(is.Name, slices.Concat(all, unreported(st, is, all, node)), node)
		}
		answer := assess(first)
		if answer.Safe() && !slices.ContainsFunc(all, func(s loss.Stored) bool { return s.Node == first && s.HasData }) {
			continue // nothing was compared
		}
		if g.Answers = append(g.Answers, answer); answer.Safe() {
			continue
		}
		candidates := slices.Concat(is.Nodes, inventory.LastInSync(st, is.Name))
		if best := slices.IndexFunc(candidates, func(node string) bool { return assess(node).Safe() }); best >= 0 {
			remedy := preflight.StartOn(st, is.Name, candidates[best], active)
			if active && slices.ContainsFunc(all, func(s loss.Stored) bool { return s.Node == first && s.Distrusted != "" }) { // they may be the latest
				remedy += fmt.Sprintf(", and move the changed files away with hanode volume release %s/VOLUME --to DIR on %s", is.Name, first)
			}
			g.Remedies = append(g.Remedies, remedy)
		}
		g.Remedies = append(g.Remedies, fmt.Sprintf("to keep a node's files as a plain directory instead, run hanode volume release %s/VOLUME --to DIR there", is.Name))
	}
}

// unreported returns the replicas that no node has described, according to what the log remembers of a deleted service.
func unreported(st *state.State, is *cluster.ServiceSpec, all []loss.Stored, first string) (out []loss.Stored) {
	described := func(node string) bool {
		return slices.ContainsFunc(all, func(s loss.Stored) bool { return s.Node == node })
	}
	inSync := inventory.LastInSync(st, is.Name)
	if slices.Contains(inSync, first) || slices.ContainsFunc(inSync, described) && described(first) {
		return nil
	}
	for _, node := range inSync {
		out = append(out, loss.Stored{Replica: loss.Replica{Node: node, Why: "it was in sync when the service was removed, and " + first + " was not"}})
	}
	return out
}
