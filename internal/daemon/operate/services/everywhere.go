package services

import (
	"fmt"
	"slices"
	"strings"
)

// excludedFrom names the nodes that a partition has excluded from a service, or returns "".
func (b *Handlers) excludedFrom(service string) string {
	c := b.Cluster.Snapshot()
	var names []string
	if s := c.State().ServiceByName(service); s != nil {
		for _, n := range s.Side.Excluded.List() {
			names = append(names, c.State().MemberName(n))
		}
	}
	return strings.Join(names, " and ")
}

func readmissionRisk(service, nodes string) string {
	return fmt.Sprintf("this would start %s on %s, without the writes that the other nodes have accepted since the exclusion", service, nodes)
}

// dependentsMove warns of the services that have to leave each node while a service that runs everywhere restarts there.
func (b *Handlers) dependentsMove(service string) []string {
	var warnings []string
	if spec := b.Cluster.Snapshot().State().Compiled(); spec != nil {
		for i := range spec.Services {
			if s := &spec.Services[i]; s.Run != "everywhere" && slices.Contains(s.Requires, service) {
				warnings = append(warnings, fmt.Sprintf("%s requires %s, and may move while its node restarts it", s.Name, service))
			}
		}
	}
	return warnings
}
