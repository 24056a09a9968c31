package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/netid/conns"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/memory/region"
)

// hosted is a service that this node has: what runs it, and its data.
type hosted struct {
	*service.Runner
	vol   *data.Copy            // nil: it has no data
	db    *database             // nil: it has no replication block
	names sync.Map              // the name.State of each DNS name that is kept here
	over  chan struct{}         // closed when its runner has ended, and everybody was told
	ports atomic.Pointer[ports] // on which it listens where it is active; nil: nobody has said so

	judgedSpec *cluster.ServiceSpec // at the last judgeEscapes
	examined   examined
	sweeps     sweeps
	probe      readinessProbe
}

// roster is the services of this node. The goroutine that reconciles writes it, but for what is said of services that are down.
type roster struct {
	archives *data.Archives

	mu       sync.Mutex
	services map[cluster.ServiceNo]*hosted
	stopping map[cluster.ServiceNo]context.CancelFunc
	ending   map[cluster.ServiceNo]*hosted // taken down by reconcile, until that has made what is to follow
	unmade   map[cluster.ServiceNo]error   // why services of the spec cannot be made here
	down     map[string]cluster.Instant    // since when services have been without an active, as this node sees it
	downTold map[string]cluster.Instant    // when the log was told last

	expected atomic.Pointer[[]incident.Key] // the alarms that a drain explains, which are only informational
	sent     sentAlerts
}

func newRoster() roster {
	return roster{archives: data.NewArchives(), services: map[cluster.ServiceNo]*hosted{}, stopping: map[cluster.ServiceNo]context.CancelFunc{}, ending: map[cluster.ServiceNo]*hosted{},
		unmade: map[cluster.ServiceNo]error{}, down: map[string]cluster.Instant{}, downTold: map[string]cluster.Instant{}}
}

// list is the services that are here now.
func (r *roster) list() []*hosted {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []*hosted
	for _, s := range r.services {
		out = append(out, s)
	}
	return out
}

// byNo is one of them; nil: it is not here.
func (r *roster) byNo(no cluster.ServiceNo) *hosted {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.services[no]
}

// byName is the same for a caller that knows the name.
func (r *roster) byName(name string) *hosted {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.services {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// world is what the services of this node need of it.
func (n *Node) world() service.World {
	return service.World{Node: n.dir.Identity.Name, Log: n.log, Now: n.m.Now, Turn: n.m.NextBeat, Step: n.m.Step, StepNow: n.m.StepNow, OnLoop: func(f func()) { _ = n.m.On(func(*decide.Core) { f() }) },
		Record: n.record, MoveOf: n.moved, ArrivedAt: n.arrivedAt, IsStopped: n.isStopped, Gate: n.gate, Addresses: n.vips, Sever: conns.Destroy, TellClients: n.tellClients, Look: n.guardLook, Env: n.environmentOf, Output: n.output,
		Raise: n.raise, Clear: n.clear, Residue: n.ledger, Event: n.recordEvent, Restarting: n.noteRestart, Barred: n.barred}
}

// data is what the copies on this node need of it.
func (n *Node) data() *data.World {
	return &data.World{Member: n.m, Dir: n.dir, Log: n.log, Raise: n.raise, Clear: n.clear, Sites: n.sites, IsStopped: n.isStopped, IsLeaving: n.isLeaving,
		Inventory: func(ctx context.Context, service string) loss.Inventory {
			return n.operator.Replicas.Inventory(ctx, service)
		}}
}

// isStopped says whether a service is stopped by order of an operator.
func (n *Node) isStopped(no cluster.ServiceNo) bool {
	return member.Ask(n.m, func(c *decide.Core) bool {
		s := c.State().Service(no)
		return s != nil && s.Stopped
	})
}

// barred returns why a partition keeps a service from running on this node, or "".
func (n *Node) barred(no cluster.ServiceNo) string {
	return member.Ask(n.m, func(c *decide.Core) string { return c.Barred(no) })
}

// environmentOf is what the processes of a service find in their environment.
func (n *Node) environmentOf(spec *cluster.ServiceSpec) []string {
	env := []string{"HANODE_NODE=" + n.dir.Identity.Name}
	if len(spec.Memories) > 0 {
		env = append(env, region.Socket+"="+data.MemorySocket(n.dir, spec.Name))
	}
	return env
}

// output receives what the processes of services print.
func (n *Node) output(service, process string, line []byte) {
	n.operator.Output.KeepOutput(service, process, line)
	if n.cfg.Output != nil {
		n.cfg.Output(service, process, line)
		return
	}
	n.log.Info(string(line), "service", service, "process", process)
}

// decisionWait is how long hooks wait for the log to say why the service is here: a follower learns of a commit a moment after the Grant.
const decisionWait = time.Second

// moved asks the log for the move that made an epoch; nil: it does not say.
func (n *Node) moved(ctx context.Context, no cluster.ServiceNo, e cluster.Epoch) *service.Move {
	ctx, cancel := context.WithTimeout(ctx, decisionWait)
	defer cancel()
	move := func(c *decide.Core) *service.Move {
		s := c.State().Service(no)
		if s == nil || s.Lock.Epoch < e {
			return nil
		}
		d := c.State().Decision(s.LastMove)
		if d == nil || d.EpochTo != e {
			return nil
		}
		return &service.Move{Kind: d.Kind, From: d.From, To: d.To, Decision: api.DecisionID(d.ID), Sentence: d.Sentence,
			WithoutPage: c.State().NodesWithoutPage(s)}
	}
	var out *service.Move
	n.news.Wait(ctx, func() bool {
		out = member.Ask(n.m, move)
		return out != nil
	})
	return out
}

// checksOf words the checks of a service on this node, from.
func checksOf(s *hosted, from string) (out []api.Check) {
	for _, c := range s.Checks() {
		if c.Paused {
			out = append(out, api.Check{Name: c.Name, State: "paused", Output: "paused by an operator", From: from})
			continue
		}
		out = append(out, api.Check{Name: c.Name, State: string(c.State), Output: c.Output, TookMs: api.Ms(c.Took), From: from})
	}
	return out
}

// record adds steps to the decision that made the service's present tenure. The log may not have reached here yet.
func (n *Node) record(service string, d state.Decision) {
	n.run.Go(func() error {
		ctx, cancel := context.WithTimeout(n.ctx, 30*time.Second)
		defer cancel()
		select { // nothing depends on it: the Grants of a takeover go first
		case n.recording <- struct{}{}:
			defer func() { <-n.recording }()
		case <-ctx.Done():
			return nil
		}
		lastMove := func(c *decide.Core) uint64 {
			if s := c.State().ServiceByName(service); s != nil && s.Lock.Holder.Node == c.Self() {
				return s.LastMove
			}
			return 0
		}
		if !n.news.Wait(ctx, func() bool {
			d.ID = member.Ask(n.m, lastMove)
			return d.ID != 0
		}) {
			return nil
		}
		if err := commitTimeline(ctx, n.m.Commit, d); err != nil {
			n.log.Debug("cannot record the timeline of the decision", "service", service, "err", err)
		}
		return nil
	})
}
