package handlertest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/loss"
)

// Reporter derives the status of the services from the cluster, and polls it once a second.
type Reporter struct {
	e       *Env
	Remedy  *api.Remedy // of every service
	Serving map[string]*api.Serving
}

func (r *Reporter) Patience(string) time.Duration        { return 20 * time.Second }
func (r *Reporter) LastSiteMove(string) string           { return "D-77" }
func (r *Reporter) ServingHere() map[string]*api.Serving { return r.Serving }
func (r *Reporter) SurveySitesWith(func(context.Context) *api.SiteStatus) {
	_ = r.e.Call("register survey")
}

func (r *Reporter) Status(context.Context, api.StatusQuery) (*api.Status, error) {
	if err := r.e.Call("status"); err != nil {
		return nil, err
	}
	out, d := new(api.Status), r.e.DetailAll()
	for _, s := range d.State().Services {
		one := status.ServiceStatus(d, d.View(), &s)
		one.Remedy = r.Remedy
		out.Services = append(out.Services, one)
	}
	return out, nil
}

func (r *Reporter) Until(ctx context.Context, within time.Duration, _ api.Progress, look func(*api.Status) (bool, string)) error {
	for end := time.Now().Add(within); ; time.Sleep(time.Second) {
		st, err := r.Status(ctx, api.StatusQuery{})
		if err != nil {
			return err
		}
		if done, why := look(st); done {
			return nil
		} else if ctx.Err() != nil || time.Now().After(end) {
			return api.Errorf(api.CodeTimeout, "%s", why)
		}
	}
}

func (r *Reporter) UntilService(ctx context.Context, name string, p api.Progress, done func(*api.Service) bool) error {
	return r.Until(ctx, r.Patience(name), p, func(st *api.Status) (bool, string) {
		return done(st.Service(name)), name + " is " + st.Service(name).State
	})
}

// Replicas has the same inventory for all services.
type Replicas struct {
	e   *Env
	all []loss.Replica
}

// Inventory sets the replicas, each as "NODE LAST-OPERATION [active] [in-sync] [following]". A node without a number is
// unreachable. The nodes x, y and z are at lyon.
func Inventory(replicas ...string) Step {
	return func(e *Env) {
		e.Replicas.all = nil
		for _, text := range replicas {
			r := loss.Replica{Site: "paris", Active: strings.Contains(text, "active")}
			if _, err := fmt.Sscan(text, &r.Node, &r.Position.Seq); err == nil {
				r.Reachable, r.HasData, r.Consistent, r.Origin = true, true, true, "origin"
				r.Position.Epoch, r.Position.Gen, r.History = 1, 1, replication.History{{Epoch: 1, Gen: 1, First: 1}}
			}
			if r.Node >= "x" {
				r.Site = "lyon"
			}
			r.Holder, r.InSync = r.Active, r.Active || strings.Contains(text, "in-sync")
			r.Following = r.InSync && !r.Active || strings.Contains(text, "following")
			e.Replicas.all = append(e.Replicas.all, r)
		}
	}
}

// EditInventory changes a replica of the inventory.
func EditInventory(node string, change func(*loss.Replica)) Step {
	return func(e *Env) { change((&loss.Inventory{Replicas: e.Replicas.all}).Find(node)) }
}

func (r *Replicas) Inventory(_ context.Context, service string) loss.Inventory {
	_ = r.e.Call("inventory", service)
	return loss.Inventory{Service: service, Replicas: slices.Clone(r.all)}
}

func (r *Replicas) Inventories(ctx context.Context, names []string) (all []loss.Inventory) {
	for _, name := range names {
		all = append(all, r.Inventory(ctx, name))
	}
	return all
}

func (r *Replicas) WhyUnfit(_ context.Context, _, node string) string {
	if found := (&loss.Inventory{Replicas: r.all}).Find(node); found != nil {
		return found.Distrusted
	}
	return ""
}

func (r *Replicas) MoveRisk(_ context.Context, all ...inventory.Move) api.Risk {
	return api.Risk{Verdict: api.RiskNothing, Text: fmt.Sprint("risk of ", all)}
}

func (r *Replicas) StopWarnings(_ context.Context, names ...string) []string {
	return []string{fmt.Sprint("stop warning for ", names)}
}

func (r *Replicas) ReplicaView(_ context.Context, service string) (*api.SiteStatus, error) {
	return &api.SiteStatus{Replica: []byte(service)}, nil
}

// Verifier has one warning for every move.
type Verifier struct{ e *Env }

func (v *Verifier) BlockingFailures() []api.VerifyFinding { return []api.VerifyFinding{{Check: "mtu"}} }

func (v *Verifier) VerifyMoves(_ context.Context, _ api.Order, _ string, _ api.Progress, all ...inventory.Move) ([]string, error) {
	return []string{fmt.Sprint("verify warning for ", all)}, v.e.Call("verify", all)
}

// Mover returns the real workflows, with a core that completes every move at once.
func (e *Env) Mover() *moves.Mover {
	return moves.New("a", e.Log(), moves.Runtime{}, moveEnv{e.Reporter, e.Replicas, e})
}

type moveEnv struct {
	*Reporter
	*Replicas
	e *Env
}

func (m moveEnv) Snapshot() *snapshot.Snapshot                     { return m.e.Snapshot() }
func (m moveEnv) Await(ctx context.Context, done func() bool) bool { return m.e.Wait(ctx, done) }

func (m moveEnv) Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error) {
	return m.e.Commits.Commit(ctx, cmd)
}

func (m moveEnv) Record(_ context.Context, _ string, event *state.Event) error {
	return m.e.Call("record", event.Kind)
}

func (m moveEnv) Move(_ context.Context, o *decide.Order) (decide.OrderDone, error) {
	s := m.e.State().Service(o.Service)
	if err := m.e.Call("move", s.Name, "to", o.To, o.What, o.Reason); err != nil {
		return decide.OrderDone{}, err
	}
	Moved(s.Name, o.To)(m.e)
	return decide.OrderDone{Epoch: s.Lock.Epoch + 1}, nil
}
