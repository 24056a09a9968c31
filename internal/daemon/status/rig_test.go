package status

import (
	"cmp"
	"context"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/tickets"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/server"
)

var show, result, expect = daemontest.Show, daemontest.Result, daemontest.Expect

// rig is the reporter of node a, with fakes for what that node observes. db is active on a.
type rig struct {
	*daemontest.Cluster
	local.Services
	t        *testing.T
	reporter *Reporter

	links      []link.LinkState
	health     []membership.Health
	alarms     []notify.Standing
	failures   []api.VerifyFinding
	here       *localService
	recreating bool
	setupError string
	ticketWait string
	replicas   []loss.Replica
	slow       time.Duration // how long an inventory takes

	survey    api.SiteStatus
	surveys   atomic.Int64
	siteDown  bool
	heldThere bool
}

func newRig(t *testing.T) *rig { return rigOf(t, daemontest.Config{Spec: daemontest.DB}) }

// newSiteRig gives db a current replica on x at lyon.
func newSiteRig(t *testing.T) *rig {
	r := rigOf(t, daemontest.Config{Spec: daemontest.TwoSiteDB, Guests: "x"})
	r.survey.Services = []api.SiteService{{Name: "db", State: api.SiteHere, Holder: "paris"}}
	r.survey.Copies = []api.SiteCopy{{Service: "db", Site: "lyon", Node: "x", State: "follows"}}
	r.reporter.SurveySitesWith(func(context.Context) *api.SiteStatus {
		r.surveys.Add(1)
		time.Sleep(10 * time.Millisecond)
		return &r.survey
	})
	return r
}

func rigOf(t *testing.T, cfg daemontest.Config) *rig {
	c := daemontest.New(t, cfg)
	c.Grant("db", "a")
	r := &rig{Cluster: c, t: t}
	for _, m := range c.State().Members[1:] {
		r.links = append(r.links, link.LinkState{Peer: m.ID, Name: m.Name, Via: netip.MustParseAddrPort(m.Addrs[0]), Up: true})
	}
	r.reporter = &Reporter{Deps: Deps{Self: "a", ClusterName: "from-disk", Cluster: c, News: c, Local: r, Peers: c.Peers,
		Replicas: r, Points: r, Verifier: r, Member: r, Mesh: r, Raft: r, Sites: r, Tickets: r,
		ActiveAlarms: func() []notify.Standing { return r.alarms }}}
	return r
}

func (r *rig) BeingMade(string) bool                 { return r.recreating }
func (r *rig) SetupError(cluster.ServiceNo) string   { return r.setupError }
func (r *rig) ArchiveSummary(string) api.Archive     { return api.Archive{Node: "a", State: "recording"} }
func (r *rig) BlockingFailures() []api.VerifyFinding { return r.failures }
func (r *rig) Health() []membership.Health           { return r.health }
func (r *rig) Unreachable() []string                 { return []string{"192.0.2.1"} }
func (r *rig) Links() []link.LinkState               { return r.links }
func (r *rig) Leader() (string, bool, uint64)        { return "", true, 7 }
func (r *rig) Standing(string) tickets.Standing      { return tickets.Standing{Waits: r.ticketWait} }

func (r *rig) Service(string) local.Service {
	if r.here == nil {
		return nil
	}
	return r.here
}

func (r *rig) LocalInventory(context.Context, string) loss.Inventory {
	time.Sleep(r.slow)
	return loss.Inventory{Replicas: r.replicas}
}

func (r *rig) Visit(string) site.Visit {
	v := site.Visit{Heard: time.Now(), Told: &site.Told{Blocks: []site.Block{{Service: "db", Held: r.heldThere}}}}
	if r.siteDown {
		v.Heard = v.Heard.Add(-time.Minute)
	}
	return v
}

type localService struct {
	local.Service
	report local.Report
	copies local.Copies
}

func (s *localService) Report(string) local.Report { return s.report }
func (s *localService) Copies() local.Copies       { return s.copies }

type localCopies struct {
	local.Copies
	status server.Status
	why    string
}

func (c localCopies) Status() (server.Status, time.Duration, string) { return c.status, 0, c.why }

func (r *rig) status() *api.Status {
	st, err := r.reporter.Status(r.t.Context(), api.StatusQuery{})
	if err != nil {
		r.t.Fatal(err)
	}
	return st
}

func (r *rig) showDB() string { return show(r.status().Service("db")) }

func (r *rig) edit(change func(*state.Service)) { r.EditService("db", change) }
func (r *rig) spec(lines ...string)             { r.ApplySpec(daemontest.Service("db", lines...)) }
func (r *rig) answer(st api.Status)             { daemontest.Answer(r.Node("b"), api.OpStatus, &st, nil) }
func (r *rig) drain(node string)                { r.EditMember(node, func(m *state.Member) { m.Drained = true }) }

const volume = `volume "data" { path = "/srv/db" }`

func (r *rig) desire(want string) {
	until := time.Now().Add(time.Hour).UnixMilli()
	r.Apply(&state.Command{Who: "alice", Desired: &state.Desired{Service: "db", Want: want, Until: until}})
}

func (r *rig) decide(d state.Decision) uint64 {
	d.Service = cmp.Or(d.Service, "db")
	return r.Apply(&state.Command{Decision: &d}).Decision
}

// recordMove records the last move of db.
func (r *rig) recordMove(d state.Decision) {
	id := r.decide(d)
	r.edit(func(s *state.Service) { s.LastMove = id })
}

func (r *rig) raise(code, object, text string) {
	a := alarm.Alarm{Code: code, Object: object, Text: text, Severity: "crit"}
	r.alarms = append(r.alarms, notify.Standing{Alarm: notify.Alarm{Alarm: a, Since: time.Now()}, Listed: true})
}

func (r *rig) unhealthy(node string) {
	r.SetReport("db", node, func(p *decide.Report) { p.Unhealthy = true })
}
func (r *rig) unready(node string) {
	r.SetReport("db", node, func(p *decide.Report) { p.Ready = false })
}
func (r *rig) neverStarted() {
	r.edit(func(s *state.Service) { s.Lock.Epoch, s.Lock.Holder = 0, lock.Holder{} })
}

// loseActive makes b the active node, and then unreachable.
func (r *rig) loseActive() {
	r.Grant("db", "b")
	r.Down("b")
}

// partition separates a from b. The witness reaches both.
func (r *rig) partition() {
	r.Down("b")
	r.Step(decide.Received{From: 3, Frame: &decide.Beat{Inc: 1, Heard: []decide.Heard{{No: 1}, {No: 2}}}})
}

// away has lyon serve db.
func (r *rig) away() {
	r.MoveAway("db")
	r.heldThere = true
	r.survey.Services[0] = api.SiteService{Name: "db", State: api.SiteAway, Holder: "lyon", Term: 1,
		Serving: &api.Serving{Node: "x", State: api.StateActive, Protection: api.Protected}}
	r.survey.Copies[0].Site, r.survey.Copies[0].Node = "paris", "a"
}

func (*localService) Database() local.Database { return nil }
