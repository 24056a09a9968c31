package verification

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/residue"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/failover/supervise/ocf"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/platform"
	"github.com/hanode/hanode/internal/daemon/preflight"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/verify"
	"github.com/hanode/hanode/internal/daemon/verify/collect"
)

func thisMachine(d *Deps) *collect.Machine {
	env := preflight.WithDiskTypes(preflight.Environment(d.Self, d.StateDir))
	env.DiskUUID = residue.UUID
	return &collect.Machine{Env: env, Group: cmp.Or(d.Group, api.DefaultGroup), NoCgroups: d.NoCgroups,
		Run: run, UnitCommand: preflight.UnitCommand, Statfs: unix.Statfs, Adjtimex: unix.Adjtimex,
		AgentDefaults: func(ctx context.Context, agent string) (map[string]string, error) {
			meta, err := ocf.Describe(ctx, agent, d.AgentGroup())
			if err != nil {
				return nil, err
			}
			defaults := map[string]string{}
			for _, p := range meta.Parameters {
				defaults[p.Name] = p.Default
			}
			return defaults, nil
		},
		Inspect: func(ctx context.Context, services []cluster.ServiceSpec, beforeMove bool) map[verify.Aspect][]spec.Problem {
			out := map[verify.Aspect][]spec.Problem{verify.Features: nil}
			add := func(a verify.Aspect, sv *cluster.ServiceSpec, gaps []platform.Gap) {
				found := out[a]
				for _, g := range gaps {
					found = append(found, spec.Problem{Service: sv.Name, Where: g.Where, What: g.Text(), Remedy: g.Do})
				}
				out[a] = found
			}
			for i := range services {
				if add(verify.Features, &services[i], platform.Obstacles(ctx, &services[i])); !beforeMove {
					add(verify.Limits, &services[i], platform.Limits(&services[i], d.NoCgroups))
				}
			}
			if !beforeMove {
				out[verify.Rivals] = preflight.StartedBySystemd(services, d.Self)
			}
			return out
		}}
}

func run(ctx context.Context, c collect.Command) (verify.Exit, error) {
	r, err := launch.Run(ctx, launch.Program{Argv: c.Argv, Dir: c.Dir, User: c.User, Group: c.Group, Groups: c.Groups,
		Env: append(launch.BaseEnv(c.User, c.Group), c.Env...)})
	return verify.Exit{Code: r.Code, Output: string(r.Output)}, err
}

// collect returns the facts of this node. It runs only commands from this node's own spec.
func (v *Verifier) collect(ctx context.Context, r api.VerifyFactsRequest) *verify.Node {
	if !r.BeforeMove {
		v.retry.Store(true)
	}
	return v.collectFor(ctx, r, false)
}

func (v *Verifier) collectFor(ctx context.Context, r api.VerifyFactsRequest, recheck bool) *verify.Node {
	request := collect.Request{Spec: v.spec(), BeforeMove: r.BeforeMove, Recheck: recheck}
	for _, name := range r.Services {
		sv := request.Spec.Service(name)
		if sv == nil || !slices.Contains(sv.Nodes, v.Self) {
			continue
		}
		one := collect.Service{Spec: sv, Unready: verify.Fact[string]{Why: "the service is still being set up on " + v.Self}}
		if running := v.Local.Service(name); running != nil {
			one.Active, one.Unready = running.IsActive(), verify.Known(running.WhyUnready())
			if replicas := running.Copies(); replicas != nil && one.Active {
				for i := range sv.Volumes {
					bytes, _ := replicas.Rate(i)
					one.WriteRates = append(one.WriteRates, bytes)
				}
			}
		} else if why := v.Local.Unmade(name); why != "" {
			one.Unready = verify.Known(why)
		}
		one.AllBlocks = recheck && (!one.Active || v.failuresHere(v.current().Open)[name] > 0)
		request.Services = append(request.Services, one)
	}
	limit := collectTime
	if r.BeforeMove && !recheck {
		limit = moveTime(request.Spec, r.Services)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var probes errgroup.Group
	probes.SetLimit(probesAtOnce)
	active := make([]error, len(request.Services))
	collected := make(chan *verify.Node, 1)
	go func() { collected <- v.machine.Collect(ctx, request) }()
	for i, sv := range request.Services {
		if agents := ocf.Unambiguous(sv.Spec.Name, sv.Spec.ExclusiveAgents()); len(agents) > 0 && !sv.Active && !r.BeforeMove && sv.Unready.Value == "" {
			probes.Go(func() error { // the readiness test knows only the last periodic probe
				active[i] = residue.FindActive(ctx, sv.Spec, agents, v.AgentGroup)
				return nil
			})
		}
	}
	_ = probes.Wait() // no function returns an error
	node := <-collected
	for i, err := range active {
		if d := node.Services[request.Services[i].Spec.Name]; errors.Is(err, residue.ErrForeign) {
			d.Unready = verify.Known(err.Error())
		} else if err != nil {
			d.Unready = verify.Fact[string]{Why: "the probes of its OCF resources did not finish: " + err.Error()}
		}
	}
	return node
}

const probesAtOnce = 4

// VerifyFacts answers another node of this site.
func (v *Verifier) VerifyFacts(ctx context.Context, r api.VerifyFactsRequest) (json.RawMessage, error) {
	return json.Marshal(v.collect(ctx, r))
}

// AnswerOtherSites gives a linked site the facts about the services that it shares with this one.
func (v *Verifier) AnswerOtherSites(s *site.Sites) { site.Answer(s, callFacts, v.factsForSite) }

func (v *Verifier) factsForSite(ctx context.Context, from site.Caller, r api.VerifyFactsRequest) (*verify.Node, error) {
	sp := v.spec()
	r.Services = slices.DeleteFunc(r.Services, func(name string) bool { return sp.Service(name).OtherSite() != from.Site })
	if len(r.Services) == 0 {
		return nil, &site.Refused{Why: "the sites do not share that service"}
	}
	return v.collect(ctx, r), nil
}
