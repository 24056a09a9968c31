package verify

import (
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

// EndsProtection reports whether a failure on a standby means that the service may not start there.
func EndsProtection(f api.VerifyFinding) bool {
	return f.BlocksMove || f.Service != "" && IsUserCheck(f.Check)
}

// inReadiness reports whether the readiness test finds the same faults as a blocking check, and has its own alarm for them.
func inReadiness(id string) bool {
	return slices.Contains([]string{"program.installed", "program.accounts", "program.directories", "program.units", "program.kernel-features", "volume.writable"}, id)
}

// Recheck runs the blocking checks and the verify blocks of some services on one node, and returns the failures that have an
// alarm afterward. It needs the same facts as BeforeMove. A skipped check clears nothing.
func Recheck(open []api.VerifyFinding, facts Facts, node string, services []string) []api.VerifyFinding {
	open, checks := slices.Clone(open), checksOf(&facts)
	for _, facts.Service = range services {
		// Without the active node's facts, a built-in check cannot tell whether the service runs despite a fault.
		compared := slices.ContainsFunc(eachDeployment.subjects(&facts), func(s *Subject) bool { return s.Here.Active && s.Here.Why == "" })
		for _, c := range checks {
			if own := strings.HasPrefix(c.ID, userPrefix+facts.Service+"."); !own && (c.Kind != Blocking || IsUserCheck(c.ID)) {
				continue
			}
			found := api.VerifyFinding{Check: c.ID, Service: facts.Service, Member: node}
			for _, f := range c.evaluate(&facts).Findings {
				if f.Member == node {
					found = f
				}
			}
			at := slices.IndexFunc(open, func(f api.VerifyFinding) bool {
				return f.Check == c.ID && f.Service == facts.Service && f.Member == node
			})
			switch failed := found.State == api.VerifyFail; {
			case found.State == api.VerifySkipped, failed && !compared && !IsUserCheck(c.ID):
			case at >= 0 && failed:
				open[at] = found
			case at >= 0:
				open = slices.Delete(open, at, at+1)
			case failed && EndsProtection(found) && !inReadiness(c.ID) && len(open) < maxOpen:
				open = append(open, found)
			}
		}
	}
	return open
}

// StillInSpec omits the failures of services, nodes and verify blocks that a spec no longer has, and those that it ignores.
func StillInSpec(open []api.VerifyFinding, sp *cluster.Spec) []api.VerifyFinding {
	blocks := userChecks(sp)
	return slices.DeleteFunc(slices.Clone(open), func(f api.VerifyFinding) bool {
		sv := sp.Service(f.Service)
		return ignored(sp.VerifyIgnore, &f) || f.Service != "" && sv == nil ||
			sv != nil && EndsProtection(f) && sv.OtherSite() == "" && !slices.Contains(sv.Nodes, f.Member) ||
			IsUserCheck(f.Check) && !slices.ContainsFunc(blocks, func(c Check) bool { return c.ID == f.Check })
	})
}
