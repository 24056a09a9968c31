package member

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/placement"
	"github.com/hanode/hanode/internal/test/socketstest"
)

func TestACalmClusterPinsAProfileAndLetsTheWitnessLead(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, w := trio(t, configured(func(c *Config) {
			c.Slow, c.Lateness = func() time.Duration { return time.Millisecond }, &lateness{samples: minLateness}
		}))
		spec := *webSpec
		spec.Profile, spec.Lease = "auto", 0
		a.apply(t, &spec)
		began := time.Now()
		eventually(t, "a profile is pinned", func() bool { return a.state().Pinned == "normal" })
		if st := a.state(); !strings.Contains(st.Decision(st.LastDecision).Sentence, "ruled out because a cannot use real-time") {
			t.Errorf("the decision is %+v", st.Decision(st.LastDecision))
		}
		expect(t, "successor of a", a.m.place.Heir(), b.m.serverID)
		eventually(t, "w leads", w.leads)
		expect(t, "the cluster was calm for long enough", time.Since(began) >= placement.Calm, true)
		eventually(t, "a has no successor", func() bool { return a.m.place.Heir() == "" })

		p := place{m: a.m, rtt: map[cluster.NodeID]*slowest{b.m.id: roundTrip(time.Second), {9}: roundTrip(time.Second)}}
		p.trips()
		expect(t, "reachable members, and the worst round trip to b", values(len(p.rtt), p.rtt[b.m.id].max()), "[2 1s]")
		expect(t, "round trip to w", p.rtt[w.m.id].max() > 0, true)
		p.look()
		expect(t, "a and b are active", values(p.view.Members[0].Active, p.view.Members[1].Active), "[true false]")
	})
}

func roundTrip(d time.Duration) *slowest {
	s := new(slowest)
	s.add(d)
	return s
}

func TestACommitTakesAnFsyncAndARoundTrip(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		const ms = time.Millisecond
		st := idle(t).listed("b", "c", "d", "e").state()
		p := place{rtt: map[cluster.NodeID]*slowest{{2}: roundTrip(30 * ms), {3}: roundTrip(10 * ms), {4}: roundTrip(20 * ms)}}
		var got []time.Duration
		for i := range st.Members {
			got = append(got, p.commitTime(st, 1, &st.Members[i], map[cluster.MemberNo]time.Duration{1: ms, 2: 2 * ms, 3: 3 * ms, 5: ms}))
		}
		expect(t, "commit times", got, "[11ms 32ms 13ms 0s 0s]")
	})
}

func TestALeaderWithAHungDiskPrefersAStandbyAsItsSuccessor(t *testing.T) {
	p := place{m: &Member{serverID: "self"}}
	p.view.Members = []placement.Member{{ServerID: "self", Reachable: true}, {ServerID: "down", Standby: true}}
	expect(t, "successor", p.preferred(), "")
	for _, better := range []placement.Member{{ServerID: "active", Role: cluster.RoleNode, Active: true, Standby: true},
		{ServerID: "witness", Role: cluster.RoleWitness}, {ServerID: "spare", Role: cluster.RoleNode},
		{ServerID: "standby", Role: cluster.RoleNode, Standby: true}} {
		better.Reachable = true
		p.view.Members = append(p.view.Members, better)
		expect(t, "successor", p.preferred(), better.ServerID)
	}
}
