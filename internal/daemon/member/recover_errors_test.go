package member

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/socketstest"
	"github.com/hanode/hanode/internal/test/sysfault"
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

func TestARecoveryThatFailsAtAnyStepCanBeRepeated(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		a.stop()
		d := &Dir{Path: a.dir}
		expect(t, "without a request", values(FinishRecover(a.dir)), "[false <nil>]")
		wantFailure(t, errOf((&Dir{Path: a.dir + "/absent"}).OrderRecover(nil, "test", "")), "cannot write")
		forked, err := d.OrderRecover(nil, "test", "quorum is lost")
		must(t, err, d.markSetBack(io.EOF))
		for _, call := range []string{"mkdir .*/recover$", "rename .*/recover/.ca.key", "rename .*/recover/.node.crt",
			"mkdir .*half$", "rename .*half/.node.key", "rename .*half$", "rename .*/a/.node.key", "unlink .*/set-back",
			"open .*/a/node.crt", "rename .*/.identity.json", "unlink .*/recover.json"} {
			again := newHost(t, "a")
			must(t, copyDir(a.dir, again.dir))
			err := sysfault.Fail(t, call, func() error { return errOf(FinishRecover(again.dir)) })
			expect(t, call+" is reported", sysfault.Is(err), true)
			expect(t, "the attempt after "+call, values(FinishRecover(again.dir)), "[true <nil>]")
			for _, file := range []string{recoverFile, recoverDir, setBackFile} {
				expect(t, file+" remains", exists(filepath.Join(again.dir, file)), false)
			}
			again.start()
			eventually(t, "a is admitted", again.joined)
			expect(t, "cluster and former clusters", values(again.state().ClusterID, len(again.m.former)), values(forked, 1))
			again.stop()
		}
	})
}

// unreadableEntry is a well-formed message in which a field has another type than in this version.
var unreadableEntry = []byte{0x0a, 0x01, 0x00}

func TestRecoveryWritesNoStateAfterAnEntryThatItCannotApply(t *testing.T) {
	for want, entry := range map[string][]byte{
		"log index 3":           unreadableEntry,
		"upgrade hanode":        {0xfa, 0x7f, 0x01, 0x00},
		"is not a node of this": (&state.Command{Fork: &state.Fork{ClusterID: "new"}}).Encode(),
	} {
		f := &forkMachine{st: new(state.State)}
		f.Apply(3, entry)
		wantFailure(t, errOf(f.Snapshot()), want)
	}
}

func TestRecoveryRefusesAnInvalidIdentity(t *testing.T) {
	for want, ident := range map[string]Identity{
		"xyz":          {ClusterID: "5e", Name: "a", NodeID: "xyz"},
		"invalid name": {ClusterID: "5e", Name: "two words", NodeID: cluster.NodeID{1}.String()},
	} {
		d := &Dir{Path: nstest.MemoryDir(t)}
		must(t, writeJSON(d.Path+"/identity.json", ident), errOf(d.OrderRecover(nil, "test", "")))
		wantFailure(t, errOf(FinishRecover(d.Path)), want)
		expect(t, "the log was touched", exists(d.Path+"/raft"), false)
	}
}

func TestTheStoredStateIsThatOfTheWholeLog(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		a.add("b")
		eventually(t, "b is a server without a vote", func() bool { return len(a.m.Group().Servers()) == 2 })
		st, err := a.m.StoredState()
		must(t, err)
		expect(t, "members and voters", values(len(st.Members), st.Voters), values(2, []string{a.m.serverID}))
		wantFailure(t, sysfault.Fail(t, "open .*/snapshots", func() error { return errOf(a.m.StoredState()) }), "input/output")
	})
}
