// Package verification runs `hanode verify`: it gathers the facts of all nodes of both sites at the same
// time, and has internal/daemon/verify evaluate them. It also verifies the target of a planned move, and
// runs the scheduled verifications.
package verification

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/internal/daemon/verify"
	"github.com/hanode/hanode/internal/daemon/verify/collect"
)

const (
	collectTime = 7 * time.Second // for a node to collect its facts
	answerTime  = 2 * time.Second // in addition, for the network
	callFacts   = "verify-facts"
)

// Verifier handles the operations of verify.
type Verifier struct {
	Deps
	machine *collect.Machine
	turn    chan struct{}       // held during a verification, so that the collectors' load is bounded
	checked map[string]*checked // by service; only for Recheck
	inputs  sync.Map            // by service: the *verify.Deployment of its last recheck, until one of its files changes
	retry   atomic.Bool         // a full verification has run, so unfinished rechecks are repeated without their backoff
	store
}

// New returns the verifier of a node.
func New(d Deps) *Verifier {
	v := &Verifier{Deps: d, machine: thisMachine(&d), turn: make(chan struct{}, 1)}
	v.store.open(d.StateDir)
	return v
}

// Verify runs all checks.
func (v *Verifier) Verify(ctx context.Context, r api.VerifyRequest) (*api.VerifyReport, error) {
	return v.verify(ctx, r.Service, false)
}

func (v *Verifier) verify(ctx context.Context, service string, scheduled bool) (*api.VerifyReport, error) {
	select {
	case v.turn <- struct{}{}:
		defer func() { <-v.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	began := time.Now()
	facts, err := v.gather(ctx, service)
	if err = cmp.Or(err, ctx.Err()); err != nil { // an interrupted run would be recorded as all skipped
		return nil, err
	}
	out := verify.Evaluate(facts)
	out.Scheduled, out.TookMs = scheduled, api.Ms(time.Since(began))
	v.record(ctx, out, facts.Spec.VerifyIgnore)
	return out, nil
}

func (v *Verifier) spec() *cluster.Spec {
	if sp := v.Cluster.Snapshot().State().Compiled(); sp != nil {
		return sp
	}
	return new(cluster.Spec)
}

// source is a node that has facts.
type source struct {
	name     string
	site     string // "": this one
	services []string
}

// sources lists the nodes of some services at both sites. With all, it also lists the nodes of this site that have none of them.
func (v *Verifier) sources(services []cluster.ServiceSpec, all bool) []source {
	var out []source
	c := v.Cluster.Snapshot()
	add := func(s source, always bool, hosts func(*cluster.ServiceSpec) bool) {
		for i := range services {
			if hosts(&services[i]) {
				s.services = append(s.services, services[i].Name)
			}
		}
		if always || len(s.services) > 0 {
			out = append(out, s)
		}
	}
	for _, m := range c.State().Members {
		if !m.Removed && m.Role == cluster.RoleNode {
			add(source{name: m.Name}, all, func(sv *cluster.ServiceSpec) bool { return slices.Contains(sv.Nodes, m.Name) })
		}
	}
	for _, g := range c.State().Guests {
		add(source{name: g.Name, site: g.Site}, false, func(sv *cluster.ServiceSpec) bool { return sv.RemoteOf(g.Name, g.Site) != nil })
	}
	return out
}

func (v *Verifier) gather(ctx context.Context, service string) (*verify.Facts, error) {
	f := &verify.Facts{Service: service, Spec: v.spec()}
	services := f.Spec.Services
	if sv := f.Spec.Service(service); sv != nil {
		services = []cluster.ServiceSpec{*sv}
	} else if service != "" {
		return nil, api.NoService(service)
	}
	ctx, cancel := context.WithTimeout(ctx, collectTime+answerTime)
	defer cancel()
	var all sync.WaitGroup
	var err error
	sources := v.sources(services, service == "")
	all.Go(func() { f.Nodes = v.askAll(ctx, sources, false) })
	all.Go(func() { f.Status, err = v.clusterStatus(ctx) })
	all.Go(func() { f.Certs = verify.Of(api.OpCertStatus.Get(ctx, v.API, api.None{})) })
	all.Go(func() { f.Operators = verify.Of(api.OpOperators.Get(ctx, v.API, api.None{})) })
	all.Go(func() { f.Upgrade = verify.Of(api.OpUpgradeStatus.Get(ctx, v.API, api.None{})) })
	all.Go(func() { f.Decisions = verify.Of(v.Reporter.Decisions(ctx, 0)) })
	if slices.ContainsFunc(services, func(sv cluster.ServiceSpec) bool { return sv.OtherSite() != "" }) {
		all.Go(func() { f.Sites = verify.Of(api.OpSiteStatus.Get(ctx, v.API, api.SiteQuery{})) })
	}
	if slices.ContainsFunc(services, func(sv cluster.ServiceSpec) bool { return sv.SiteFailover == "automatic" }) {
		all.Go(func() { f.Arbiter = verify.Of(api.OpArbiterStatus.Get(ctx, v.API, api.None{})) })
	}
	v.readState(f)
	all.Wait()
	f.Now = time.Now()
	return f, err
}

// clusterStatus returns the status with the facts about each service that do not depend on which node runs the verification.
func (v *Verifier) clusterStatus(ctx context.Context) (*api.Status, error) {
	st, err := v.API.Status(ctx, api.StatusQuery{})
	if err != nil {
		return nil, err
	}
	var actives []string
	for _, s := range st.Services {
		if s.Active != "" && s.Active != st.Node && !slices.Contains(actives, s.Active) {
			actives = append(actives, s.Active)
		}
	}
	completeStatus(st, peers.AskNodesBy(ctx, v.Peers.WarmPeer, status.AskCopies, actives, status.Knows))
	return st, nil
}

// completeStatus adds what a node's status omits. It lists only the node's own processes and health checks.
// others holds the status of the other active nodes.
func completeStatus(st *api.Status, others map[string]*api.Status) {
	for i := range st.Services {
		s := &st.Services[i]
		if other := others[s.Active]; other != nil {
			if active := other.Service(s.Name); active != nil {
				s.Processes, s.Checks = append(s.Processes, active.Processes...), append(s.Checks, active.Checks...)
			}
		}
	}
}

// readState adds what the replicated state and the members' gossip say.
func (v *Verifier) readState(f *verify.Facts) {
	health := v.Member.Health()
	f.Health = map[string]verify.Fact[verify.Health]{}
	c := v.Cluster.Snapshot()
	st := c.State()
	for _, m := range st.Members {
		if m.Removed {
			continue
		}
		at := slices.IndexFunc(health, func(h membership.Health) bool { return h.Member == m.No && h.Known })
		switch {
		case m.No != c.Self() && !c.Alive(m.No):
			f.Health[m.Name] = verify.Fact[verify.Health]{Why: m.Name + " is unreachable"}
		case at < 0:
			f.Health[m.Name] = verify.Fact[verify.Health]{Why: m.Name + " has not reported its health yet"}
		default:
			h := health[at]
			one := verify.Health{Fsync: h.FsyncP99, Lateness: h.Lateness, ClockOffset: h.ClockOffset, FreeBytes: h.FreeDisk, FreePercent: h.FreeRatio, Realtime: h.Realtime, EBPF: h.EBPF, OldCode: h.OldCode,
				Unfit: membership.Unfit(st.Timing(), h.Fitness(m.Name, m.Role))}
			if h.Degraded {
				one.Unhealthy = h.Note
			}
			f.Health[m.Name] = verify.Known(one)
		}
	}
	f.Fencing = fencing(st)
	for _, t := range st.Tokens {
		if !t.Used {
			f.Tokens = append(f.Tokens, time.UnixMilli(t.Until))
		}
	}
}

// fencing reads the results of the periodic tests of the fence devices.
func fencing(st *state.State) map[string][]verify.Fencer {
	out := map[string][]verify.Fencer{}
	for _, m := range st.Members {
		if m.Removed || st.Compiled() == nil {
			continue
		}
		for _, by := range st.Compiled().Fencers(m.Name) {
			readiness, detail := st.FenceReadiness(m.Name, by)
			out[m.Name] = append(out[m.Name], verify.Fencer{Node: by, Tested: readiness != state.FenceUntested, Broken: readiness == state.FenceBroken, Detail: detail})
		}
	}
	return out
}

// askAll returns a Node for each source, with an entry for each of its services, whether it has answered or not.
func (v *Verifier) askAll(ctx context.Context, sources []source, beforeMove bool) []*verify.Node {
	nodes := make([]*verify.Node, len(sources))
	var all sync.WaitGroup
	for i, s := range sources {
		all.Go(func() {
			n, err := v.ask(ctx, s, api.VerifyFactsRequest{Services: s.services, BeforeMove: beforeMove})
			if err != nil {
				n = &verify.Node{Why: err.Error()}
			}
			reported := n.Services
			n.Name, n.Remote, n.Services = s.name, s.site != "", map[string]*verify.Deployment{}
			for _, name := range s.services {
				if n.Services[name] = reported[name]; reported[name] == nil {
					n.Services[name] = &verify.Deployment{Why: s.name + " does not have the service in its spec yet"}
				}
			}
			nodes[i] = n
		})
	}
	all.Wait()
	return nodes
}

func (v *Verifier) ask(ctx context.Context, s source, r api.VerifyFactsRequest) (*verify.Node, error) {
	n := new(verify.Node)
	var err error
	switch {
	case s.site == "" && s.name == v.Self:
		return v.collect(ctx, r), nil
	case s.site == "" && !v.Peers.IsHeard(s.name), s.site != "" && time.Since(v.Sites.Visit(s.site).Heard) > peers.SilentAfter:
		return nil, fmt.Errorf("%s is unreachable", s.name)
	case s.site != "":
		err = v.Sites.Call(ctx, s.site, s.name, callFacts, r, n)
	default:
		err = v.askMember(ctx, s.name, r, n)
	}
	switch {
	case err == nil:
		return n, nil
	case ctx.Err() != nil:
		return nil, fmt.Errorf("%s did not answer in time", s.name)
	case api.AsError(err).Code == api.CodeNotFound:
		return nil, fmt.Errorf("%s runs a version of hanode that has no verify", s.name)
	}
	return nil, fmt.Errorf("%s did not report its facts: %w", s.name, err)
}

func (v *Verifier) askMember(ctx context.Context, name string, r api.VerifyFactsRequest, into *verify.Node) error {
	c, err := v.Peers.Peer(name)
	if err != nil {
		return err
	}
	defer c.Close()
	raw, err := api.OpVerifyFacts.Get(ctx, c, r)
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, into)
}
