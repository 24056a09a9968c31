package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/local"
	wan "github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/server"
)

// This file shows the handlers a simulated machine: its services, its replicas and its WAN link.

type localServices struct {
	local.Services
	n *apiNode
}

func (localServices) BeingMade(string) bool               { return false }
func (localServices) Unmade(string) string                { return "" }
func (localServices) SetupError(cluster.ServiceNo) string { return "" }
func (localServices) Retry()                              {}

func (l localServices) Service(name string) (out local.Service) {
	l.n.read(func() {
		m := l.n.m
		if s := m.core.State().ServiceByName(name); s != nil && (s.Lock.Eligible.Has(no(m.i)) || m.gate(s.No).open) {
			out = localService{n: l.n, spec: m.core.State().Compiled().Service(name), v: m.volume(s.No)}
		}
	})
	return out
}

type localService struct {
	local.Service
	n    *apiNode
	spec *cluster.ServiceSpec
	v    *volume
}

func (s localService) Spec() *cluster.ServiceSpec { return s.spec }
func (s localService) IsSettled() bool            { return true }
func (s localService) WhyUnwell() string          { return s.WhyUnready() }
func (s localService) Report(string) local.Report {
	return local.Report{Spec: s.spec, Down: s.WhyUnready()}
}

func (s localService) IsActive() (yes bool) {
	s.n.read(func() { yes = s.n.m.gate(s.v.no).open })
	return yes
}

func (s localService) WhyUnready() (why string) {
	s.n.read(func() {
		if s.n.m.broken[s.spec.Name] {
			why = "its program is missing"
		}
	})
	return why
}

func (s localService) Copies() local.Copies {
	if !s.spec.HasData() {
		return nil
	}
	return localReplica{n: s.n, v: s.v, service: s.spec.Name}
}

type localReplica struct {
	local.Copies
	n       *apiNode
	v       *volume
	service string
}

func (localReplica) Refresh(context.Context)     {}
func (localReplica) ResyncProgress() int64       { return 0 }
func (localReplica) HandOverLeft() (int64, bool) { return 0, false }

func (r localReplica) Leads() (yes bool) {
	r.n.read(func() { yes = r.v.leads != 0 })
	return yes
}

func (r localReplica) Status() (st server.Status, _ time.Duration, _ string) {
	r.n.read(func() {
		if st.Role, st.Pos = "standby", r.v.position(); r.v.leads != 0 {
			st.Role = "active"
			for _, g := range r.n.m.core.State().Guests {
				lag := r.n.s.d.named(g.Name).lag(r.service)
				st.Remotes = append(st.Remotes, cluster.Copy{Member: g.No, Connected: lag < 2*machineTick, AgeMs: lag.Milliseconds()})
			}
		}
	})
	return st, 0, ""
}

func (m *machine) lag(service string) time.Duration { return time.Duration(m.w.t - m.fedAt[service]) }

func (r localReplica) Standing(context.Context) (s data.Standing) {
	r.n.read(func() {
		s.Pos, s.Age, s.AgeKnown = r.v.position(), r.n.m.lag(r.service), r.n.m.fedAt[r.service] != 0
		s.Following = s.Age < 2*machineTick
		if s.Fed = s.Following; r.v.fs.failed {
			s = data.Standing{WhyNot: "I/O error"}
		} else if s.Pos.Seq == 0 {
			s.WhyNot = "it has not received any data yet"
		}
	})
	return s
}

func (r localReplica) Replica(context.Context) loss.Replica {
	out := loss.Replica{Why: "I/O error"}
	r.n.read(func() {
		m, v := r.n.m, r.v
		if v.fs.failed {
			return
		}
		out = loss.Replica{Reachable: true, HasData: len(v.ops) > 0, Consistent: true, Origin: "origin", JournalFrom: 1, Active: v.leads != 0}
		out.Following = m.lag(r.service) < 2*machineTick || slices.ContainsFunc(m.w.hosts, func(h *host) bool {
			s := h.volume(v.no).conns[no(m.i)]
			return h.up && s != nil && s.open && !s.dead
		})
		out.History, out.Position = v.journal()
	})
	return out
}

// journal numbers the writes as a real journal does, in which each turn begins with a mark that is no write.
func (v *volume) journal() (h replication.History, last cluster.Position) {
	for _, o := range v.ops {
		if o.pos.Epoch != last.Epoch || o.pos.Gen != last.Gen {
			last = cluster.Position{Epoch: o.pos.Epoch, Gen: o.pos.Gen, Seq: last.Seq + 1}
			h = h.Add(last)
		}
		last.Seq++
	}
	return h, last
}

func (v *volume) position() cluster.Position {
	_, last := v.journal()
	return last
}

func (r localReplica) Near(ctx context.Context, node string, _ time.Duration) error {
	return r.n.await(ctx, r.n.when(func() bool { return r.n.s.d.named(node).lag(r.service) < 2*machineTick }))
}

func (r localReplica) HandTo(node string) func() (cluster.Position, error) {
	return func() (last cluster.Position, err error) {
		err = errNotHandedOver
		r.n.read(func() {
			if last = r.v.position(); r.v.drained && r.n.s.d.named(node).replica(r.service).position() == last {
				err = nil
			}
		})
		return last, err
	}
}

// wanEnd simulates a node's link with the other site. Sites is only the registry of its handlers.
type wanEnd struct {
	*wan.Sites
	n *apiNode
}

func newWANEnd(n *apiNode) *wanEnd { return &wanEnd{wan.New(nil, wan.Config{Log: discard}), n} }

func (e *wanEnd) Own() string                     { return e.n.m.at.name }
func (e *wanEnd) GuestsFrom(string) []state.Guest { return e.n.Snapshot().State().Guests }

func (e *wanEnd) Visits() (all []wan.Visit) {
	for _, c := range e.n.s.d.sites {
		if c != e.n.m.at {
			all = append(all, e.Visit(c.name))
		}
	}
	return all
}

func (e *wanEnd) Visit(site string) wan.Visit {
	v, m := wan.Visit{Site: site, Cluster: site, Told: new(wan.Told)}, e.n.m
	e.n.read(func() {
		for _, far := range m.at.remoteNodes() {
			if m.reaches(far) {
				v.Connected = append(v.Connected, far.name)
			}
			if at := m.lastHeard(far); at.After(v.Heard) {
				v.Heard = at
			}
		}
		for service, held := range m.heldFar {
			v.Told.Blocks = append(v.Told.Blocks, wan.Block{Service: service, Held: held})
		}
	})
	return v
}

func (m *machine) lastHeard(far *machine) time.Time {
	if t, ok := m.heard[far.name]; ok {
		return bubbleEpoch.Add(time.Duration(t) - quantum)
	}
	return time.Time{}
}

func (e *wanEnd) Heard(id cluster.NodeID) (at time.Time) {
	e.n.read(func() {
		for _, far := range where(e.n.s.d.machines, func(m *machine) bool { return m.id == id }) {
			at = e.n.m.lastHeard(far)
		}
	})
	return at
}

// remote returns a reachable node of the other site, or nil. If name is "", any node will do.
func (n *apiNode) remote(name string) *apiNode {
	return n.peer(func(m *machine) bool { return m.at != n.m.at && (name == "" || m.name == name) })
}

func (e *wanEnd) Call(ctx context.Context, site, node, kind string, request, reply any) error {
	if node == "" && slices.ContainsFunc(e.Visit(site).Connected, func(node string) bool { return e.Call(ctx, site, node, kind, request, reply) == nil }) {
		return nil
	}
	to := e.n.remote(node)
	if to == nil {
		return wan.ErrUnreached
	}
	handlers := exposed(reflect.ValueOf(to.wan.Host).Elem().FieldByName("handlers")).Interface().(map[string]wan.Handler)
	answer, err := handlers[kind](ctx, wan.Caller{Site: e.Own(), Node: e.n.m.name}, must(json.Marshal(request)))
	if err == nil && reply != nil {
		recode(answer, reply)
	}
	return err
}

// ticketEnv implements tickets.Env and tickets.Arbiter.
type ticketEnv struct{ *apiNode }

func (e ticketEnv) Read(f func(*decide.Core))                            { e.read(func() { f(e.m.core) }) }
func (e ticketEnv) Now() cluster.Instant                                 { return e.m.clock(int64(time.Since(bubbleEpoch))) }
func (e ticketEnv) Linked() bool                                         { return true }
func (e ticketEnv) Connected(site string) []string                       { return e.wan.Visit(site).Connected }
func (e ticketEnv) Wall() time.Time                                      { return time.Now() }
func (e ticketEnv) Go(f func())                                          { go f() }
func (e ticketEnv) Wait(ctx context.Context, done <-chan struct{}) error { return e.await(ctx, done) }

func (e ticketEnv) WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, d)
}

func (e ticketEnv) AskSite(ctx context.Context, _, node string, questions []ticket.Question) ([]ticket.Answer, error) {
	if to := e.remote(node); to != nil && (commit.RealClock{}).Sleep(ctx, quantum) == nil {
		return to.keeper.Answer(ctx, e.m.at.name, questions)
	}
	return nil, wan.ErrUnreached
}

func (e ticketEnv) Ask(_ context.Context, _ string, questions []ticket.Question) (answers []ticket.Answer, _ error) {
	d := e.s.d
	err := e.change(fmt.Sprint(questions), func() {
		for _, q := range questions {
			now := cluster.Instant(e.m.w.t)
			if d.registers[q.Service] == nil {
				d.registers[q.Service] = ticket.OpenRegister(ticket.Kept{}, now, 1)
			}
			if !d.arbiterDown {
				answers = append(answers, d.registers[q.Service].Answer(now, q))
			}
		}
	})
	return answers, err
}

func (localService) Database() local.Database { return nil }
