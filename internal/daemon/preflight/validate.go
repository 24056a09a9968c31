package preflight

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	systemd "github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/netid/vip"
)

// Validate reports what would prevent this node from running the named services of a spec.
func (b *Checker) Validate(ctx context.Context, r api.ValidateRequest) (*api.Validation, error) {
	next, err := cluster.DecodeSpec(r.Compiled)
	if err != nil {
		return nil, api.Errorf(api.CodeUsage, "cannot read the spec to validate: %v", err)
	}
	crowded := append(crowd(next, b.Self), b.TooManyForOlder(next)...) // who asks may be the older one
	all := slices.Clone(next.Services)
	next.Services = slices.DeleteFunc(next.Services, func(s cluster.ServiceSpec) bool { return !slices.Contains(r.Services, s.Name) })
	c := b.Cluster.Snapshot()
	if err := c.Err(); err != nil {
		return nil, err
	}
	now, macs, level := c.State().Compiled(), macsAfter(c.State(), next), c.State().FeatureLevel
	env := b.environment()
	agents := make(chan agentReport, 1) // agents and address probes both take time, and ValidateTime covers both
	go func() { agents <- validateAgents(ctx, next, now, env.Name, b.whyUntracked, b.agentGroup()) }()
	active := make(chan []api.Obstacle, 1)
	go func() {
		active <- b.probeNewAgents(ctx, next, now, func(service string) bool {
			s := c.State().ServiceByName(service)
			return s != nil && !s.Stopped && c.State().MemberName(s.Lock.Holder.Node) == b.Self
		})
	}()
	out := &api.Validation{Node: env.Name}
	out.Stored, err = b.stored(ctx, now, b.local(next)) // first, because it waits for removed volumes to be unmounted
	found := append(spec.Validate(next, env), sharedUnits(all, now, env.Name, func(name string) string { return systemd.PrimaryName(ctx, name) })...)
	unfenced, doubtful := thisMachine.unfenced(next.Services, now, Host{Node: env.Name, Services: all, Level: level, Untracked: b.whyUntracked})
	for _, p := range slices.Concat(crowded, found, unfenced, b.unfit(b.local(next), env.Name), freshAddresses(next, now, macs, env.Name, found), freshNames(ctx, next, now, env.Name)) {
		out.Problems = append(out.Problems, api.Obstacle{Service: p.Service, Where: p.Where, What: p.What, Remedy: p.Remedy, InUse: p.InUse})
	}
	f := spec.Gather(next, env)
	out.Users, out.Files, out.Warnings = f.Users, f.Files, thisMachine.besideSystemd(next, env.Name)
	problems, warnings := platformGaps(ctx, next, now, env.Name, b.NoCgroups)
	out.Problems, out.Warnings = append(out.Problems, problems...), append(out.Warnings, warnings...)
	b.checkArchives(out, now, next)
	out.Warnings = append(out.Warnings, disksOutsideRewind(next, now, env.Name)...)
	out.Warnings = append(out.Warnings, undetectedHangs(next, now, env.Name)...)
	out.Warnings = append(out.Warnings, answeredChecks(ctx, next, now, env.Name)...)
	report := <-agents
	out.Problems, out.Warnings = slices.Concat(out.Problems, report.problems, <-active), append(out.Warnings, report.warnings...)
	for _, p := range doubtful {
		out.Warnings = append(out.Warnings, api.Obstacle{Service: p.Service, Where: p.Where, What: p.What, Remedy: p.Remedy})
	}
	return out, err
}

func (b *Checker) environment() spec.NodeEnv {
	env := WithDiskTypes(Environment(b.Self, b.StateDir))
	env.Mountable = b.mountable
	return env
}

// crowd says whether more addresses may come to a node than its kernel watches: all those of the spec, whatever has changed.
func crowd(s *cluster.Spec, node string) []spec.Problem {
	var addrs []netip.Addr
	for i := range s.Services {
		if slices.Contains(s.Services[i].Nodes, node) {
			for _, v := range s.Services[i].VIPs {
				addrs = append(addrs, v.Prefix.Addr())
			}
		}
	}
	if err := vip.Room(addrs); err != nil {
		return []spec.Problem{{Node: node, Where: "vip", What: err.Error(), Remedy: "assign fewer services to " + node + ", or give them fewer virtual IPs"}}
	}
	return nil
}

// olderServices is how many services a node carries whose version does not yet join reports.
const olderServices = 64

// TooManyForOlder finds nodes of an older version that the spec gives more services than that version carries. What they were given before is not refused when something else
// changes.
func (b *Checker) TooManyForOlder(next *cluster.Spec) []spec.Problem {
	var out []spec.Problem
	c := b.Cluster.Snapshot()
	st := c.State()
	for i := range st.Members {
		m := &st.Members[i]
		if m.Removed || m.Role != cluster.RoleNode || !c.Older(m.No) {
			continue
		}
		if many := carried(next, m.Name); many > olderServices && many > carried(st.Compiled(), m.Name) {
			out = append(out, spec.Problem{Node: m.Name, Where: "nodes", What: fmt.Sprintf("%s would have %d services, but its version %s supports at most %d", m.Name, many, m.Version, olderServices),
				Remedy: "upgrade " + m.Name + " first"})
		}
	}
	return out
}

func carried(s *cluster.Spec, node string) (n int) {
	if s == nil {
		return 0
	}
	for i := range s.Services {
		if slices.Contains(s.Services[i].Nodes, node) {
			n++
		}
	}
	return n
}

// ValidateTime bounds one node's answer: it asks the network for every new address, which takes 0.6 s.
const ValidateTime = 8 * time.Second
