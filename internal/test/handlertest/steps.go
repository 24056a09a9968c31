package handlertest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
)

// The common parts of requests.
var (
	Alice     = api.Order{Who: "alice"}
	Plan      = api.Order{Who: "alice", Plan: true}
	Stale     = api.Order{Who: "alice", Base: 1} // its plan is older than the cluster
	Forwarded = api.Order{Who: "alice", Via: "b"}
)

// Epoch is the time at which every case begins.
var Epoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// Lines for Block.
const (
	Volume     = `volume "data" { path = "/srv/db" }`
	Remote     = `remote "lyon" {}`
	Everywhere = `run = "everywhere"`
	Process    = `process "main" { start = ["/bin/server"] }`
	Check      = `check "ping" { exec = ["/bin/ping"] }`
	Region     = `memory "cache" { size = "1MiB" }`
	SharedDisk = "fence = \"required\"\ndisk \"san\" {\ndevice = \"/dev/disk/by-id/san\"\npath = \"/srv/san\"\ntype = \"ext4\"\n}"
)

// FenceDevice is the block that a service with a SharedDisk needs.
const FenceDevice = "fence_device \"pdu\" {\nagent = \"fence_test\"\nnodes = [\"a\", \"b\"]\nplugs = [\"1\", \"2\"]\n}\n"

// Block returns the spec of a service. nodes are separated by spaces.
func Block(name, nodes string, lines ...string) string {
	return fmt.Sprintf("service %q {\nnodes = [\"%s\"]\n%s\n}\n", name, strings.ReplaceAll(nodes, " ", `", "`),
		strings.Join(lines, "\n"))
}

// All combines steps.
func All(steps ...Step) Step {
	return func(e *Env) {
		for _, step := range steps {
			step(e)
		}
	}
}

// On runs steps during the first call that starts with prefix. An accepted command counts as the call "commit".
func On(prefix string, steps ...Step) Step {
	return func(e *Env) {
		once := sync.OnceFunc(func() { All(steps...)(e) })
		e.attach(prefix, func() error { once(); return nil })
	}
}

// After runs steps later, on another goroutine.
func After(d time.Duration, steps ...Step) Step {
	return func(e *Env) {
		timer := time.AfterFunc(d, func() { All(steps...)(e) })
		e.T.Cleanup(func() { timer.Stop() })
	}
}

// Sleep lets time pass.
func Sleep(d time.Duration) Step { return func(*Env) { time.Sleep(d) } }

// Timeout limits the request.
func Timeout(d time.Duration) Step {
	return func(e *Env) {
		ctx, cancel := context.WithTimeout(e.Ctx, d)
		e.Ctx = ctx
		e.T.Cleanup(cancel)
	}
}

// Fail makes the calls that start with prefix return ErrInjected.
func Fail(prefix string) Step { return FailWith(prefix, ErrInjected) }

// FailWith is Fail with another error.
func FailWith(prefix string, err error) Step {
	return func(e *Env) { e.attach(prefix, func() error { return err }) }
}

// FailCommit makes the nth commit fail, which the committer reports as "no-quorum".
func FailCommit(n int) Step { return func(e *Env) { e.FailCommit(n, ErrInjected) } }

// Exiting stops the member.
func Exiting(e *Env) { e.Stop(errors.New("the daemon is exiting")) }

// TempDir creates the directory that $DIR stands for in specs and expectations.
func TempDir(e *Env) { e.Dir = e.T.TempDir() }

// Spec applies a spec.
func Spec(blocks ...string) Step {
	return func(e *Env) { e.ApplySpec(e.Expand(strings.Join(blocks, ""))) }
}

// Level sets the feature level.
func Level(n uint64) Step { return Edit(func(st *state.State) { st.FeatureLevel = n }) }

// Edit changes the state.
func Edit(change func(*state.State)) Step { return func(e *Env) { e.Edit(change) } }

// EditService changes the state of a service.
func EditService(name string, change func(*state.Service)) Step {
	return func(e *Env) { e.EditService(name, change) }
}

// Down makes members unreachable.
func Down(members ...string) Step { return func(e *Env) { e.Down(members...) } }

// Grant makes a node the active one.
func Grant(service, node string) Step { return func(e *Env) { e.Grant(service, node) } }

// InSync sets the in-sync replicas.
func InSync(service string, nodes ...string) Step {
	return func(e *Env) { e.SetInSync(service, nodes...) }
}

// Away gives a service to the other site.
func Away(service string) Step { return func(e *Env) { e.MoveAway(service) } }

// Stopped marks a service as stopped by an operator.
func Stopped(service string) Step {
	return EditService(service, func(s *state.Service) { s.Stopped = true })
}

// Held marks a service as having reached its failover limit.
func Held(service string) Step {
	return EditService(service, func(s *state.Service) { s.Lock.Held = true })
}

// Report changes what a node reports about a service.
func Report(service, node string, change func(*decide.Report)) Step {
	return func(e *Env) { e.SetReport(service, node, change) }
}

// Unhealthy makes a service fail on a node.
func Unhealthy(service, node string) Step {
	return Report(service, node, func(r *decide.Report) { r.Ready, r.Unhealthy = false, true })
}

// Decided records a decision.
func Decided(d state.Decision) Step {
	return Edit(func(st *state.State) {
		st.LastDecision++
		d.ID, d.At = st.LastDecision, time.Now().UnixMilli()
		st.Decisions = append(st.Decisions, d)
	})
}

// Moved is Grant with the decision and the event of a switchover, after which the service was ready in 2 s.
func Moved(service, node string) Step {
	return func(e *Env) {
		e.Grant(service, node)
		epoch := e.State().ServiceByName(service).Lock.Epoch
		Decided(state.Decision{Kind: "switchover", Service: service, To: node, EpochFrom: epoch - 1, EpochTo: epoch,
			OutageMs: 500, ReadyMs: 2000,
			Steps: []state.Step{{Kind: state.StepReleased, Us: 100_000}, {Kind: state.StepGrant, Us: 200_000}}})(e)
		e.Edit(func(st *state.State) { st.ServiceByName(service).LastMove = st.LastDecision })
		e.Apply(&state.Command{Event: &state.Event{Kind: "switchover", Object: service, Severity: "info", Text: "moved"}})
	}
}

// Peer makes another node answer an operation. The call is "NODE OPERATION", and the request is noted below NODE.
func Peer[R, A any](node string, op api.Op[R, A], answer A) Step {
	return func(e *Env) {
		op.BindQuiet(e.Node(node).Ops, func(_ context.Context, r R) (A, error) {
			e.Note(node, r)
			return answer, e.Call(node, op.Name)
		})
	}
}
