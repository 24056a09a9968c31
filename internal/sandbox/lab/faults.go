package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"
)

// Fault is one thing that happens to the cluster. Names are stable: scripts select by them.
type Fault struct {
	Name  string
	Title string        // for people
	Moves bool          // the service is expected to be taken over by the other node
	Plan  bool          // an operator orders it: the budget of a switchover holds, not that of a failover
	Watch time.Duration // between the fault and its healing

	prepare, inject, heal func(context.Context, *scene) error // nil: nothing to do
}

// scene is what a fault knows about the moment in which it happens.
type scene struct {
	*product
	active, standby string
	service         string // "": serviceName
	pid             int    // noted by prepare
}

const watch = 3 * time.Second

// befalls waits until the cluster and a service survive the next fault, and prepares this one for that service, which is in the epoch that it returns.
func (p *product) befalls(ctx context.Context, f Fault, service string) (*scene, uint64, error) {
	if err := errors.Join(p.await(ctx, service, "protected", protectedWithin), p.waitProtected(ctx, protectedWithin)); err != nil {
		return nil, 0, err
	}
	st, err := p.status(ctx)
	if err != nil {
		return nil, 0, err
	}
	before := st.service(service)
	s := &scene{product: p, active: before.Active, standby: otherNode(before.Active), service: service}
	if f.prepare != nil {
		err = f.prepare(ctx, s)
	}
	return s, before.Epoch, err
}

// outcome is what has become of the service, and what hanode says of its move.
func (s *scene) outcome(ctx context.Context) (epoch uint64, moved bool, why string, err error) {
	st, err := s.status(ctx)
	if err != nil {
		return 0, false, "", err
	}
	after := st.service(s.service)
	moved = after.Active != s.active
	if moved && after.LastMove.Decision != "" {
		_, why, err = s.explainOf(ctx, after.LastMove.Decision, after.Active, s.active)
	}
	return after.Epoch, moved, why, err
}

// Faults lists all of them: the ten of the demonstration, then those that only the benchmark has unless asked for.
func Faults() []Fault {
	return []Fault{
		{Name: "app-killed", Title: "application killed", Moves: true, Watch: watch,
			prepare: func(_ context.Context, s *scene) (err error) {
				s.pid, err = s.bed.pidOf(s.active, pidFileOf(cmp.Or(s.service, serviceName)))
				return err
			},
			inject: func(ctx context.Context, s *scene) error { return s.bed.signal(ctx, s.active, s.pid, syscall.SIGKILL) }},
		{Name: "daemon-killed", Title: "daemon killed (SIGKILL)", Moves: true, Watch: watch,
			inject: func(ctx context.Context, s *scene) error { return s.signalDaemon(ctx, s.active, syscall.SIGKILL) },
			heal:   func(ctx context.Context, s *scene) error { return s.startDaemon(ctx, s.active) }},
		{Name: "daemon-stopped", Title: "daemon stopped (SIGSTOP)", Moves: true, Watch: watch,
			inject: func(ctx context.Context, s *scene) error { return s.signalDaemon(ctx, s.active, syscall.SIGSTOP) },
			heal:   func(ctx context.Context, s *scene) error { return s.signalDaemon(ctx, s.active, syscall.SIGCONT) }},
		{Name: "node-dead", Title: "active node down", Moves: true, Watch: watch,
			inject: func(ctx context.Context, s *scene) error { return s.bed.world.Host(s.active).Die(ctx) },
			heal:   func(ctx context.Context, s *scene) error { return s.revive(ctx, s.active) }},
		{Name: "node-isolated", Title: "node isolated", Moves: true, Watch: watch,
			inject: func(ctx context.Context, s *scene) error {
				return s.bed.world.Isolate(ctx, s.active, pinnedOf(s.active)) // that client shows whether it still answers
			},
			heal: healNetwork},
		{Name: "nodes-cut", Title: "partition between the nodes", Watch: watch,
			inject: func(ctx context.Context, s *scene) error { return s.bed.world.Cut(ctx, nodeA, nodeB) },
			heal:   healNetwork},
		{Name: "witness-dead", Title: "witness down", Watch: 7 * time.Second, // the active goes on without it after 5 s
			inject: func(ctx context.Context, s *scene) error { return s.bed.world.Host(witnessHost).Die(ctx) },
			heal:   func(ctx context.Context, s *scene) error { return s.revive(ctx, witnessHost) }},
		{Name: "host-frozen", Title: "host frozen, then thawed", Moves: true, Watch: watch,
			inject: func(ctx context.Context, s *scene) error { return s.bed.world.Host(s.active).Freeze(ctx) },
			heal:   func(ctx context.Context, s *scene) error { return s.bed.world.Host(s.active).Thaw(ctx) }},
		{Name: "switchover", Title: "planned switchover", Moves: true, Plan: true, Watch: 2 * time.Second,
			inject: func(ctx context.Context, s *scene) error {
				return s.switchover(ctx, cmp.Or(s.service, serviceName), s.active, s.standby)
			}},
		{Name: "node-back", Title: "repaired node rejoins", Watch: watch,
			prepare: func(ctx context.Context, s *scene) error {
				if err := s.bed.world.Host(s.standby).Die(ctx); err != nil {
					return err
				}
				return sleep(ctx, 2*time.Second)
			},
			inject: func(ctx context.Context, s *scene) error { return s.revive(ctx, s.standby) }},
		{Name: "none", Title: "no fault", Watch: 10 * time.Second},
		{Name: "cpu-load", Title: "8 busy loops on the active node", Watch: 10 * time.Second,
			inject: func(ctx context.Context, s *scene) error { return s.bed.hog(ctx, s) },
			heal: func(ctx context.Context, s *scene) error {
				return errors.Join(s.bed.signal(ctx, s.active, -s.pid, syscall.SIGKILL), s.bed.world.Favour(true))
			}},
		{Name: "node-unplugged", Title: "active node unplugged from all networks", Moves: true, Watch: watch,
			inject: func(ctx context.Context, s *scene) error { return s.bed.world.Host(s.active).Unplug(ctx) },
			heal:   func(ctx context.Context, s *scene) error { return s.bed.world.Host(s.active).Plug(ctx) }},
		{Name: "standby-dead", Title: "standby down", Watch: watch,
			inject: func(ctx context.Context, s *scene) error { return s.bed.world.Host(s.standby).Die(ctx) },
			heal:   func(ctx context.Context, s *scene) error { return s.revive(ctx, s.standby) }},
		nodeDeadWith("leader-dead", "active node down, which was the Raft leader", func(s *scene) string { return s.active }),
		nodeDeadWith("follower-dead", "active node down, while the witness is the Raft leader", func(*scene) string { return witnessHost }),
	}
}

// nodeDeadWith is the fault node-dead with a given Raft leader.
func nodeDeadWith(name, title string, leader func(*scene) string) Fault {
	return Fault{Name: name, Title: title, Moves: true, Watch: watch,
		prepare: func(ctx context.Context, s *scene) error {
			for try := 0; ; try++ { // an election may be in progress
				_, err := s.command(ctx, s.active, "leader", "--to", leader(s), "--yes")
				if err == nil || try == 5 || sleep(ctx, 500*time.Millisecond) != nil {
					return err
				}
			}
		},
		inject: func(ctx context.Context, s *scene) error { return s.bed.world.Host(s.active).Die(ctx) },
		heal:   func(ctx context.Context, s *scene) error { return s.revive(ctx, s.active) }}
}

// demoFaults is how many of Faults the demonstration shows when none are named; benchFaults, the benchmark.
const demoFaults, benchFaults = 10, 12

func healNetwork(ctx context.Context, s *scene) error { return s.bed.world.Heal(ctx) }

// hog starts the busy loops; their pid is their process group's too.
func (b *bed) hog(ctx context.Context, s *scene) error {
	if err := b.world.Favour(false); err != nil {
		return err
	}
	h := b.world.Host(s.active)
	pid, err := h.Spawn(ctx, hogCmd(b.self, h))
	s.pid = pid
	return err
}

// faults are those of the configuration, the first n without one.
func (c Config) faults(n int) ([]Fault, error) {
	out, err := selectFaults(c.Faults, n)
	for i := range out {
		if c.watch > 0 {
			out[i].Watch = c.watch
		}
	}
	return out, err
}

// selectFaults picks faults by name, in the given order; the first n of all when there are no names.
func selectFaults(names []string, n int) ([]Fault, error) {
	all := Faults()
	if len(names) == 0 {
		return all[:n], nil
	}
	var out []Fault
	for _, name := range names {
		found := false
		for _, f := range all {
			if f.Name == name {
				out, found = append(out, f), true
			}
		}
		if !found {
			var known []string
			for _, f := range all {
				known = append(known, f.Name)
			}
			return nil, fmt.Errorf("unknown fault %q: expected one of %s", name, strings.Join(known, ", "))
		}
	}
	return out, nil
}
