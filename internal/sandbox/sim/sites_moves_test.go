package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
	"github.com/hanode/hanode/internal/test/tier"
)

// MoveCounts counts the workflows of the package moves by their results.
type MoveCounts map[string]int

// acceptsLoss is the reason that an operator gives together with --accept-loss.
const acceptsLoss = "the loss is accepted"

// runMoves is RunSites for a service with data, which operators move every few seconds.
func runMoves(o Options) SitesResult { return runMovesWith(o, func(*pair) {}) }

func runMovesWith(o Options, start func(*pair)) SitesResult {
	o.Faults, o.Calm = 4*time.Minute, 2*time.Minute
	return playSites(o, func(p *pair, all [3]*world) {
		p.restless = true
		start(p)
		p.failAndHeal(all)
	})
}

func TestASiteSwitchoverLosesNoAcknowledgedWrite(t *testing.T) {
	checkMoves(t, tier.Size(30, 300), runMoves, "switchover", "site switchover", "group switchover")
}

// checkMoves runs a number of seeds. Each kind of workflow must both succeed and fail.
func checkMoves(t *testing.T, seeds int, run func(Options) SitesResult, kinds ...string) {
	if *oneSeed != 0 {
		r := run(Options{Seed: *oneSeed, Trace: true})
		fmt.Println(strings.Join(r.Transcript, "\n"))
		if r.Err != nil {
			t.Fatal(r.Err)
		}
		return
	}
	var mu sync.Mutex
	sum := MoveCounts{}
	each(1, seeds, func(seed uint64) bool {
		r := run(Options{Seed: seed})
		mu.Lock()
		defer mu.Unlock()
		for result, n := range r.Moves {
			sum[result] += n
		}
		if r.Err != nil {
			t.Errorf("%v\nreplay: go test ./internal/sandbox/sim -run %s -seed=%d -v", r.Err, t.Name(), seed)
		}
		return false
	})
	t.Log(sum)
	for _, kind := range kinds {
		if sum[kind+" done"] == 0 || sum[kind+" failed"] == 0 {
			t.Errorf("a %s never succeeded, or never failed", kind)
		}
	}
}

func (d *daemon) startMover() {
	env := &moveEnv{daemon: d}
	d.wan, d.ordered = wanReplica{d: d, confirmed: map[string]wanFrame{}}, map[uint64]func(decide.OrderDone){}
	d.mover = moves.NewSiteMover(moves.New(d.h.name, slog.New(slog.DiscardHandler), env, env), env, stallingTickets{d.keeper, d})
}

// count records the result of a workflow, and returns its error.
func (p *pair) count(kind string, err error) error {
	if p.res.Moves == nil {
		p.res.Moves = MoveCounts{}
	}
	if err != nil {
		p.res.Moves[kind+" failed"]++
	} else {
		p.res.Moves[kind+" done"]++
	}
	return err
}

// siteSwitchover moves the shared service or its group, unless the handler would forward or refuse the command.
func (d *daemon) siteSwitchover() {
	w, s := d.h.w, snapshot.SharedNamed((&moveEnv{daemon: d}).SharedNow(), shared)
	r := api.SiteMoveRequest{Order: api.Order{Who: "operator"}, Service: shared, AcceptLoss: w.chance(8)}
	if r.AcceptLoss {
		r.Reason = acceptsLoss
	}
	if s.State != api.SiteHere && !r.AcceptLoss || s.Group == "" && s.Active != "" && s.Active != d.h.name {
		return
	}
	kind := "site switchover"
	if s.Group != "" {
		kind = "group switchover"
	}
	d.command(kind, func(ctx context.Context) error {
		move, err := d.mover.Prepare(ctx, "switchover", r, s, func(step api.Step) { w.log(d.h, "%s", step.Text) })
		if err == nil && w.chance(2) { // the handler's checks take time
			err = d.Sleep(ctx, w.between(0, 3*time.Second))
		}
		if err != nil {
			return err
		}
		_, err = move.Run(ctx, 0)
		return w.place().count(kind, err)
	})
}

// switchover moves the shared service from this node to another one of its site.
func (d *daemon) switchover() {
	h, env := d.h, &moveEnv{daemon: d}
	st, to := env.Snapshot().State(), h.w.anyNode()
	s := st.ServiceByName(shared)
	if s.Lock.Holder.Node != no(h.i) || to == h {
		return
	}
	move := moves.Switchover{Kind: "switchover", Service: s.No, From: st.Member(no(h.i)), Epoch: s.Lock.Epoch,
		Request: api.MoveRequest{Order: api.Order{Who: "operator"}, Service: shared}, Began: env.Now()}
	d.command(move.Kind, func(ctx context.Context) error {
		_, err := d.mover.Switchover(ctx, move, to.name, nil)
		if err == nil && h.w.top[s.No].Epoch <= move.Epoch {
			h.w.fail("a switchover to %s reports success, but epoch %d has not ended", to.name, move.Epoch)
		}
		return h.w.place().count(move.Kind, err)
	})
}

func (d *daemon) observe(a decide.Action) {
	d.wan.observe(a)
	if done, ok := a.(decide.OrderDone); ok && !d.stopped && d.ordered[done.ID] != nil {
		d.ordered[done.ID](done)
	}
}

// moveEnv is the moves.Scheduler, moves.Env and moves.Sites of a simulated daemon.
type moveEnv struct {
	*daemon
}

// Now is monotonic, unlike the host's wall clock.
func (e *moveEnv) Now() time.Time { return time.Unix(1e9, int64(e.h.now())) }

func (e *moveEnv) Snapshot() *snapshot.Snapshot {
	if e.stopped {
		return snapshot.Unavailable(context.Canceled).Snapshot
	}
	return snapshot.Take(e.h.core, snapshot.CopyState(e.h.core.State()), e.h.now(), e.Wall())
}

func (e *moveEnv) Await(ctx context.Context, done func() bool) bool {
	for !done() {
		if e.Wait(ctx, e.Changed()) != nil {
			return false
		}
	}
	return true
}

func (e *moveEnv) Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error) {
	out, err := e.propose(ctx, cmd, func() {})
	if err == nil {
		err = out.Err()
	}
	return out, err
}

func (e *moveEnv) Record(ctx context.Context, who string, event *state.Event) error {
	_, err := e.Commit(ctx, &state.Command{Who: who, Event: event})
	return err
}

func (e *moveEnv) Move(ctx context.Context, o *decide.Order) (result decide.OrderDone, _ error) {
	e.h.w.specNo++
	o.ID = uint64(e.h.w.specNo)
	done := make(chan struct{})
	e.ordered[o.ID] = func(a decide.OrderDone) {
		result = a
		close(done)
		e.wakeReady()
	}
	defer delete(e.ordered, o.ID)
	e.Step(o)
	if err := e.Wait(ctx, done); err != nil {
		return result, err
	}
	return result, result.Err
}

func (e *moveEnv) Patience(string) time.Duration { return 15 * time.Second }

func (e *moveEnv) UntilService(ctx context.Context, name string, _ api.Progress, done func(*api.Service) bool) error {
	ctx, cancel := e.WithTimeout(ctx, e.Patience(name))
	defer cancel()
	for {
		st, err := e.Status(ctx, api.StatusQuery{})
		if err != nil || done(st.Service(name)) {
			return err
		}
		_ = e.Sleep(ctx, 100*time.Millisecond) // Status reports the error
	}
}

// Status reports a service as active if the gate of its holder is open.
func (e *moveEnv) Status(ctx context.Context, _ api.StatusQuery) (*api.Status, error) {
	if err := e.err(ctx); err != nil {
		return nil, err
	}
	st := new(api.Status)
	for _, s := range e.h.core.State().Services {
		out := api.Service{Name: s.Name, State: api.StateStarting, Epoch: uint64(s.Lock.Epoch)}
		if n := s.Lock.Holder.Node; n != 0 {
			holder := e.h.w.hosts[n-1]
			if out.Active = holder.name; holder.gate(s.No).open {
				out.State = api.StateActive
			}
		}
		st.Services = append(st.Services, out)
	}
	return st, nil
}

func (e *moveEnv) Own() string                { return siteNames[e.h.w.place().side] }
func (e *moveEnv) LastSiteMove(string) string { return "" }

func (e *moveEnv) SharedNow() []snapshot.Shared {
	var all []snapshot.Shared
	e.Read(func(c *decide.Core) { all = snapshot.SharedOf(c) })
	for i := range all {
		if s := &all[i]; s.State == api.SiteHere && e.keeper.Standing(s.Name).Waits != "" {
			s.State, s.Active = api.SiteUnconfirmed, ""
		}
	}
	return all
}

func (e *moveEnv) Replica(service string) (moves.Replica, bool) {
	if service != shared || !e.h.w.place().data {
		return nil, false
	}
	return &e.wan, e.h.gate(e.h.sharedVolume().no).open
}

func (e *moveEnv) OwnView(context.Context) *api.SiteStatus {
	view := &api.SiteStatus{Node: e.h.name, Site: e.Own()}
	for _, s := range e.SharedNow() {
		k := survey.CopyOn(&s, view.Site, view.Node)
		if k.State, k.AgeMs, k.Unable = "follows", 0, s.Barred; !k.NoVolumes {
			e.wan.describe(&k)
		}
		view.Services, view.Copies = append(view.Services, s.SiteService), append(view.Copies, k)
	}
	return view
}

// Survey asks all nodes of both sites. Each view is as old as its trip.
func (e *moveEnv) Survey(ctx context.Context) survey.Views {
	return e.surveyOf(ctx, slices.Concat(e.h.w.nodes(), e.h.w.otherSite().nodes()))
}

func (e *moveEnv) SurveyHere(ctx context.Context) survey.Views { return e.surveyOf(ctx, e.h.w.nodes()) }

func (e *moveEnv) surveyOf(ctx context.Context, nodes []*host) survey.Views {
	ctx, cancel := e.WithTimeout(ctx, 1500*time.Millisecond)
	defer cancel()
	w, views := e.h.w, survey.Views{e.h.name: e.OwnView(ctx)}
	if e.err(ctx) != nil {
		return views
	}
	p, wake, waiting := w.place(), e.waker(), true
	for _, to := range nodes {
		if to == e.h || to.w == w && !w.conn(e.h.i, to.i) {
			continue
		}
		answer := func() {
			view := (&moveEnv{daemon: to.daemon.(*daemon)}).OwnView(ctx)
			p.travel(to, e.h, func() {
				if waiting {
					views[to.name] = view
				}
				if len(views) == len(nodes) {
					wake()
				}
			})
		}
		p.travel(e.h, to, func() { to.call(answer) })
	}
	_ = e.block(ctx) // a node that has not answered is missing
	waiting = false
	return views
}

// Call carries a request as JSON to the SiteMover of a node of the other site.
func (e *moveEnv) Call(ctx context.Context, _, node, kind string, request, reply any) error {
	to := e.h.w.otherSite().nodeNamed(node)
	result, err := call(ctx, e.daemon, to, func(send func(func() error)) {
		to.call(func() {
			there := to.daemon.(*daemon)
			there.run(func() {
				out, err := there.answerMove(e.Own(), kind, request)
				if !there.stopped {
					send(func() error { recode(out, reply); return err })
				}
			})
		})
	})
	if err != nil {
		return err
	}
	return result()
}

func (d *daemon) answerMove(from, kind string, request any) (moves.RemoteOutcome, error) {
	if kind == moves.CallTakeGroup {
		var all []moves.Released
		recode(request, &all)
		return d.mover.TakeGroup(d.ctx, from, all)
	}
	var one moves.Released
	recode(request, &one)
	return d.mover.Take(d.ctx, from, one)
}

func recode(from, to any) {
	b, err := json.Marshal(from)
	if err == nil {
		err = json.Unmarshal(b, to)
	}
	if err != nil {
		panic(err)
	}
}
