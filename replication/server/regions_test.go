package server

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/replication/memory/region"
)

// memoryOnly is a service with a region and no volume.
func memoryOnly(t *testing.T) Start {
	t.Helper()
	base, err := os.MkdirTemp("/dev/shm", "hanode-test-")
	if err != nil {
		base = t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(base) })
	ca := authority(t)
	dir, _ := member(t, ca, "a")
	return Start{Service: "calls", Data: "d", Cluster: ca.ClusterID, PKI: dir, Self: cluster.Run{Member: 1, Inc: 1}, Memory: &Memory{
		Regions: []cluster.MemorySpec{{Name: "calls", Size: 64 << 10, Checkpoint: "sync"}},
		Images:  filepath.Join(base, "node", "calls"), Socket: filepath.Join(base, "node", "calls.sock"), Users: []uint32{uint32(os.Geteuid())}}}
}

func granted(e cluster.Epoch) cluster.Facts {
	return cluster.Facts{Epoch: e, Grant: e, Gen: cluster.Generation(e), Holder: cluster.Run{Member: 1, Inc: 1}, InSync: cluster.SetOf(1)}
}

func TestAServiceWithRegionsNeedsNoVolume(t *testing.T) {
	start := memoryOnly(t)
	said := make(chan Said, 10)
	k := rigOf(t, start, Events{Said: func(s Said) { said <- s }}, engineFor)
	if _, err := k.s.begin(soon(t)); err != nil {
		t.Fatal(err)
	}
	app, err := region.Dial(start.Memory.Socket)
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()
	if err := app.Ready(0); err != nil { // a standby of a service that was never granted
		t.Fatal(err)
	}
	if s := <-said; s.Ready == 0 || s.Pid != os.Getpid() {
		t.Errorf("ready is told as %+v", s)
	}
	r, err := app.Open("calls", region.Options{Size: 4096})
	if err != nil {
		t.Fatal(err)
	}
	k.w.Set(1, 1<<62, page.Active)
	k.s.SetFacts(granted(1))
	if led, err := k.s.Lead(soon(t), 1); err != nil || len(led.Regions) != 1 {
		t.Fatalf("%+v, %v", led, err)
	}
	if _, err := app.WaitActive(soon(t)); err != nil {
		t.Fatal(err)
	}
	r.Update(func(b []byte) { b[0] = 1 })
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	if st, err := k.s.Status(soon(t)); err != nil || st.Role != "active" || len(st.Regions) != 1 || st.Regions[0].Number == 0 {
		t.Errorf("%+v, %v", st, err)
	}
	if _, err := k.s.Order(soon(t), Order{What: OrderVerify}); err == nil || !strings.Contains(err.Error(), "no volumes") {
		t.Errorf("an order for volumes: %v", err)
	}
	if err := k.s.Drain(soon(t)); err != nil {
		t.Error(err)
	}
	if err := k.s.Fence(soon(t), "over"); err != nil {
		t.Error(err)
	}
	if err := r.Checkpoint(); !errors.Is(err, region.ErrFenced) && !errors.Is(err, region.ErrAway) {
		t.Errorf("a checkpoint after the end: %v", err)
	}
}

// A spec may take a service from a node that is in sync. Checkpoints wait for it until the daemon has it leave the set, which it does when it hears that the copy is away.
func TestTheDaemonHearsOfACopyThatIsWaitedForAlthoughItsNodeLostTheService(t *testing.T) {
	away := make(chan struct{})
	var once sync.Once
	k := rigOf(t, memoryOnly(t), Events{Replica: func(r cluster.Copy) {
		if r.Member == 2 && !r.Connected {
			once.Do(func() { close(away) })
		}
	}}, engineFor)
	if _, err := k.s.begin(soon(t)); err != nil {
		t.Fatal(err)
	}
	k.w.Set(1, 1<<62, page.Active)
	f := granted(1)
	k.s.SetFacts(f)
	if _, err := k.s.Lead(soon(t), 1); err != nil {
		t.Fatal(err)
	}
	f.InSync = cluster.SetOf(1, 2)
	k.s.SetFacts(f)
	select {
	case <-away:
	case <-soon(t).Done():
		t.Error("nothing is said of it")
	}
}

// Somebody has emptied /dev/shm while the host ran.
func TestImagesThatAreGoneKeepAMemberFromTakingOver(t *testing.T) {
	for _, forced := range []bool{false, true} {
		start := memoryOnly(t)
		start.Memory.Had = true
		start.Facts = cluster.Facts{Epoch: 1, Grant: 1, Gen: 1, Holder: cluster.Run{Member: 2, Inc: 1}, InSync: cluster.SetOf(1, 2)}
		k := rigOf(t, start, Events{}, engineFor)
		if _, err := k.s.begin(soon(t)); err != nil {
			t.Fatal(err)
		}
		f := granted(2)
		if forced {
			f.Forced = 2
		}
		k.w.Set(2, 1<<62, page.Active)
		k.s.SetFacts(f)
		_, err := k.s.Lead(soon(t), 2)
		if forced && err != nil || !forced && (err == nil || !strings.Contains(err.Error(), "hanode force calls")) {
			t.Errorf("forced %v: %v", forced, err)
		}
		if st, err := k.s.Status(soon(t)); err != nil || (st.Inconsistent == "") != forced {
			t.Errorf("forced %v: %+v, %v", forced, st, err)
		}
	}
}

func TestNoVolumeIsWritableWhereTheRegionsRefuse(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: trees keep trusted attributes")
	}
	start := memoryOnly(t)
	start.Memory.Had = true
	dir := t.TempDir()
	start.Volumes = []cluster.VolumeSpec{{Name: "data", Path: filepath.Join(dir, "mount"), Backing: filepath.Join(dir, "backing"), Mode: "sync", JournalSize: 64 << 20}}
	start.Make = true
	if err := os.Mkdir(start.Volumes[0].Path, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = unix.Unmount(start.Volumes[0].Path, unix.MNT_DETACH) // what a fenced server leaves there is the daemon's to take away
		mutable(start.Volumes[0].Path)
	})
	start.Facts = cluster.Facts{Epoch: 1, Grant: 1, Gen: 1, Holder: cluster.Run{Member: 2, Inc: 1}, InSync: cluster.SetOf(1, 2)}
	k := rigOf(t, start, Events{}, engineFor)
	if _, err := k.s.begin(soon(t)); err != nil {
		t.Fatal(err)
	}
	k.w.Set(2, 1<<62, page.Active)
	k.s.SetFacts(granted(2))
	if _, err := k.s.Lead(soon(t), 2); err == nil || !strings.Contains(err.Error(), "hanode force calls") {
		t.Errorf("it leads without its images: %v", err)
	}
	if st, err := k.s.Status(soon(t)); err != nil || st.Role != "standby" {
		t.Errorf("its volumes are those of the %s, %v", st.Role, err)
	}
}

// The daemon knows one copy on each node. It is in sync when files and images have caught up under the same state of the log.
func TestAMemberHasCaughtUpWhenItsFilesAndItsImagesHave(t *testing.T) {
	b := &both{caught: map[cluster.MemberNo][parts]cluster.CaughtUp{}, copies: map[cluster.MemberNo][parts]cluster.Copy{}}
	for i, c := range []struct {
		of     part
		member cluster.MemberNo
		gen    cluster.Generation
		whole  bool
	}{
		{partVolumes, 2, 1, false},
		{partMemory, 3, 1, false},
		{partMemory, 2, 1, true},
		{partMemory, 2, 2, false}, // its files caught up under what does not hold any more
		{partVolumes, 2, 2, true},
		{partVolumes, 3, 2, false},
	} {
		m := b.merge(message{Kind: kindCaughtUp, part: c.of, Caught: &cluster.CaughtUp{Run: cluster.Run{Member: c.member, Inc: 1}, Epoch: 1, Gen: c.gen}})
		if m.Caught == nil || m.Caught.Part == c.whole {
			t.Errorf("%d: %+v", i, m.Caught)
		}
	}
	if m := b.merge(message{Kind: kindReplica, part: partMemory, Replica: &cluster.Copy{Member: 2, Good: true, Connected: true}}); m.Kind != "" {
		t.Errorf("a copy is told of before its files are known: %+v", m.Replica)
	}
	b.merge(message{Kind: kindReplica, part: partVolumes, Replica: &cluster.Copy{Member: 2, Good: true, Connected: true}})
	if m := b.merge(message{Kind: kindReplica, part: partMemory, Replica: &cluster.Copy{Member: 2, Connected: false, WaitingMs: 30, Failed: "gone"}}); m.Replica.Good || m.Replica.Connected || m.Replica.WaitingMs != 30 || m.Replica.Failed != "gone" {
		t.Errorf("a copy whose images are away: %+v", m.Replica)
	}
}
