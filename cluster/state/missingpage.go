package state

import (
	"slices"

	"github.com/hanode/hanode/cluster/ticket"
)

const valueMissingPage = "missing_page"

// NoteMissingPage records that the previous active node lacked a page or name that its checks ask for. It follows NoteGrant.
func (d *Decision) NoteMissingPage() { d.Values[valueMissingPage] = "true" }

// NodesWithoutPage returns the nodes, other than the active one, that have lacked a page or name that the checks ask for
// since the service was last ready. The latest comes first. If there is one, a missing page causes no further failover.
//
// A node reports its result in its Release, or as a StepMissingPage if it keeps the service. One that failed before it had a result may have the page.
func (s *State) NodesWithoutPage(v *Service) (nodes []string) {
	add := func(node string) {
		if node != s.MemberName(v.Lock.Holder.Node) && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	for i := len(s.Decisions) - 1; i >= 0; i-- {
		d := &s.Decisions[i]
		if d.Service != v.Name || d.EpochTo <= d.EpochFrom {
			continue
		}
		if d.ReadyMs != 0 || ticket.TermOf(d.EpochTo) != ticket.TermOf(v.Lock.Epoch) { // it may have been ready at the other site
			break
		}
		if slices.ContainsFunc(d.Steps, func(step Step) bool { return step.Kind == StepMissingPage }) {
			add(d.To)
		}
		if d.Values[valueMissingPage] != "" {
			add(d.From)
		}
		if d.EpochFrom == 0 && d.Cause() != "" { // its first grant; earlier ones are of a removed service with the same name
			break
		}
	}
	return nodes
}
