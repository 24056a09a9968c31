package verify

import (
	"maps"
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

// hasRoom reports whether a failure may get an alarm. The limit never hides that a service is unprotected.
func hasRoom(open []api.VerifyFinding, f api.VerifyFinding) bool {
	return len(open) < maxOpen || EndsProtection(f) && !slices.ContainsFunc(open, func(o api.VerifyFinding) bool {
		return o.Service == f.Service && o.Member == f.Member && EndsProtection(o)
	})
}

// Passed holds the IDs of the checks that a node has passed with the current spec of a service.
type Passed map[string]bool

// Recheck runs the blocking checks and the verify blocks of some services on one node, and returns the failures that have an
// alarm afterward. It needs the same facts as BeforeMove. A skipped check clears nothing. It adds to the Passed of each service.
func Recheck(open []api.VerifyFinding, facts Facts, node string, services map[string]Passed) []api.VerifyFinding {
	open, checks := slices.Clone(open), checksOf(&facts)
	for _, facts.Service = range slices.Sorted(maps.Keys(services)) {
		passed := services[facts.Service]
		coldStandby := slices.ContainsFunc(eachDeployment.subjects(&facts), func(s *Subject) bool { return s.Node.Name == node && !s.Here.Active && !s.Service.Hot() })
		// Without the active node's facts, a built-in check cannot tell whether the service runs despite a fault.
		compared := slices.ContainsFunc(eachDeployment.subjects(&facts), func(s *Subject) bool { return s.Here.Active && s.Here.Why == "" })
		for _, c := range checks {
			if own := strings.HasPrefix(c.ID, userPrefix+facts.Service+"."); !own && (c.Kind != Blocking || IsUserCheck(c.ID)) {
				continue
			}
			found := api.VerifyFinding{Check: c.ID, Service: facts.Service, Member: node}
			result := c.evaluate(&facts)
			for _, f := range result.Findings {
				if f.Member == node {
					found = f
				}
			}
			at := slices.IndexFunc(open, func(f api.VerifyFinding) bool {
				return f.Check == c.ID && f.Service == facts.Service && f.Member == node
			})
			passed[c.ID] = passed[c.ID] || found.State == "" && result.Passed > 0
			if !IsUserCheck(c.ID) && (coldStandby && passed[c.ID] || at >= 0 && open[at].BlocksMove) {
				found.BlocksMove = true // the fault is new, so it proves nothing that the active node runs despite it
			}
			switch failed := found.State == api.VerifyFail; {
			case found.State == api.VerifySkipped, failed && !compared && !IsUserCheck(c.ID):
			case at >= 0 && failed:
				open[at] = found
			case at >= 0:
				open = slices.Delete(open, at, at+1)
			case failed && EndsProtection(found) && !inReadiness(c.ID) && hasRoom(open, found):
				open = append(open, found)
			}
		}
	}
	return open
}

// Finished reports whether a standby has a result for every check of a service that could end protection.
func Finished(sv *cluster.ServiceSpec, ignore []string, node string, d *Deployment) bool {
	return d.Why == "" && !slices.ContainsFunc(sv.Verifies, func(v cluster.VerifySpec) bool {
		return v.RunsOn(false) && v.Severity != "warn" && !d.User[v.Name].Known &&
			!ignored(ignore, &api.VerifyFinding{Check: userPrefix + sv.Name + "." + v.Name, Service: sv.Name, Member: node})
	})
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
