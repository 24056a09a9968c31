package daemontest

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

func TestSnapshotsFollowTheFacts(t *testing.T) {
	c := New(t, Config{Spec: TwoSiteDB + Web, Guests: "x"})
	c.Grant("db", "a")
	c.Grant("web", "b")
	d := c.DetailAll()
	db, _ := d.Look(1)
	web, _ := d.Look(2)
	if !d.Joined() || d.Leader() != 1 || db.Phase != lease.Serving || db.Deadline <= d.Now() || db.Outlook.Standby != 2 || web.Outlook.Standby != 1 {
		t.Errorf("db: %+v\nweb: %+v", db, web)
	}
	if s := c.Shared()[0]; s.State != api.SiteHere || s.Active != "a" || len(s.SpareNodes) != 1 {
		t.Errorf("db: %+v", s)
	}
	c.MoveAway("db")
	c.Down("b", "w")
	d = c.DetailAll()
	if d.Alive(2) || d.Age(2) != DownFor || d.QuorumLost() != DownFor || d.Shared()[0].Holder != "lyon" {
		t.Errorf("snapshot: %+v", d.Snapshot)
	}
}

func TestTheLogRecordsOnlyAcceptedCommands(t *testing.T) {
	c := New(t, Config{Spec: Web})
	c.FailCommit(1, io.EOF)
	c.RefuseCommit(2, "no")
	for i, want := range []bool{false, false, true} {
		_, err := c.Commits.Commit(t.Context(), &state.Command{Desired: &state.Desired{Service: "web", Want: "stop"}})
		if (err == nil) != want || c.State().Services[0].Stopped != want || (len(c.Commands()) == 1) != want {
			t.Errorf("commit %d: %v, %v", i+1, err, c.Commands())
		}
	}
}

func TestPeersAnswerInFakeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(t, Config{})
		requests := Answer(c.Node("b"), api.OpPause, &api.Outcome{Text: "done"}, nil)
		Answer(c.Node("b"), api.OpStatus, &api.Status{Node: "b"}, nil)
		b, err := c.Peers.Peer("b")
		if err != nil {
			t.Fatal(err)
		}
		out, err := api.OpPause.Call(t.Context(), b, api.PauseRequest{Order: api.Order{Who: "alice"}}, nil)
		if err != nil || out.Text != "done" || len(requests()) != 1 {
			t.Errorf("pause: %+v, %v", out, err)
		}
		if s, err := b.Status(t.Context(), api.StatusQuery{}); err != nil || s.Node != "b" {
			t.Errorf("status: %+v, %v", s, err)
		}
		b.Close()
		synctest.Wait()
		if n := c.Node("b").OpenConnections(); n != 0 {
			t.Errorf("%d connections are open", n)
		}
	})
}
