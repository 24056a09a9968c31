package specs

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/decide"
	systemd "github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/netid/vip"
)

// validateTime bounds one node's answer: it asks the network for every new address, which takes 0.6 s.
const validateTime = 8 * time.Second

// validateEverywhere asks each node that is to carry a changed service whether it can, one after the other: two nodes that ask the network for
// one address at the same time might take each other for its owner. Warnings stand in nobody's way.
func (b *Orders) validateEverywhere(ctx context.Context, next *cluster.Spec, compiled []byte, services []string, p api.Progress) (out, warnings []spec.Problem) {
	if out = b.tooNewForCluster(next); out != nil {
		return out, nil
	}
	if out = member.Ask(b.Member, func(c *decide.Core) []spec.Problem { return sharedMACs(c.State(), next) }); out != nil {
		return out, nil
	}
	var facts []spec.Facts
	for _, name := range nodesOf(next, services) {
		if b.isAwaited(name) {
			continue
		}
		if p != nil {
			p(api.Step{Text: "validating the changes on " + name, State: "running"})
		}
		v, err := b.validateOn(ctx, name, api.ValidateRequest{Compiled: compiled, Services: services})
		if err != nil {
			out = append(out, spec.Problem{Node: name, Where: "node", What: fmt.Sprintf("cannot validate the spec on %s: %v", name, err),
				Remedy: "bring " + name + " back online and apply again, or remove it from nodes = [...]"})
			continue
		}
		for _, o := range v.Problems {
			out = append(out, spec.Problem{Node: v.Node, Service: o.Service, Where: o.Where, What: o.What, Remedy: o.Remedy, InUse: o.AddressInUse()})
		}
		for _, o := range v.Warnings {
			warnings = append(warnings, spec.Problem{Node: v.Node, Service: o.Service, Where: o.Where, What: o.What, Remedy: o.Remedy})
		}
		facts = append(facts, spec.Facts{Node: v.Node, Users: v.Users, Files: v.Files})
	}
	for _, o := range b.tooManyForOlder(next) {
		if !slices.ContainsFunc(out, func(have spec.Problem) bool { return have.What == o.What }) { // the nodes that were asked have said it, too
			out = append(out, o)
		}
	}
	return append(out, spec.Compare(next, facts)...), warnings
}

// unkept says which members cannot keep a profile that the spec names anew. A profile that is in force already is not refused when something else
// changes: that it is not kept is an alarm. Missing measurements cause only a warning, because collecting them takes up to an hour.
func unkept(next, now *cluster.Spec, members []member.Fitness) (out, warnings []spec.Problem) {
	if next.Profile == "auto" || now != nil && now.Profile == next.Profile && now.Lease == next.Lease {
		return nil, nil
	}
	t, err := cluster.Profile(next.Profile)
	if err == nil && next.Lease > 0 {
		t, err = t.WithLease(next.Lease)
	}
	if err != nil {
		return []spec.Problem{{Where: "profile", What: err.Error(), Remedy: "choose another profile"}}, nil
	}
	for _, f := range members {
		if why := member.Unfit(t, f); why != "" {
			out = append(out, spec.Problem{Node: f.Name, Where: "profile", What: why, Remedy: member.ProfileRemedy(members)})
		}
	}
	if doubts := member.Doubts(t, members); len(out) == 0 && len(doubts) > 0 {
		warnings = []spec.Problem{{Where: "profile",
			What:   fmt.Sprintf("this cluster may be too slow for a lease of %v (profile %s), which would cause needless failovers: %s", t.TTL, t.Profile, strings.Join(doubts, "; ")),
			Remedy: `use profile = "auto", which measures before it selects a profile, or watch for the alarm profile-not-kept`}}
	}
	return out, warnings
}

func nodesOf(s *cluster.Spec, services []string) []string {
	var out []string
	for i := range s.Services {
		for _, n := range s.Services[i].Nodes {
			if slices.Contains(services, s.Services[i].Name) && !slices.Contains(out, n) {
				out = append(out, n)
			}
		}
	}
	return out
}

func (b *Orders) validateOn(ctx context.Context, name string, r api.ValidateRequest) (*api.Validation, error) {
	ctx, cancel := context.WithTimeout(ctx, validateTime)
	defer cancel()
	if name == b.Self {
		return b.Validate(ctx, r)
	}
	c, err := b.Peer(name)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return api.OpValidate.Get(ctx, c, r)
}

// Validate says what stands in the way of running the named services of a spec on this node.
func (b *Orders) Validate(ctx context.Context, r api.ValidateRequest) (*api.Validation, error) {
	next, err := cluster.DecodeSpec(r.Compiled)
	if err != nil {
		return nil, api.Errorf(api.CodeUsage, "cannot read the spec to validate: %v", err)
	}
	crowded := append(crowd(next, b.Self), b.tooManyForOlder(next)...) // who asks may be the older one
	all := slices.Clone(next.Services)
	next.Services = slices.DeleteFunc(next.Services, func(s cluster.ServiceSpec) bool { return !slices.Contains(r.Services, s.Name) })
	var now *cluster.Spec
	var macs map[netip.Prefix]cluster.MAC
	var level uint64
	if err := b.Member.On(func(c *decide.Core) {
		now, macs, level = c.State().Compiled(), macsAfter(c.State(), next), c.State().FeatureLevel
	}); err != nil {
		return nil, err
	}
	env := b.environment()
	agents := make(chan agentReport, 1) // agents and address probes both take time, and validateTime covers both
	go func() { agents <- validateAgents(ctx, next, now, env.Name, b.whyUntracked, b.AgentGroup()) }()
	out := &api.Validation{Node: env.Name}
	found := append(spec.Validate(next, env), sharedUnits(all, now, env.Name, func(name string) string { return systemd.PrimaryName(ctx, name) })...)
	unfenced, doubtful := thisMachine.unfenced(next.Services, now, Host{Node: env.Name, Services: all, Level: level, Untracked: b.whyUntracked})
	for _, p := range slices.Concat(crowded, found, unfenced, b.unfit(next, env.Name), freshAddresses(next, now, macs, env.Name, found), freshNames(ctx, next, now, env.Name)) {
		out.Problems = append(out.Problems, api.Obstacle{Service: p.Service, Where: p.Where, What: p.What, Remedy: p.Remedy, InUse: p.InUse})
	}
	f := spec.Gather(next, env)
	out.Users, out.Files, out.Warnings = f.Users, f.Files, thisMachine.besideSystemd(next, env.Name)
	problems, warnings := platformGaps(ctx, next, now, env.Name, b.Cfg.NoCgroups)
	out.Problems, out.Warnings = append(out.Problems, problems...), append(out.Warnings, warnings...)
	b.checkArchives(out, now, next)
	out.Warnings = append(out.Warnings, disksOutsideRewind(next, now, env.Name)...)
	out.Warnings = append(out.Warnings, undetectedHangs(next, now, env.Name)...)
	report := <-agents
	out.Problems, out.Warnings = append(out.Problems, report.problems...), append(out.Warnings, report.warnings...)
	for _, p := range doubtful {
		out.Warnings = append(out.Warnings, api.Obstacle{Service: p.Service, Where: p.Where, What: p.What, Remedy: p.Remedy})
	}
	return out, nil
}

func (b *Orders) environment() spec.NodeEnv {
	env := WithDiskTypes(Environment(b.Dir))
	env.Mountable = b.mountable
	return env
}

// freshAddresses asks the machine and the network about the addresses that the spec in force does not have, and that have not been found wrong already.
func freshAddresses(next, now *cluster.Spec, macs map[netip.Prefix]cluster.MAC, self string, found []spec.Problem) []spec.Problem {
	var fresh []vip.Address
	var of []spec.Problem // where each of them stands
	had := owners(now)
	for i := range next.Services {
		s := &next.Services[i]
		if !slices.Contains(s.Nodes, self) {
			continue
		}
		for _, v := range s.VIPs {
			at := spec.Problem{Node: self, Service: s.Name, Where: "vip " + strconv.Quote(v.Prefix.String()), Remedy: "change the address or the interface"}
			told := slices.ContainsFunc(found, func(p spec.Problem) bool { return p.Service == at.Service && p.Where == at.Where })
			if !told && had[v.Prefix.Addr()] == "" {
				of = append(of, at)
				fresh = append(fresh, vip.Address{Service: cluster.ServiceNo(i + 1), Prefix: v.Prefix, Interface: v.Interface, MAC: macs[v.Prefix]})
			}
		}
	}
	if len(fresh) == 0 {
		return nil
	}
	var out []spec.Problem
	for _, err := range vip.Check(fresh) {
		if err == nil {
			continue
		}
		p := spec.Problem{Node: self, Where: "vip", Remedy: "change the address or the interface"}
		var about *vip.AddressError
		for i, a := range fresh {
			if errors.As(err, &about) && about.Addr == a.Prefix.Addr() {
				p = of[i]
				p.InUse = about.InUse
			}
		}
		p.What = err.Error()
		out = append(out, p)
	}
	return out
}

// movedAddress is an address that a spec gives to another service than the one before.
type movedAddress struct {
	addr     netip.Addr
	from, to string
}

// owners are the services of a spec by their addresses.
func owners(s *cluster.Spec) map[netip.Addr]string {
	out := map[netip.Addr]string{}
	if s == nil {
		return out
	}
	for i := range s.Services {
		for _, v := range s.Services[i].VIPs {
			out[v.Prefix.Addr()] = s.Services[i].Name
		}
	}
	return out
}

// movedAddresses are those of services that both specs have.
func movedAddresses(now, next *cluster.Spec) (out []movedAddress) {
	owner := owners(now)
	for i := range next.Services {
		to := next.Services[i].Name
		for _, v := range next.Services[i].VIPs {
			if from := owner[v.Prefix.Addr()]; from != "" && from != to && next.Service(from) != nil {
				out = append(out, movedAddress{v.Prefix.Addr(), from, to})
			}
		}
	}
	return out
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

// tooManyForOlder finds nodes of an older version that the spec gives more services than that version carries. What they were given before is not refused when something else
// changes.
func (b *Orders) tooManyForOlder(next *cluster.Spec) []spec.Problem {
	var out []spec.Problem
	_ = b.Member.On(func(c *decide.Core) {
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
	})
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

// mixed refuses a service whose addresses are announced at different moments: it has one moment.
func mixed(s *cluster.Spec) []spec.Problem {
	var out []spec.Problem
	for i := range s.Services {
		v := s.Services[i].VIPs
		for k := range v {
			if v[k].Announce != v[0].Announce {
				out = append(out, spec.Problem{Service: s.Services[i].Name, Where: "vip " + v[k].Prefix.String(), What: fmt.Sprintf("announce is %q here, but %q for the first virtual IP of the service", v[k].Announce, v[0].Announce),
					Remedy: "use the same announce value for all virtual IPs of a service"})
				break
			}
		}
	}
	return out
}
