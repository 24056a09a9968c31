package member

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/test/socketstest"
)

func TestAFailedRecoveryReportsItsCauseAndCanBeRepeated(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		a.stop()
		var before, after Identity
		forked, err := (&Dir{Path: a.dir}).OrderRecover(nil, "test", "quorum is lost")
		if err := cmp.Or(err, ReadIdentity(a.dir, &before)); err != nil {
			t.Fatal(err)
		}
		for _, file := range []string{recoverFile, "lock", "identity.json", "raft/raft.db", "node.key", "peers.json"} {
			path := filepath.Join(a.dir, file)
			if err := cmp.Or(os.Rename(path, path+".saved"), obstruct(path)); err != nil {
				t.Fatal(err)
			}
			done, err := FinishRecover(a.dir)
			wantFailure(t, err, file)
			if err := cmp.Or(os.RemoveAll(path), os.Rename(path+".saved", path), ReadIdentity(a.dir, &after)); err != nil {
				t.Fatal(err)
			}
			if done || after.ClusterID != before.ClusterID {
				t.Errorf("without %s: done %v, cluster %s, want %s", file, done, after.ClusterID, before.ClusterID)
			}
		}
		done, err := FinishRecover(a.dir)
		if err := cmp.Or(err, ReadIdentity(a.dir, &after)); err != nil || !done || after.ClusterID != forked {
			t.Errorf("after the repair: done %v, cluster %s, want %s: %v", done, after.ClusterID, forked, err)
		}
	})
}

func TestRecoveryRejectsADamagedSnapshot(t *testing.T) {
	st := new(state.State)
	f := &forkMachine{st: st}
	snapshot := (&state.State{ClusterID: "test"}).Snapshot()
	if err := f.Restore(snapshot[:len(snapshot)-1]); err == nil || f.st != st {
		t.Errorf("a truncated snapshot: error %v, state replaced %v", err, f.st != st)
	}
	if err := f.Restore(snapshot); err != nil || f.st == st {
		t.Errorf("a complete snapshot: error %v, state replaced %v", err, f.st != st)
	}
}
