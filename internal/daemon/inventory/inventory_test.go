package inventory

import (
	"context"
	"encoding/json"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/loss"
)

var show, expect = daemontest.Show, daemontest.Expect

// rig is the surveyor of a, where db is active. b and the remote node x have the same data.
type rig struct {
	*daemontest.Cluster
	local.Services
	ctx      context.Context
	surveyor *Surveyor
	own      *loss.Replica   // nil: db is not set up
	remote   *api.SiteStatus // nil: the call fails
	siteAge  time.Duration
}

func replica(node string, seq uint64) loss.Replica {
	return loss.Replica{Node: node, Reachable: true, HasData: true, Consistent: true, Origin: "db",
		History: replication.History{{Epoch: 1, First: 1}}, Position: cluster.Position{Epoch: 1, Seq: seq}}
}

func active(node string, seq uint64) loss.Replica {
	r := replica(node, seq)
	r.Active = true
	return r
}

func viewOf(seq uint64, inSync bool) *api.SiteStatus {
	r := replica("", seq)
	r.InSync, r.Following = inSync, inSync
	encoded, _ := json.Marshal(r)
	return &api.SiteStatus{Replica: encoded}
}

func newRig(t *testing.T) *rig {
	c := daemontest.New(t, daemontest.Config{Spec: daemontest.TwoSiteDB + daemontest.Web, Guests: "x y"})
	c.Grant("db", "a")
	r := &rig{Cluster: c, ctx: t.Context(), own: new(active("a", 9)), remote: viewOf(9, false)}
	r.surveyor = &Surveyor{Deps{Self: "a", Cluster: c, Local: r, Peers: c.Peers, Sites: r}}
	r.standby(viewOf(9, true))
	return r
}

func (r *rig) standby(view *api.SiteStatus) {
	daemontest.Answer(r.Node("b"), api.OpSiteStatus, view, nil)
}
func (r *rig) Own() string             { return "paris" }
func (r *rig) Unmade(string) string    { return "" }
func (r *rig) Visit(string) site.Visit { return site.Visit{Heard: time.Now().Add(-r.siteAge)} }

func (r *rig) Call(_ context.Context, _, _, _ string, _, reply any) error {
	if r.remote == nil {
		return io.EOF
	}
	*reply.(*api.SiteStatus) = *r.remote
	return nil
}

func (r *rig) Service(string) local.Service {
	if r.own == nil {
		return nil
	}
	return service{replica: *r.own}
}

type service struct {
	local.Service
	replica loss.Replica
}

type copies struct {
	local.Copies
	replica loss.Replica
}

func (s service) Copies() local.Copies                { return copies{replica: s.replica} }
func (c copies) Replica(context.Context) loss.Replica { return c.replica }

func TestOnlyAReplicaThatReportsItsStateIsReachable(t *testing.T) {
	of := func(node string) func(string, func(*rig), ...string) {
		return daemontest.Cases(t, newRig, func(r *rig) string {
			inv := r.surveyor.Inventory(r.ctx, "db")
			synctest.Wait()
			return show(inv.Find(node), "open:", r.Node("b").OpenConnections())
		})
	}
	damaged := &api.SiteStatus{Replica: []byte(`{"reachable":true,"position":1}`)}
	when := of("a")
	when("own", nil, "Site:paris Node:a Reachable:true", "Active:true InSync:true Holder:true")
	when("not set up", func(r *rig) { r.own = nil }, "Why:the service is not set up", "!Reachable:")
	when("rebooted", func(r *rig) { r.EditService("db", func(s *state.Service) { s.Lock.Boots[0].Boot = cluster.BootID{9} }) }, "Reachable:true", "!InSync:")

	const onlyLogged = "{Site:paris Node:b InSync:true}"
	older := func(nodes ...api.VolumeNode) func(*rig) {
		return func(r *rig) {
			r.standby(new(api.SiteStatus))
			daemontest.Answer(r.Node("b"), api.OpVolume, &api.VolumeAnswer{InSync: []string{"b"}, Nodes: nodes}, nil)
		}
	}
	when = of("b")
	when("standby", nil, "Node:b Reachable:true", "InSync:true", "open: 0")
	when("its log is behind", func(r *rig) { r.SetInSync("db", "a") }, "Reachable:true", "!InSync:")
	when("lost", func(r *rig) { r.Down("b") }, onlyLogged)
	when("damaged answer", func(r *rig) { r.standby(damaged) }, onlyLogged)
	when("older version fails", func(r *rig) { r.standby(new(api.SiteStatus)) }, onlyLogged)
	when("older version", older(api.VolumeNode{Node: "b", Role: "standby", Position: api.Position{Sequence: 4}}), "Seq:4",
		"Following:true InSync:true")
	when("older version without the service", older(), "not set up", "!Reachable:")
	when("older version that is fenced", older(api.VolumeNode{Role: "fenced"}), "not ready", "!Reachable:")

	olderSite := func(state string) func(*rig) {
		return func(r *rig) {
			r.remote = &api.SiteStatus{Node: "x", Copies: []api.SiteCopy{{Service: "db", Node: "x", State: state, SetAside: []api.SiteAside{{Set: "s1"}}}}}
		}
	}
	when = of("x")
	when("remote", nil, "Site:lyon Node:x Reachable:true")
	when("site lost", func(r *rig) { r.siteAge = time.Minute }, "{Site:lyon Node:x}")
	when("call fails", func(r *rig) { r.remote = nil }, "{Site:lyon Node:x}")
	when("damaged remote answer", func(r *rig) { r.remote = damaged }, "{Site:lyon Node:x}")
	when("older site", olderSite("follows"), "Following:true Divergent:[{Name:s1}]")
	when("older site in a resync", olderSite("resync"), "no consistent state", "!Reachable:")
	of("y")("not in the spec", nil, "nil")
	of("lyon")("owner not linked", func(r *rig) {
		r.MoveAway("db")
		r.Edit(func(st *state.State) { st.Guests = nil })
		r.siteAge = time.Minute
	}, "that site is not linked")
}

func TestALocalInventoryDoesNotAskTheOtherSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRig(t).surveyor
		expect(t, show(s.LocalInventory(t.Context(), "db")), "Node:a Reachable:true", "Node:b Reachable:true",
			"{Site:lyon Node:x}")
		expect(t, show(s.ServicesWithReplica(func(r loss.Replica) bool { return r.Node == "b" })), "[db]")
	})
}

func TestAnInventoryWaitsOnlyForAServiceThatIsStarting(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		began := time.Now()
		return show(r.surveyor.Inventories(r.ctx, []string{"db", "web"}), "after", time.Since(began).Round(time.Second))
	})
	when("active", nil, "[{Service:db Replicas:", "{Service:web}] after 0s")
	when("starting", func(r *rig) { r.own.Active = false }, "after 5s")
}

func TestRiskOfAMoveAndOfAStop(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		return show(r.surveyor.MoveRisk(r.ctx, Move{"db", "a", "b"}, Move{"web", "a", "b"}),
			r.surveyor.StopWarnings(r.ctx, "db", "web"))
	})
	when("in sync", nil, "Verdict:nothing} []")
	when("behind", func(r *rig) { r.remote = viewOf(5, false); r.standby(r.remote) },
		"Operations:4", "Verdict:lost", "a may remain the only node")
}
