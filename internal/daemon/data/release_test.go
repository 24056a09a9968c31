package data

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
)

func TestAReleaseStoresUpToWhereDataMayBeDiscarded(t *testing.T) {
	withRig(t, func(r *rig) {
		dir, at := r.writeHeader("5e"), cluster.Position{Epoch: 3, Seq: 9}
		release := func() error {
			r.pass(time.Second) // until a server runs again
			return r.v.Release(context.Background(), at)
		}
		r.wantText(release(), "cannot read the replica state")
		r.must(journal.StoreState(disk.OS{}, dir, journal.State{Cluster: "5e", Epoch: 3, Clean: true}))
		r.wantFault("^write .*/state", release)
		for _, epoch := range []cluster.Epoch{3, 0} { // the other site may have lower epochs
			r.must(release())
			st, err := journal.LoadState(disk.OS{}, dir, "5e")
			if err != nil || st.Epoch != epoch || st.Clean || st.Discard == nil || *st.Discard != at {
				r.Errorf("the state is %+v: %v", st, err)
			}
			r.moveAway()
		}
		r.inject("start", "bad header")
		r.wantText(release(), "bad header")
		r.set(func() { r.stopped = errors.New("stopped") })
		r.wantText(release(), "stopped")
	})
}
