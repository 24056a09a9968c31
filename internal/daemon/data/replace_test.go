package data

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/replication/server"
)

func TestAReplacedCopyGoesButForWhatWasSetAside(t *testing.T) {
	dir := t.TempDir()
	for _, f := range []string{"header", "state", "journal/1.seg", "tree/a/b", "limbo/x", "divergent/set/listing", "notes.txt"} {
		f = filepath.Join(dir, f)
		if err := os.MkdirAll(filepath.Dir(f), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(f, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := deleteCopy(dir); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(dir + "/*"); !slices.Equal(left, []string{dir + "/divergent", dir + "/notes.txt"}) {
		t.Errorf("left are %v", left)
	}
	if _, err := os.Stat(dir + "/divergent/set/listing"); err != nil {
		t.Error(err)
	}
}

func TestACopyThatCountsIsNeitherDeletedNorComparedAnew(t *testing.T) {
	me, other := cluster.Run{Member: 2, Inc: 1}, cluster.Run{Member: 1, Inc: 1}
	for what, c := range map[string]struct {
		f     decide.Facts
		leads cluster.Epoch
		ok    bool
	}{
		"another node is active": {f: decide.Facts{Self: me, Facts: cluster.Facts{Holder: other, InSync: cluster.SetOf(1)}}, ok: true},
		"it is in sync":          {f: decide.Facts{Self: me, Facts: cluster.Facts{Holder: other, InSync: cluster.SetOf(1, 2)}}},
		"nobody is active":       {f: decide.Facts{Self: me, Facts: cluster.Facts{InSync: cluster.SetOf(1)}}},
		"it is the active's":     {f: decide.Facts{Self: me, Facts: cluster.Facts{Holder: me, InSync: cluster.SetOf(1)}}},
		"it is being promoted":   {f: decide.Facts{Self: me, Facts: cluster.Facts{Holder: other, InSync: cluster.SetOf(1)}}, leads: 7},
	} {
		v := &Copy{facts: c.f, grant: c.leads, server: &server.Server{}}
		if err := v.mayDelete(); (err == nil) != c.ok {
			t.Errorf("%s: %v", what, err)
		}
		if _, err := v.spare(); (err == nil) != c.ok || v.ending != c.ok {
			t.Errorf("%s, and it is to be compared anew: %v", what, err)
		}
	}
}

func TestTheAlarmAboutAFullCopyEndsWithItsCause(t *testing.T) {
	alerts := notify.New(notify.Config{Now: boottime.Now})
	v := New(Config{Service: "db", World: World{
		Raise: func(k *alarm.Kind, object string, words ...any) {
			alerts.Raise(notify.Alarm{Alarm: k.Of(object, words...)})
		},
		Clear: func(k *alarm.Kind, object string) { alerts.Clear(k.Code, object) }}})
	for _, step := range []struct {
		st    server.Status
		alarm bool
	}{
		{server.Status{Role: "standby", Failed: "full: 0 bytes, 7 inodes free on b"}, true},
		{server.Status{Role: "standby", Inconsistent: "a resync of this copy has not ended"}, true},
		{server.Status{Role: "standby"}, false},
		{server.Status{Role: "active", Failed: "an I/O error"}, true},
		{server.Status{Role: "active"}, false},
	} {
		v.watchCopy(&step.st)
		a := alerts.Standing()
		if (len(a) > 0) != step.alarm {
			t.Fatalf("after %+v: %+v", step.st, a)
		}
		if strings.HasPrefix(step.st.Failed, "full") && (!strings.Contains(a[0].Text, "0 bytes, 7 inodes free on b") || !strings.Contains(a[0].Remedy, "free up space")) {
			t.Errorf("%+v", a[0])
		}
	}
}

func TestAFullDiskOfTheActiveIsNamedWithItsNumbers(t *testing.T) {
	none, some := int64(0), int64(7)
	st := &server.Status{Role: "active", Volumes: []server.Volume{{Name: "data", Backing: "/srv/.db", Mounted: true, UsedBytes: 1, FreeBytes: 4096, FreeInodes: &some}}}
	if got := fullDisk(st); got != "" {
		t.Error(got)
	}
	st.Volumes[0].FreeInodes = &none
	if got := fullDisk(st); got != "the disk holding /srv/.db is full: 4096 bytes, 0 inodes free" {
		t.Error(got)
	}
	if st.Role = "standby"; fullDisk(st) != "" {
		t.Error("the standby's full disk is told as a copy that cannot be kept")
	}
}

func TestAReplicaLosesItsHeaderBeforeItsData(t *testing.T) {
	r := newRig(t)
	sysfault.Sweep{Skip: "^unlink"}.Run(t, func(attempt sysfault.Attempt) {
		dir := r.writeHeader("5e")
		r.must(os.Mkdir(dir+"/tree", 0o700))
		if failed := attempt(func() error { return deleteCopy(dir) }); exists(dir+"/header") && !exists(dir+"/tree") {
			t.Errorf("after a failure of %q, an empty replica looks complete", failed)
		}
		r.equal("open files", sysfault.OpenFiles(dir), "[]")
	})
}

func TestReplaceDeletesOnlyAnUnusedReplicaOfThisVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.v.SetFacts(heldBy(2, 2))
		replace := func() error { return r.v.Replace(context.Background(), r.v.Present(), r.v.Tenure()) }
		r.writeHeader("foreign")
		r.wantText(replace(), "foreign")
		dir := r.writeHeader("5e")
		r.stopped = errors.New("stopped")
		r.wantText(replace(), "stopped")
		r.stopped = nil
		r.wantText(sysfault.Fail(t, "^flock", replace), "is in use")
		r.equal("the header exists", exists(dir+"/header"), true)

		r.wantFault("^unlink .*"+deletingName, replace)
		r.equal("left for the next attempt", r.v.Present(), []string{dir})
		r.wantFault("^rename .*db.json", replace)
		r.wantText(replace(), "has not been rebuilt") // no server starts
	})
}

func TestReplaceWaitsUntilTheResyncHasSettled(t *testing.T) {
	withRig(t, func(r *rig) {
		r.writeHeader("5e")
		r.report(server.Status{Own: cluster.Copy{Resync: new(cluster.Resync)}})
		took := timed(func() { r.must(r.v.Replace(context.Background(), r.v.Present(), r.v.Tenure())) })
		r.equal("the wait is long enough", took > settledFor, true)
	})
}
