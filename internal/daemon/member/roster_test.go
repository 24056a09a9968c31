package member

import (
	"errors"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/socketstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestAMemberWithoutAVoteWaitsOnlyWhileOneMayCome(t *testing.T) {
	// A letter is a member: v votes, n does not, r was removed and still has its vote.
	for members, want := range map[string]bool{
		"vn": false, "vnn": false, "vvvn": true, "vvvnn": false, "vvrn": false, "vvvvvn": true, "vvvvvvvnn": true,
	} {
		st := &state.State{Group: lock.Group{Sets: make([]lock.VoterSet, 1)}}
		for i, kind := range members {
			no := cluster.MemberNo(i + 1)
			st.Members = append(st.Members, state.Member{No: no, Removed: kind == 'r'})
			if kind != 'n' {
				st.Group.Sets[0].Set = st.Group.Sets[0].Set.With(no)
			}
		}
		if got := membership.HasItsVoters(st); got != want {
			t.Errorf("%s: %v, want %v", members, got, want)
		}
	}
}

func (h *host) savedPeers() (names []string) {
	for _, p := range (&Dir{Path: h.dir}).Peers() {
		names = append(names, p.Name)
	}
	return names
}

func TestARemovedMemberStaysConnectedLongEnoughToLearnOfIt(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed("b", "c", "w")
		a.feed(state.Command{MemberRemove: &state.MemberRemove{Name: "c"}})
		expect(t, "peers after a removal before this run", len(a.m.Mesh().Peers()), 2)
		a.admitted().feed(state.Command{MemberRemove: &state.MemberRemove{Name: "b"}})
		time.Sleep(removedStays - time.Second)
		expect(t, "connected and saved peers", values(len(a.m.Mesh().Peers()), a.savedPeers()), "[2 [w]]")
		time.Sleep(2 * time.Second)
		expect(t, "peers afterwards", len(a.m.Mesh().Peers()), 1)

		a.feed(state.Command{MemberRemove: &state.MemberRemove{Name: "a"}})
		eventually(t, "a stops after its own removal", func() bool { return len(a.m.fail) == 1 })
		wantFailure(t, <-a.m.fail, "a was removed from the cluster")
	})
}

func TestARemovedLeaderLosesItsVoteBeforeItExits(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, _ := trio(t)
		a.commit(state.Command{MemberRemove: &state.MemberRemove{Name: "a"}})
		eventually(t, "a has left the Raft group", func() bool { return len(b.m.Group().Servers()) == 2 })
		expect(t, "a has exited already", a.m.Stopped(), false)
		expect(t, "a exits as removed", errors.Is(a.exit(), ErrRemoved), true)
	})
}

func TestOnlyTheLeaderChangesTheVoters(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, _ := trio(t)
		time.Sleep(time.Second)
		all, votes := b.state().Members, Ask(b.m, voteViewOf)
		must(t, b.m.roster(t.Context(), all, votes, true))
		for _, members := range [][]state.Member{{{Name: "new"}}, all[:1], all[:2]} {
			wantFailure(t, b.m.roster(t.Context(), members, votes, true), "leader")
		}
		votes.Voters, votes.Excluded, votes.reachable = cluster.SetOf(1, 2, 3, 4), cluster.SetOf(1), cluster.SetOf(2, 3, 4)
		wantFailure(t, b.m.roster(t.Context(), all, votes, true), "cannot remove the vote of a")

		must(t, a.m.roster(t.Context(), all[1:2], Ask(a.m, voteViewOf), true))
		time.Sleep(100 * time.Millisecond)
		expect(t, "the only remaining member leads", b.leads(), true)
	})
}

func TestTheLogPositionsOfPeersAreSavedRegularlyAndAtTheEnd(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, _, _ := trio(t)
		saved := func() uint64 { return a.m.Dir().Peers()[0].Held }
		for _, next := range []func(){func() { time.Sleep(pastEvery) }, func() { time.Sleep(pastEvery) }, a.stop} {
			time.Sleep(2 * time.Second)
			before := saved()
			next()
			expect(t, "the saved position has advanced", saved() > before, true)
		}
	})
}

func TestAFailedWriteToTheStateDirectoryIsLogged(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed("b").admitted()
		must(t, sysfault.Fail(t, "^rename", func() error {
			wantFailure(t, a.m.Dir().SaveAddrs(at(9)), "identity.json")
			a.m.savePast()
			wantFailure(t, a.m.RecordRemoval(), "was removed")
			a.m.logFailed(raft.ErrSetBack{})
			return nil
		}))
		for _, text := range []string{"cannot save the log positions", "that this member was removed", "log was rolled back"} {
			expect(t, text, a.logged(text), 1)
		}
		began := time.Now()
		a.m.finishSaving(time.Minute)
		expect(t, "the wait for a disk that responds", time.Since(began), "0s")
	})
}

func TestTheSavedLogPositionsOfPeersSurviveARestart(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		id := cluster.NodeID{2}
		a := idle(t, configured(func(c *Config) {
			must(t, c.Dir.SavePeers([]Peer{{ID: "junk"}, {ID: id.String(), Name: "b", Role: "node", Addrs: at(2).Addrs, Held: 7}}))
		}))
		expect(t, "position of b", a.m.Group().Held()[cluster.ServerID("b", id)], 7)
	})
}
