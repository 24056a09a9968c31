package inventory

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/loss"
)

// advancingSite is lyon as seen from paris. Its active x starts a new generation just after its first answer,
// and its standby y answers after that.
type advancingSite struct {
	snapshot.Source
	peerDirectory
	log      *snapshot.Snapshot
	advanced atomic.Bool
}

func (s *advancingSite) Snapshot() *snapshot.Snapshot   { return s.log }
func (*advancingSite) Peer(string) (*api.Client, error) { return nil, errors.New("unreachable") }
func (*advancingSite) Own() string                      { return "paris" }
func (*advancingSite) Visit(string) site.Visit          { return site.Visit{Heard: time.Now()} }

func (s *advancingSite) Call(_ context.Context, _, node, _ string, _, reply any) (err error) {
	r := loss.Replica{Reachable: true, Active: node == "x", Following: node == "y"}
	r.Position = cluster.Position{Epoch: 1, Gen: 2}
	if r.Active && !s.advanced.Swap(true) {
		r.Position.Gen = 1
	}
	reply.(*api.SiteStatus).Replica, err = json.Marshal(r)
	return err
}

// A standby that appears to be ahead would count as having writes that exist nowhere else.
func TestAStandbyDoesNotAppearToBeAheadOfItsActive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, _ := soleVoter(t)
		st := core.State()
		l := &st.ServiceByName("db").Lock
		l.Ticket.Other, l.Ticket.Phase = "lyon", ticket.Away
		st.Guests = []state.Guest{{Name: "x", Site: "lyon"}, {Name: "y", Site: "lyon"}}
		s := &advancingSite{log: snapshot.Take(core, st, 0, time.Time{})}
		inv := (&Surveyor{Deps{Self: "c", Cluster: s, Peers: s, Sites: s}}).Inventory(t.Context(), "db")
		for _, node := range []string{"x", "y"} {
			if r := inv.Find(node); r == nil || r.Position.Gen != 2 {
				t.Errorf("%s: got %+v, want generation 2", node, r)
			}
		}
		if r := inv.Find("b"); r == nil || r.Reachable {
			t.Errorf("b: got %+v, want an unreachable replica", r)
		}
	})
}
