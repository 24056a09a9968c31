package member

import (
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/gossip"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/socketstest"
)

func TestAMemberReportsItsOwnHealth(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		late, note := &lateness{samples: minLateness - 1}, ""
		a := idle(t, configured(func(c *Config) { c.Lateness, c.Note = late, func() (string, bool) { return note, true } }))
		h := a.listed("b", "w").m.Health()[0]
		expect(t, "links up and down, lateness, degraded", values(h.LinksUp, h.LinksDown, h.Lateness, h.Degraded), "[0 2 0s false]")
		late.samples, note = minLateness, "the disk is slow"
		time.Sleep(healthEvery)
		h = a.m.Health()[0]
		expect(t, "lateness, degraded, note", values(h.Lateness, h.Degraded, h.Note), "[1ms true the disk is slow]")
	})
}

func TestGossipFollowsTheKeysInTheLog(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, _ := trio(t)
		old, next := a.state().GossipKeys[0].Key, newGossipKey()
		for _, step := range []string{state.KeyAdd, state.KeyUse, state.KeyDrop} {
			a.commit(state.Command{KeyChange: &state.KeyChange{Step: step, Key: next}})
			for range membership.KeysFollow / time.Second {
				time.Sleep(time.Second)
				for _, h := range b.m.Health() {
					expect(t, "a member counts as dead", h.Known && !h.Alive, false)
				}
			}
			b.m.health.mu.Lock()
			ring := b.m.health.gossip
			b.m.health.mu.Unlock()
			switch step {
			case state.KeyAdd:
				must(t, ring.Use(next), ring.Use(old))
			case state.KeyUse:
				wantFailure(t, ring.Drop(next), "primary key")
			case state.KeyDrop:
				wantFailure(t, ring.Use(old), "not in the keyring")
			}
		}
		expect(t, "warnings", b.logged("cannot update the gossip keys"), 0)
	})
}

func TestAnInvalidGossipKeyDoesNotStopTheMember(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed()
		must(t, a.m.health.run(t.Context()))
		expect(t, "warnings", a.logged("cannot share health information"), 1)
		port := newGossipPort(a.m.Mesh()) // it would panic if the first one were still open
		defer port.Close()
		wantFailure(t, port.SendTo(cluster.NodeID{9}, nil), "unknown member")
		wantFailure(t, errOf(port.Dial(t.Context(), cluster.NodeID{9})), "unknown member")
	})
}

func TestTheClockOfEachMemberIsRemembered(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		h := &idle(t).m.health
		for n := range byte(3) {
			h.changed(gossip.MemberHealth{Node: cluster.NodeID{n}, Alive: true, Health: gossip.Health{Wall: 1}})
		}
		expect(t, "clocks", len(h.clocks), 3)
	})
}

func TestALinkIsDownAfterFourHeartbeatsOfTheProfile(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		b := a.add("b")
		a.apply(t, &cluster.Spec{Profile: "wan"})
		time.Sleep(3 * time.Second)
		b.m.ep.Close()
		time.Sleep(400 * time.Millisecond)
		expect(t, "up after 400 ms", a.m.reaches(b.m.id), true)
		time.Sleep(2 * time.Second)
		expect(t, "up after 2.4 s", a.m.reaches(b.m.id), false)
		wantFailure(t, b.exit(), "closed")
	})
}

// The replicator queries a steady database rarely, and relies on Silent to notice a failed standby sooner.
func TestAMemberIsSilentWhileItsHeartbeatIsOverdue(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		b := a.add("b")
		a.apply(t, &cluster.Spec{Profile: "wan"})
		time.Sleep(3 * time.Second)
		expect(t, "silent while b runs", a.m.Silent(), cluster.SetOf())
		b.stop()
		time.Sleep(2 * time.Second)
		expect(t, "silent after b has stopped", a.m.Silent(), cluster.SetOf(2))
		b.start()
		time.Sleep(3 * time.Second)
		expect(t, "silent after b has returned", a.m.Silent(), cluster.SetOf())
	})
}

func TestGossipDatagramsArriveUntilThePortIsClosed(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed("b")
		go a.m.ep.Run(t.Context())
		b := idle(t, configured(func(c *Config) {
			c.Dir.Identity.ClusterID, c.Dir.Identity.NodeID = a.m.ident.ClusterID, cluster.NodeID{2}.String()
			must(t, os.RemoveAll(c.Dir.Path+"/raft"))
		})).m.Mesh()
		b.SetPeers([]link.Peer{a.m.Mesh().Self()})
		port := newGossipPort(a.m.Mesh())
		for range 2 {
			must(t, b.Gossip().Send(a.m.id, []byte("hello")))
			time.Sleep(2 * socketstest.Delay)
			expect(t, "packets", len(port.Packets()), 1)
			must(t, port.Close())
		}
	})
}
