package inventory

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/replication/loss"
)

// LastInSync names the members that had every acknowledged write of a service when it was deleted.
func LastInSync(st *state.State, service string) (nodes []string) {
	for i := range st.Gone {
		if l := &st.Gone[i].Lock; st.Gone[i].Name == service && l.Data && st.Gone[i].Files > 0 {
			for _, n := range l.InSync.List() {
				if m := st.Member(n); m != nil && !m.Removed && (!l.Sticky || n == l.Holder.Node) {
					nodes = append(nodes, m.Name)
				}
			}
		}
	}
	return nodes
}

// CurrentReplicas names the members that are known to have every acknowledged write of a volume that the spec no longer has. The log knows that only
// if the volume was deleted with its service, at the site that owned it. at is the record of the node self.
func CurrentReplicas(st *state.State, self, service string, at disks.Place) []string {
	ownedElsewhere := slices.ContainsFunc(st.Gone, func(s state.Service) bool { return s.Name == service && s.Lock.Ticket.Elsewhere() })
	switch {
	case at.Latest || at.Adopted:
		return []string{self}
	case at.Removed || ownedElsewhere:
		return nil
	}
	return LastInSync(st, service)
}

// AssessUnreleased adds a node's unreleased volumes of a deleted service to the guard, if no other member is known to have all its writes.
func (g *Guard) AssessUnreleased(st *state.State, node, service string, volumes []string) {
	if len(volumes) == 0 || !slices.Equal(LastInSync(st, service), []string{node}) {
		return
	}
	g.Answers = append(g.Answers, loss.Answer{Service: service,
		Sentence: fmt.Sprintf("unknown: no other member is known to have all writes of the removed service %s, and its files on %s have not been released", service, node)})
	for _, volume := range volumes {
		g.Remedies = append(g.Remedies, "run hanode volume release "+service+"/"+volume)
	}
}
