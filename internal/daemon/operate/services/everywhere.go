package services

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/member"
)

// excludedFrom names the nodes that a partition has excluded from a service, or returns "".
func (b *Orders) excludedFrom(service string) string {
	return member.Ask(b.Member, func(c *decide.Core) string {
		var names []string
		if s := c.State().ServiceByName(service); s != nil {
			for _, n := range s.Side.Excluded.List() {
				names = append(names, c.State().MemberName(n))
			}
		}
		return strings.Join(names, " and ")
	})
}

func readmissionRisk(service, nodes string) string {
	return fmt.Sprintf("this would start %s on %s, without the writes that the other nodes have accepted since the exclusion", service, nodes)
}

// dependentsMove warns of the services that have to leave each node while a service that runs everywhere restarts there.
func (b *Orders) dependentsMove(service string) []string {
	return member.Ask(b.Member, func(c *decide.Core) (warnings []string) {
		if spec := c.State().Compiled(); spec != nil {
			for i := range spec.Services {
				if s := &spec.Services[i]; s.Run != "everywhere" && slices.Contains(s.Requires, service) {
					warnings = append(warnings, fmt.Sprintf("%s requires %s, and may move while its node restarts it", s.Name, service))
				}
			}
		}
		return warnings
	})
}
