package preflight

import (
	"context"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/platform"
)

// platformGaps compares the services of next with what this machine can do. An obstacle that the spec
// in force already has is only a warning, so that it does not block other changes.
func platformGaps(ctx context.Context, next, now *cluster.Spec, self, noCgroups string) (problems, warnings []api.Obstacle) {
	for i := range next.Services {
		sv := &next.Services[i]
		if !slices.Contains(sv.Nodes, self) {
			continue
		}
		describe := func(g platform.Gap) api.Obstacle {
			return api.Obstacle{Service: sv.Name, Where: g.Where, What: g.Text(), Remedy: g.Do}
		}
		for _, g := range platform.Obstacles(ctx, sv) {
			switch {
			case g.Name == platform.Systemd: // spec.Validate reports it for each unit
			case hadObstacle(ctx, now, sv.Name, self, g.Name):
				warnings = append(warnings, describe(g))
			default:
				problems = append(problems, describe(g))
			}
		}
		for _, g := range platform.Limits(sv, noCgroups) {
			warnings = append(warnings, describe(g))
		}
	}
	return problems, warnings
}

func hadObstacle(ctx context.Context, now *cluster.Spec, service, self, feature string) bool {
	if now == nil {
		return false
	}
	was := now.Service(service)
	return was != nil && slices.Contains(was.Nodes, self) &&
		slices.ContainsFunc(platform.Obstacles(ctx, was), func(g platform.Gap) bool { return g.Name == feature })
}
