package decide

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

// network lists, for each member, the members whose frames it receives.
type network [6]cluster.MemberSet

func allNetworks(size cluster.MemberNo, oneWay bool) []network {
	all := []network{{}}
	for x := a; x <= size; x++ {
		for y := a; y <= size; y++ {
			if x == y || x > y && !oneWay {
				continue
			}
			for _, net := range all {
				if net[x] = net[x].With(y); !oneWay {
					net[y] = net[y].With(x)
				}
				all = append(all, net)
			}
		}
	}
	return all
}

func (net network) beat(from cluster.MemberNo) *Beat {
	beat := &Beat{Inc: 1}
	for _, n := range net[from].List() {
		beat.Heard = append(beat.Heard, Heard{No: n})
	}
	return beat
}

// votersState has its active nodes first and its witnesses last.
func votersState(size, witnesses, active cluster.MemberNo) *state.State {
	st := new(state.State)
	var servers []string
	for n := a; n <= size; n++ {
		m := state.Member{No: n, ID: id(n), Name: fmt.Sprint(n), Role: cluster.RoleNode}
		if n > size-witnesses {
			m.Role = cluster.RoleWitness
		}
		st.Members, servers = append(st.Members, m), append(servers, m.ServerID())
		if n <= active {
			s := state.Service{No: cluster.ServiceNo(n)}
			s.Lock.Holder.Node = n
			st.Services = append(st.Services, s)
		}
	}
	st.VotersChanged(servers)
	return st
}

// transfersAt delivers the heartbeats of a network, and returns the member that the leader transfers to, or 0.
func (net network) transfersAt(c *Core, now cluster.Instant) cluster.MemberNo {
	c.now = now
	for _, n := range net[c.self].List() {
		c.receive(n, net.beat(n))
	}
	c.standAside(c.view())
	if x := find[Transfer](c.take()); x != nil {
		return x.To
	}
	return 0
}

// successor uses a copy of the core, so that no backoff can hide a cycle.
func (net network) successor(c Core) cluster.MemberNo {
	if to := net.transfersAt(&c, ms); to != 0 {
		return to
	}
	return net.transfersAt(&c, ms.Add(indirectFor))
}

func TestModelLeadershipSettles(t *testing.T) {
	for size := w; size <= 5; size++ {
		networks := allNetworks(size, size < 5)
		for witnesses := range cluster.MemberNo(3) {
			for active := range size - witnesses + 1 {
				if err := settles(votersState(size, witnesses, active), networks); err != nil {
					t.Errorf("%d members, %d witnesses, %d active: %v", size, witnesses, active, err)
				}
			}
		}
	}
}

func settles(st *state.State, networks []network) error {
	var cores []*Core
	for _, m := range st.Members {
		cores = append(cores, New(Config{ID: m.ID, Role: m.Role}, ms, st))
	}
	transfers := 0
	for _, net := range networks {
		var next [len(net)]cluster.MemberNo
		for _, c := range cores {
			if next[c.self] = net.successor(*c); next[c.self] != 0 {
				transfers++
			}
		}
		for _, n := range next {
			for range cores {
				n = next[n]
			}
			if n != 0 {
				return fmt.Errorf("the transfers %v form a cycle in the network %v", next[1:], net[1:])
			}
		}
	}
	if transfers == 0 {
		return fmt.Errorf("none of %d networks caused a transfer", len(networks))
	}
	return nil
}

// Members 1 and 2 cannot reach each other. Members 3 and 4 reach all.
func oneLinkDown() (network, *Core) {
	return network{1: cluster.SetOf(3, 4), 2: cluster.SetOf(3, 4), 3: cluster.SetOf(1, 2, 4), 4: cluster.SetOf(1, 2, 3)},
		New(Config{ID: id(a)}, ms, votersState(4, 0, 1))
}

func TestFailedTransfersBackOffAndTryOtherVoters(t *testing.T) {
	net, c := oneLinkDown()
	var targets []cluster.MemberNo
	for now := ms; now < ms.Add(10*time.Minute); now += 100 * ms {
		if to := net.transfersAt(c, now); to != 0 {
			targets = append(targets, to)
			c.dropMoves() // the failed election deposes the leader, which is elected again
		}
	}
	if len(targets) < 4 || len(targets) > 16 || !slices.Contains(targets[:2], 4) {
		t.Errorf("%d transfers in ten minutes, starting with %v", len(targets), targets[:min(4, len(targets))])
	}
}

func TestNoTransferToAVoterThatANodeCannotHear(t *testing.T) {
	net, c := oneLinkDown()
	net[4] = net[4].Without(3)
	if to := net.successor(*c); to != 0 {
		t.Errorf("transferred to %d", to)
	}
}

func TestAFailoverPostponesATransferButNotForever(t *testing.T) {
	net, c := oneLinkDown()
	c.svcs[0].move = &move{zero: ms.Add(indirectFor - c.timing.Kick)}
	net.transfersAt(c, ms)
	if net.transfersAt(c, ms.Add(indirectFor)) != 0 {
		t.Fatal("the transfer interrupts the failover")
	}
	if net.transfersAt(c, ms.Add(3*indirectFor)) == 0 {
		t.Error("a failover that is stuck prevents the transfer")
	}
}

func TestALastingLeadershipResetsTheBackoff(t *testing.T) {
	net, c := oneLinkDown()
	for range 5 {
		net.transfersAt(c, c.now)
		if to := net.transfersAt(c, c.now.Add(indirectFor)); to != 3 {
			t.Fatalf("transferred to %d", to)
		}
		c.Step(c.now, 0, Leadership{Leader: 3})
		c.Step(c.now.Add(transferPause), 0, Tick{})
	}
}
