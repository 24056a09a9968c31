package snapshot_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

func twoSites(t *testing.T) *daemontest.Cluster {
	c := daemontest.New(t, daemontest.Config{Guests: "x y z", Spec: daemontest.Web + strings.Replace(daemontest.TwoSiteDB, `"x"`, `"y", "x"`, 1)})
	c.Grant("db", "a")
	return c
}

func TestWhatTheLogSaysAboutAServiceWithTwoSites(t *testing.T) {
	type rig = *daemontest.Cluster
	when := daemontest.Cases(t, twoSites, func(c rig) string {
		s := snapshot.SharedNamed(c.Shared(), "db")
		s.Spec = nil
		return daemontest.Show(s)
	})
	edit := func(change func(*state.Service)) func(rig) { return func(c rig) { c.EditService("db", change) } }
	phase := func(p ticket.Phase) func(rig) { return edit(func(s *state.Service) { s.Lock.Ticket.Phase = p }) }
	when("here", nil, "State:here Holder:paris Home:paris Other:lyon Active:a Failover:manual", "Remote:{Site:lyon",
		"SpareNodes:[y x] InSync:[a b]",
		"Candidates:[a b] LastActive:a LastActiveUp:true", "!Barred:", "!Release:")
	when("automatic", edit(func(s *state.Service) { s.Lock.Ticket.Mode = ticket.Automatic }), "Failover:automatic")
	when("standby behind", func(c rig) { c.SetInSync("db", "a") }, "Candidates:[a]")
	when("standby distrusted", func(c rig) {
		c.SetReport("db", "b", func(r *decide.Report) { r.Replica = cluster.ReplicaDistrusted })
	}, "Candidates:[a]")
	rebooted := edit(func(s *state.Service) {
		for i := range s.Lock.Boots {
			s.Lock.Boots[i].Boot[0]++
		}
	})
	when("power loss", rebooted, "Candidates:[a b]")
	when("power loss, and a node has left the service", func(c rig) {
		rebooted(c)
		c.EditService("db", func(s *state.Service) { s.Lock.Eligible = cluster.MemberSet(0).With(s.Lock.Holder.Node) })
	}, "!Candidates:")
	when("no data", func(c rig) {
		c.ApplySpec(daemontest.Service("db", `remote "lyon" { nodes = ["x"] }`))
		c.SetInSync("db")
	}, "NoVolumes:true", "Candidates:[a b]")
	when("active node lost", func(c rig) { c.Grant("db", "b"); c.Down("b") },
		"Candidates:[a] LastActive:b", "!Active:", "!LastActiveUp:")
	when("released before", func(c rig) {
		values := map[string]string{"released_at": "term 2, epoch 3, generation 4, operation 5"}
		c.Apply(&state.Command{Decision: &state.Decision{Service: "db", Values: values}})
	}, "Release:{Term:2 Last:{Epoch:3 Generation:4 Sequence:5}}")
	when("leaving", phase(ticket.Leaving), "State:moving")
	when("away", func(c rig) { c.MoveAway("db") }, "State:away Holder:lyon", "SpareNodes:[a b]", "Conceded:", "!Barred:")
	when("away without quorum", func(c rig) { c.MoveAway("db"); c.Down("b", "w") },
		"Barred:its site has no quorum", "!Conceded:")
	when("owner unknown", phase(ticket.Blank), "Barred:its site does not know yet")
	when("taken over", phase(ticket.Away), "Barred:a was the last active node")
	when("drained", func(c rig) { c.EditMember("a", func(m *state.Member) { m.Drained = true }) }, "Barred:it is drained")
	when("stopped", edit(func(s *state.Service) { s.Stopped = true }), "Barred:the service is stopped", "Resting:true")
	when("held", edit(func(s *state.Service) { s.Lock.Held = true }), "Barred:the service is held", "Resting:true")
}

func TestTenantNamesTheActiveNode(t *testing.T) {
	s := twoSites(t).Snapshot()
	db, web := s.Tenant("db"), s.Tenant("web")
	daemontest.Expect(t, daemontest.Show(db.Name(), db.Nodes, web.Name()), "a [a b] nobody")
}

func TestAnIdleWorkerWaitsForTheNextLogEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := twoSites(t), time.Now()
		time.AfterFunc(time.Second, func() { c.Grant("db", "b") })
		snapshot.IdleUnless(t.Context(), c, func() bool { return true })
		busy := time.Since(began)
		snapshot.IdleUnless(t.Context(), c, func() bool { return false })
		if idle := time.Since(began); busy != 0 || idle != time.Second {
			t.Errorf("a busy worker waited %v and an idle one %v, want 0s and 1s", busy, idle)
		}
	})
}
