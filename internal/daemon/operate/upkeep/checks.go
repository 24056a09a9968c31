package upkeep

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/status"
)

// askTime bounds one node's answer to a question that is asked of all.
const askTime = 3 * time.Second

// Checks asks every node that is heard what its checks say.
func (b *Handlers) Checks(ctx context.Context) ([]api.CheckLine, error) {
	pauses := map[string][]state.CheckPause{}
	c := b.Cluster.Snapshot()
	if err := c.Err(); err != nil {
		return nil, api.Errorf(api.CodeFailed, "%v", err)
	}
	spec := c.State().Compiled()
	for _, s := range c.State().Services {
		pauses[s.Name] = slices.Clone(s.Paused)
	}
	states := map[string][]api.Check{}
	add := func(st *api.Status) {
		for _, s := range st.Services {
			for _, c := range s.Checks {
				c.From = st.Node
				states[s.Name+"/"+c.Name] = append(states[s.Name+"/"+c.Name], c)
			}
		}
	}
	own, err := b.Reporter.Status(ctx, api.StatusQuery{Local: true})
	if err != nil {
		return nil, err
	}
	add(own)
	names := b.Peers.OtherNames()
	others := peers.AskNodesBy(ctx, b.Peers.WarmPeer, askTime, names, status.Knows)
	for _, name := range names {
		if st := others[name]; st != nil {
			add(st)
		}
	}
	var out []api.CheckLine
	if spec == nil {
		return nil, nil
	}
	for i := range spec.Services {
		s := &spec.Services[i]
		for _, k := range s.Checks {
			line := api.CheckLine{Service: s.Name, Name: k.Name, Kind: k.Kind, EveryMs: api.Ms(k.Every), From: k.From, State: "unknown"}
			for _, p := range pauses[s.Name] {
				if p.Check == k.Name && p.Until > time.Now().UnixMilli() {
					line.State, line.PausedUntil, line.PausedBy = "paused", api.Stamp(p.Until), p.Who
				}
			}
			seen := states[s.Name+"/"+k.Name]
			for _, c := range seen {
				l := line
				l.Node, l.Output, l.TookMs = c.From, c.Output, c.TookMs
				if l.State != "paused" {
					l.State = c.State
				}
				out = append(out, l)
			}
			if len(seen) == 0 {
				out = append(out, line)
			}
		}
	}
	return out, nil
}

// check finds a check in the spec.
func (b *Handlers) check(service, name string) (none cluster.CheckSpec, _ error) {
	s := b.Cluster.Snapshot().State().Compiled().Service(service)
	if s == nil {
		return none, api.NoService(service)
	}
	var names []string
	for _, k := range s.Checks {
		if names = append(names, k.Name); k.Name == name {
			return k, nil
		}
	}
	if len(names) == 0 {
		return none, api.Errorf(api.CodeNotFound, "%s has no checks; hanode spec keys check describes how to add one", service)
	}
	return none, api.Errorf(api.CodeNotFound, "%s has no check %s; choose one of %s", service, name, strings.Join(names, ", "))
}

// Check runs a check where its service is active, or pauses it everywhere.
func (b *Handlers) Check(ctx context.Context, r api.CheckRequest, p api.Progress) (*api.Outcome, error) {
	k, err := b.check(r.Service, r.Check)
	if err != nil {
		return nil, err
	}
	name := r.Service + "/" + r.Check
	if r.Action == api.CheckRun {
		return b.runCheck(ctx, r, k, p)
	}
	cmd := &state.CheckPause{Service: r.Service, Check: r.Check, Who: r.Who}
	kind, step, sentence, text := "check-resume", "resume check "+name, fmt.Sprintf("check %s was resumed by %s", name, r.Who), "check "+name+" is resumed"
	switch r.Action {
	case api.CheckPause:
		d := r.ForMs.D()
		if d <= 0 {
			d = commit.DefaultPause
		}
		until := time.Now().Add(d)
		cmd.Until = until.UnixMilli()
		kind, step = "check-pause", fmt.Sprintf("pause check %s for %v", name, d)
		sentence = fmt.Sprintf("check %s was paused for %v by %s; it does not run and cannot fail during that time", name, d, r.Who)
		text = fmt.Sprintf("check %s is paused until %s, and then resumes automatically", name, until.UTC().Format(time.RFC3339))
		if s := b.Cluster.Snapshot().State().Compiled().Service(r.Service); plan.KeepsOwnState(s) && plan.TestsStandby(&k, s.VIPs) {
			warning := ". Until the check resumes, a standby with outdated data counts as ready, so a failover can lose writes. " +
				"To prevent an automatic failover, run hanode pause " + r.Service
			step, text = step+warning, text+warning
		}
	case api.CheckResume:
	default:
		return nil, api.Errorf(api.CodeUsage, "check %s: unknown action %q; choose run, pause or resume", name, r.Action)
	}
	out, err := b.Commits.CommitOne(ctx, r.Order, kind, step, sentence, text, &state.Command{CheckPause: cmd})
	if err == nil && !r.Plan {
		out.Service, out.Next = r.Service, []string{"hanode check list " + r.Service}
	}
	return out, err
}

func (b *Handlers) runCheck(ctx context.Context, r api.CheckRequest, k cluster.CheckSpec, p api.Progress) (*api.Outcome, error) {
	t := b.Cluster.Snapshot().Tenant(r.Service)
	switch {
	case r.Plan:
		return &api.Outcome{Plan: b.Commits.Based(&api.Plan{Order: "check run " + r.Service + "/" + r.Check, Steps: []api.Step{{N: 1, Of: 1, Text: "run the check once on the active node, outside its schedule"}}, Risk: api.NoReplicaAffected})}, nil
	case t.Heard && !t.Here && !r.Local && r.Via == "":
		cl := b.Peers.Forward(t.Holder)
		defer cl.Close()
		return api.OpCheck.Call(ctx, cl, r, p)
	}
	deps := agent.Deps{Log: b.Log, Now: b.Member.Now, Env: []string{"HANODE_SERVICE=" + r.Service, "HANODE_NODE=" + b.Self}}
	if s := b.Local.Service(r.Service); s != nil {
		s.CheckWith(&deps)
		deps.Service = s.Spec
	}
	res := agent.Once(ctx, k, deps)
	verdict := "succeeded"
	if res.NotRun {
		verdict = "had no result"
	} else if !res.OK {
		verdict = "failed"
	}
	text := fmt.Sprintf("check %s/%s %s on %s after %s: %s", r.Service, r.Check, verdict, b.Self, human.Duration(res.Took), res.Output)
	if !res.OK {
		return nil, &api.Error{Code: api.CodeFailed, What: text, Why: "this was a manual run, so it does not count toward the check's failures", Do: "hanode check list " + r.Service}
	}
	return &api.Outcome{Service: r.Service, Text: text, OutageMs: api.Ms(-time.Millisecond), ReadyMs: api.Ms(-time.Millisecond), TookMs: api.Ms(res.Took), Next: []string{"hanode check list " + r.Service}}, nil
}
