package server

import (
	"fmt"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
)

// A release can fail after Finish, or concern only one of the volumes. The replica may then be used again.
func TestFinishDoesNotHideAPowerFailure(t *testing.T) {
	g := newTableRig(t, newStoppedWorld(t, 1, "sync-on-fsync"))
	finish := func(n *crashNode) journal.State {
		volumes := []cluster.VolumeSpec{{Name: "data", Path: n.base + "/mnt", Backing: g.backing(n), JournalSize: 32 << 20}}
		noErr(t, Finish(t.Context(), g.ca, "db", fmt.Sprint("boot", n.boot), volumes, nil))
		st, err := journal.LoadState(disk.OS{}, g.backing(n), g.ca)
		noErr(t, err)
		return st
	}
	g.loseActive(false)
	if st := finish(g.active); st.Clean || !st.Whole {
		t.Errorf("after a power failure: clean %v, whole %v", st.Clean, st.Whole)
	}
	g.failOver()
	g.start(g.standby)
	g.settle()
	requireEqual(t, g.active, g.standby)

	g.kill(g.standby)
	if st := finish(g.standby); !st.Clean || !st.Whole {
		t.Errorf("after a kill: clean %v, whole %v", st.Clean, st.Whole)
	}
}
