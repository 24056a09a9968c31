package server

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/resync"
	"github.com/hanode/hanode/replication/stream"
)

// reported returns what the daemon last received about a replica.
func (n *testNode) reported(m cluster.MemberNo) (last cluster.Copy) {
	pass(tellEvery)
	for _, e := range n.sent.of(kindReplica) {
		if e.Replica.Member == m {
			last = *e.Replica
		}
	}
	return last
}

func TestStatusDescribesReplicasAndVolumes(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.facts.Compress = true
		wantEqual(b, "state", b.b.open().reported(2).State, "standby")
		a, standby := b.pair()
		a.write("f", strings.Repeat("x", 10000))
		b.settle()
		st, other := a.Status(), standby.Status()
		wantEqual(b, "roles and states", []string{st.Role, st.Own.State, other.Role, other.Own.State},
			[]string{"active", "active", "standby", "following"})
		wantText(b, st.Failed+st.Inconsistent+st.RepairWaits, "")
		if r := st.Replicas[0]; !r.Good || !r.Connected || r.Remote || r.Pos != st.Pos || r.LagOps != 0 {
			b.Errorf("the standby: %+v", r)
		}
		if st.WireBytes > st.SentBytes/2 {
			b.Errorf("%d bytes were compressed to %d", st.SentBytes, st.WireBytes)
		}
		var fs unix.Statfs_t
		b.must(unix.Statfs(b.dir, &fs))
		if v := st.Volumes[0]; v.Files != 2 || v.WriteBytes != 10000 || v.FreeBytes == 0 || (v.FreeInodes != nil) != (fs.Files > 0) {
			b.Errorf("the volume: %+v", v)
		}
		var described loss.Replica
		b.must(a.order(OrderDescribe, nil, &described))
		if !described.HasData || len(described.Disks) != 1 || described.Disks[0].SizeBytes != int64(fs.Blocks)*fs.Bsize {
			b.Errorf("the description: %+v", described)
		}
		if room := a.roomForSites(); room <= 0 || room > described.Disks[0].SizeBytes/keptShare || a.segments.halt != nil {
			b.Errorf("the journal may grow by %d bytes, and is growing: %v", room, a.segments.halt != nil)
		}
	})
}

func TestAnAbsentReplicaIsReportedWithItsLag(t *testing.T) {
	simulate(t, func(b *testbed) {
		a, standby := b.pair()
		a.wantDegrade(2, "a past problem")
		wantText(b, a.Status().Replicas[0].Failed, "")
		standby.kill()
		synctest.Wait()
		a.wantDegrade(2, "a problem")
		wantText(b, a.reported(2).Failed, "a problem")
		b.facts.Gen, b.facts.InSync = b.facts.Gen+1, cluster.SetOf(1)
		b.publish()
		wantText(b, a.reported(2).Failed, "")

		before := a.Status().Replicas[0].LagOps
		a.write("f", "x")
		pass(100 * time.Millisecond)
		if r := a.Status().Replicas[0]; r.Good || r.Connected || r.LagOps != before+2 || r.LagMs < 90 || r.LagBytes == 0 {
			b.Errorf("after two operations: %+v", r)
		}
	})
}

func TestReplicasWithoutAConnectionAreExplainedAndForgottenWhenRemoved(t *testing.T) {
	w := &works{h: &host{conns: &conns{mute: map[cluster.MemberNo]unanswered{2: {at: time.Now().Add(time.Hour)}}}}}
	got := w.replicas(&stream.Status{Replicas: []stream.Replica{{Member: 2}, {Member: 3, Accepted: 1, Lag: 4}}})
	wantText(t, got[1].Why, "MTU")
	wantEqual(t, "lag", got[2].LagOps, 4)
	w.replicas(&stream.Status{})
	wantEqual(t, "replicas whose lag is tracked", len(w.lag.have), 0)
}

func TestAnUnchangedReplicaIsReportedOnceASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reports telling
		for i, c := range []struct {
			after   time.Duration
			waiting int64
			want    bool
		}{{0, 0, true}, {tellEvery, 0, false}, {0, 1, true}, {0, 50, false}, {0, 51, true}, {time.Second, 51, true}} {
			time.Sleep(c.after)
			var sent bool
			reports.tell([]cluster.Copy{{WaitingMs: c.waiting}}, func(message) { sent = true })
			wantEqual(t, fmt.Sprint("step ", i), sent, c.want)
		}
	})
}

func TestARemoteReplicaFollowsAndRemembersItsAge(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.facts.Peers[1].Remote, b.facts.Peers[1].Far = true, &cluster.Far{Compress: true}
		a, remote := b.pair()
		a.write("f", strings.Repeat("x", 10000))
		b.settle()
		b.until("the age is stored", func() bool { return remote.spec.keptAge() != 0 })
		if st := a.Status(); len(st.Remotes) != 1 || len(st.Replicas) != 0 || st.WireBytes > st.SentBytes/2 {
			b.Errorf("the active node: %+v", st)
		}
		wantEqual(b, "the report to the daemon", a.reported(2), cluster.Copy{})
		var pos cluster.Position
		b.must(a.Drain(b.Context()))
		b.must(a.order(OrderHandTo, 2, &pos))
		wantEqual(b, "durable", remote.Status().Durable, pos.Seq)

		a.kill()
		remote.kill()
		pass(time.Minute)
		if own := remote.open().Status().Own; !own.Remote || own.AgeMs < 60_000 || own.AgeMs > 70_000 {
			b.Errorf("after a minute: %+v", own)
		}
	})
}

func TestTheAgeIsStoredAgainOnlyIfItHasChangedOrTheWriteFailed(t *testing.T) {
	simulate(t, func(b *testbed) {
		a, now := b.a.open(), time.Now()
		store := func() {
			now = now.Add(completeEvery)
			a.keepAge(now, &stream.Reach{At: 5})
		}
		b.must(sysfault.Fail(b, "^write", func() error { store(); return nil }))
		wantEqual(b, "after a failed write", a.spec.keptAge(), 0)
		store()
		wantEqual(b, "after the next attempt", a.spec.keptAge(), 5)
		wantEqual(b, "system calls without a change", sysfault.Trace(b, store), nil)
	})
}

func TestTheLagAlarmNamesTheCauseAndTheThrottling(t *testing.T) {
	for onLag, throttling := range map[string]string{"alarm": "", "slow": "; writes are throttled to 1 MiB/s, half of the replication rate"} {
		w := &works{facts: twoSites(onLag)}
		w.farBrake.rate.Store(1 << 20)
		x := cluster.Copy{Connected: true, LagMs: 20_000, LagOps: 3, LagBytes: 2 << 20, Why: "its disk is slow"}
		w.aged(time.Unix(1, 0), &x, &stream.Replica{Member: 63})
		wantEqual(t, onLag, TooOld([]cluster.Copy{x}, func(cluster.MemberNo) string { return "c" }),
			"c is 20 s behind (3 operations, 2 MiB): its disk is slow"+throttling+"; max_lag is 10s")
	}
}

func TestThrottledWritersAreReleasedWhenTheLagIsOverOrTheServerEnds(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.a.setVolumes("data", "logs")
		b.a.spec.Volumes[1].Mode = "async"
		a := b.active()
		for i, c := range []struct {
			brake  *brake
			volume int
			waits  bool
		}{{&a.brake, 0, false}, {&a.brake, 1, true}, {&a.farBrake, 0, true}, {&a.farBrake, 1, true}} {
			c.brake.let(time.Now(), 1)
			done := inBackground(func() error { a.slowOf(c.volume)(100); return nil })
			synctest.Wait()
			wantEqual(b, fmt.Sprint("writer ", i, " waits"), len(done) == 0, c.waits)
			pass(tellEvery)
			wantEqual(b, fmt.Sprint("writer ", i, " has continued"), len(done), 1)
		}
		a.brake.let(time.Now(), 1)
		a.farBrake.let(time.Now(), 1)
		done := inBackground(func() error { return errOf(throttled{a.logOf(1), a.slowOf(1)}.Submit(replication.BookmarkOf("x", 1))) })
		synctest.Wait()
		a.kill()
		wantEqual(b, "a throttled rewind", b.await(done), errGate)
	})
}

func TestAFullDiskIsDescribedByTheFullestFileSystem(t *testing.T) {
	nstest.NeedRoot(t)
	mount := func(options string) cluster.VolumeSpec {
		dir := t.TempDir()
		noErr(t, unix.Mount("test", dir, "tmpfs", 0, options))
		t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
		return cluster.VolumeSpec{Backing: dir}
	}
	empty, fewInodes := mount("size=64k,nr_inodes=0"), mount("size=2m,nr_inodes=4")
	describe := func(err error, volumes ...cluster.VolumeSpec) string {
		return (&works{start: Start{Name: "a", Volumes: volumes}}).worded(err)
	}
	wantText(t, describe(syscall.ENOSPC, empty), "full: 65536 bytes free on a ("+empty.Backing+")")
	wantText(t, describe(syscall.ENOSPC, empty, fewInodes, empty), "full: 2 MiB, 3 inodes free on a ("+fewInodes.Backing+")")
	wantEqual(t, "a resync", describe(&resync.NoRoom{Need: 9, Free: 2, Of: "inodes"}, cluster.VolumeSpec{}),
		"full: the resync needs 9 inodes more on a, which has 2 inodes free")
	wantEqual(t, "another error", describe(errInjected, empty), errInjected.Error())
}

func TestThePaceOfAReplicaIsMeasuredAgainAfterItReconnects(t *testing.T) {
	w := &works{facts: cluster.Facts{MaxLag: time.Second}, paces: map[cluster.MemberNo]*taking{2: {was: 1}}}
	w.slow(time.Unix(1, 0), &stream.Status{Replicas: []stream.Replica{{Member: 2}}})
	wantEqual(t, "known paces", len(w.paces), 0)
}
