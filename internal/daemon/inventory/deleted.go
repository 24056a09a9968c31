package inventory

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster/state"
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

// Forgotten reports whether a service was deleted so long ago that the log no longer says which members were in sync.
func Forgotten(st *state.State, service string) bool {
	return st.ServiceByName(service) == nil && !slices.ContainsFunc(st.Gone, func(s state.Service) bool { return s.Name == service })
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
