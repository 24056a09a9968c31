package raft

//lint:file-ignore SA1019 Leader carries the marks

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
)

// restoreOf stops m, keeps a copy of its directory, starts it again, and returns what puts the copy in the place of the directory.
func (c *cluster) restoreOf(m *member) func() {
	c.t.Helper()
	m.stop()
	dir, kept := c.dirs[m.id], filepath.Join(c.t.TempDir(), "copy")
	if err := os.CopyFS(kept, os.DirFS(dir)); err != nil {
		c.t.Fatal(err)
	}
	c.start(m.id)
	return func() {
		c.t.Helper()
		if err := errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(kept))); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *cluster) commit(m *member, n int) uint64 {
	c.t.Helper()
	var last uint64
	for range n {
		_, index, err := m.prop.Propose(short(c.t), add(1))
		if err != nil {
			c.t.Fatal(err)
		}
		last = index
	}
	return last
}

func setBack(t *testing.T, m *member) {
	t.Helper()
	select {
	case err := <-m.fatal:
		if !errors.As(err, new(ErrSetBack)) {
			t.Errorf("%s ends with %v", m.id, err)
		}
	case <-time.After(30 * time.Second):
		t.Errorf("%s takes part as if nothing had happened", m.id)
	}
}

func TestALeaderCutsOffAMemberThatWasSetBack(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a-1", "b-2", "w-3")
		c.three()
		a := c.leads("a-1")
		restore := c.restoreOf(c.members["w-3"])
		last := c.commit(a, 20)
		w := c.members["w-3"]
		within(t, 20*time.Second, "w has all of it", func() bool { return a.Held()["w-3"] >= last || c.commit(a, 1) == 0 })
		w.stop()
		restore()
		w = c.start("w-3", func(cfg *Config) { cfg.Held = nil })
		setBack(t, w)
		select {
		case al := <-a.alarms:
			if al.Kind != AlarmSetBack || al.Member != "w-3" {
				t.Errorf("the alarm: %+v", al)
			}
		case <-time.After(20 * time.Second):
			t.Error("the leader says nothing")
		}
		if _, err := a.Remove(short(t), "w-3", 0); err != nil {
			t.Fatal(err)
		}
		select {
		case al := <-a.alarms:
			if al.Kind != AlarmReplaced || al.Member != "w-3" {
				t.Errorf("the alarm: %+v", al)
			}
		case <-time.After(20 * time.Second):
			t.Error("the alarm stays when the member has gone")
		}
	})
}

// The member learns from a call that it was set back, and its answer is the only way for the leader to learn it.
func TestAMemberThatWasSetBackAnswersBeforeItEnds(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a-1", "b-2", "w-3")
		w := c.start("w-3")
		within(t, 20*time.Second, "w takes calls", func() bool { return w.inst.Load() != nil })
		c.net.late.Store("w-3", 100*time.Millisecond)
		leader := hraft.NewNetworkTransport(c.net.listen(t, "a-1", "raft/"), 1, 20*time.Second, io.Discard)
		defer leader.Close()
		q := &hraft.AppendEntriesRequest{RPCHeader: hraft.RPCHeader{ProtocolVersion: hraft.ProtocolVersionMax, ID: []byte("a-1"), Addr: []byte("a-1")},
			Term: 2, Leader: Marks{"w-3": 20}.encode(), PrevLogEntry: 20, PrevLogTerm: 2, LeaderCommitIndex: 20}
		var answer hraft.AppendEntriesResponse
		if err := leader.AppendEntries("w-3", "w-3", q, &answer); err != nil || answer.Success || answer.LastLog != 1 {
			t.Errorf("the leader hears %+v, %v; want a refusal by a log that ends at 1", answer, err)
		}
		setBack(t, w)
	})
}

// a is off, and it alone has what was committed with the vote of w.
func TestAMajorityWithAMemberThatWasSetBackIsNone(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a-1", "b-2", "w-3")
		c.three()
		a := c.leads("a-1")
		restore := c.restoreOf(c.members["w-3"])
		seen := c.commit(a, 5)
		b := c.members["b-2"]
		within(t, 20*time.Second, "b knows what w has", func() bool { return b.Held()["w-3"] >= seen || c.commit(a, 1) == 0 })
		b.stop()
		c.commit(a, 20)
		want := a.fsm.value()
		a.stop()
		c.members["w-3"].stop()
		restore()
		b = c.start("b-2")
		w := c.start("w-3", func(cfg *Config) { cfg.Held = nil })
		setBack(t, w)
		if _, mine, _ := b.Leader(); mine {
			t.Error("b leads by the vote of a member that has forgotten how it voted")
		}
		c.start("a-1")
		c.leader("a-1", "b-2")
		within(t, 20*time.Second, "b has everything that was committed", func() bool { return b.fsm.value() == want })
	})
}

// A call may be read long after it was sent. It then says less of its sender's log than is known.
func TestAnOldCallCondemnsNobody(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a-1", "b-2", "w-3")
		c.three()
		a := c.leads("a-1")
		c.commit(a, 3)
		b := c.members["b-2"]
		within(t, 20*time.Second, "b knows the log of a", func() bool { return b.Held()["a-1"] > 2 })
		answer := make(chan hraft.RPCResponse, 1)
		old := hraft.RPC{RespChan: answer, Command: &hraft.RequestVoteRequest{RPCHeader: hraft.RPCHeader{ID: []byte("a-1"), Addr: []byte("a-1")}, Term: 99, LastLogIndex: 2}}
		if b.admits(b.inst.Load(), old) {
			t.Error("the vote is left to the instance")
		}
		r := (<-answer).Response.(*hraft.RequestVoteResponse)
		if r.Granted || b.past.isOut("a-1") || b.decode(r.Peers)["a-1"] <= 2 {
			t.Errorf("%+v, a is cut off: %v", r, b.past.isOut("a-1"))
		}
	})
}

func TestMarksComeBackAsTheyWere(t *testing.T) {
	m := Marks{"a-1": 7, "w-3": 1 << 40}
	got, err := decodeMarks(m.encode())
	if err != nil || !reflect.DeepEqual(got, m) {
		t.Errorf("%v %v", got, err)
	}
	if got, err := decodeMarks([]byte("a-12345678")); got != nil || err != nil {
		t.Errorf("what older members send: %v %v", got, err)
	}
	if _, err := decodeMarks(m.encode()[:12]); err == nil {
		t.Error("half of them are taken for all")
	}
}
