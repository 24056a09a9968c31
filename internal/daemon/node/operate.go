package node

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/operate"
)

// What the operator's side (internal/daemon/operate) is given of this node.

func (n *Node) newOperator() *operate.Backend {
	return operate.New(operate.Config{Member: n.m, Dir: n.dir, Version: n.cfg.Version, Log: n.log, Services: running{n}, News: &n.news, Moves: n.moves, Alerts: n.alerts, Alarms: n.standing, DataID: n.data().ID, Sites: n.sites, Archives: n.archives, Tickets: n.tickets,
		LocalSpec:  n.localSpec,
		Incidents:  n.incidents,
		Group:      n.cfg.Group,
		NoCgroups:  n.root.Report().NoCgroups,
		Untracked:  n.whyUntracked,
		ProbeFence: n.probeFence,
		Obstacle:   n.takeoverObstacle,
		AgentGroup: n.ocfGroup,
		Move: func(ctx context.Context, o *decide.Order) (decide.OrderDone, error) {
			return n.orders.give(ctx, n.m, o)
		},
		End: func(anew bool) {
			if n.again.Store(anew); !anew { // only a node that has left exits without a restart
				n.removal.Store(new(n.m.RecordRemoval()))
			}
			n.stop()
		}})
}

func (n *Node) serveOperator(ctx context.Context) error {
	return n.operator.Serve(ctx, n.cfg.Socket, n.cfg.Group, n.metrics.handler())
}

func (n *Node) keepAppointments(ctx context.Context) error {
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { n.operator.Services.Mover.Watch(ctx, watching.Go) })
	n.operator.Services.KeepAppointments(ctx)
	return nil
}

func (n *Node) serveHealth(ctx context.Context) error {
	return n.operator.ServeHealth(ctx, n.cfg.Health, n.metrics.handler())
}

// running is the services of this node as the operator's side sees them.
type running struct{ n *Node }

func (r running) Unmade(service string) string {
	return r.SetupError(r.n.m.Snapshot().Tenant(service).No)
}
func (r running) SetupError(no cluster.ServiceNo) string { return r.n.unmadeWhy(no) }
func (r running) Retry()                                 { r.n.specChanged() }

func (r running) BeingMade(service string) bool {
	r.n.mu.Lock()
	defer r.n.mu.Unlock()
	return slices.ContainsFunc(slices.Collect(maps.Values(r.n.ending)), func(s *hosted) bool { return s.Name == service })
}

func (r running) Serves(v *cluster.VolumeSpec) bool {
	return slices.ContainsFunc(r.n.list(), func(s *hosted) bool {
		return slices.ContainsFunc(s.Spec().Volumes, func(have cluster.VolumeSpec) bool { return have.Path == v.Path && have.Backing == v.Backing })
	})
}

func (r running) Service(name string) local.Service {
	if s := r.n.byName(name); s != nil {
		return s
	}
	return nil
}

// Report returns what only this node knows about the service.
func (s *hosted) Report(self string) local.Report {
	out := local.Report{Spec: s.Spec(), Checks: checksOf(s, self), Names: namesOf(s), Listens: s.listens(false), ListensUDP: s.listens(true), Down: s.WhyDown(),
		Recovering: s.Recovering(), Outdated: s.Needs.Outdated() != ""}
	for _, p := range s.Processes() {
		out.Processes = append(out.Processes, api.Process{Name: p.Name, State: p.State, PID: p.PID, Restarts: p.Restarts})
	}
	if out.Down == "" && s.vol != nil {
		out.Down = s.vol.Unopened()
	}
	return out
}

// WhyUnready says what this node lacks to take the service over.
func (s *hosted) WhyUnready() string { return s.Needs.ForTakeover(rt.Now()) }

// CheckWith gives a check what those of this service run with.
func (s *hosted) CheckWith(d *agent.Deps) { d.Group, d.Heard, d.Role = s.Group, s.Heartbeats(), s.Role }

// Copies are its data as the operator's side sees them.
func (s *hosted) Copies() local.Copies {
	if s.vol == nil {
		return nil
	}
	return s.vol
}
