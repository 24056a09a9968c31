package report

import (
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/api"
)

// withoutQuorum adds what this node can say about a missing quorum without the cluster's state. After a restart that state is empty
// until a leader confirms the log.
func (b *Reporter) withoutQuorum(cl *api.Cluster) {
	if cl.Quorum {
		return
	}
	cl.MissingAddresses = b.Member.Unreachable()
	if cl.Votes.Total > 0 {
		return
	}
	if self := b.Member.Dir().Identity; cl.Name == "" {
		cl.Name = self.Cluster
	}
	up, listed := map[string]bool{}, map[string]bool{}
	links := b.Member.Mesh().Links()
	for _, l := range links {
		up[l.Name] = up[l.Name] || l.Up
	}
	var unreachable []string
	for _, l := range links {
		if !up[l.Name] && !listed[l.Name] {
			unreachable, listed[l.Name] = append(unreachable, l.Name+" at "+l.Via.String()), true
		}
	}
	if cl.Awaiting = "a leader"; len(unreachable) > 0 {
		slices.Sort(unreachable)
		cl.Awaiting = strings.Join(unreachable, " or ")
	}
	cl.Awaiting += ": the members and services are listed once a majority has started"
}
