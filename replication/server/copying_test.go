package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/resync"
	"github.com/hanode/hanode/replication/stream"
)

// diverge gives a a write that b does not have, promotes b, and restarts a.
func (b *testbed) diverge() {
	a, standby := b.pair()
	a.write("f", "old")
	b.settle()
	standby.kill()
	b.facts.Gen, b.facts.InSync = b.facts.Gen+1, cluster.SetOf(1)
	b.publish()
	a.write("f", "new")
	a.kill()
	standby.open().promote()
	a.open()
}

func TestDivergentWritesAreSavedRolledBackAndRestored(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.diverge()
		a := b.a
		last := a.journal.Last().Seq
		wantReported(b, "^mkdir", func() error { return a.setAside(loss.Tail{From: last, To: last}) })
		wantReported(b, "^read", func() error { _, _, err := a.copying.undo(last, last); return err })
		b.settle()
		a.wantContent("data/tree/f", "old")

		b.must(os.Mkdir(a.path("data/divergent/.unfinished"), 0o700))
		st := a.Status()
		if len(st.Aside) != 1 || st.Aside[0].Bytes != 3 || st.Volumes[0].Divergent != 1 || st.Own.Resync != nil {
			b.Fatalf("the status: %+v", st)
		}
		args := divergentOrder{Set: st.Aside[0].Set, File: "f", To: a.path("restored")}
		var diff json.RawMessage
		b.must(a.order("divergent-diff", args, &diff))
		wantText(b, string(diff), `"f"`)
		b.must(a.order("divergent-restore", args, nil))
		a.wantContent("restored", "new")
		b.must(a.order("divergent-discard", args, nil))
		wantEqual(b, "sets", a.Status().Aside, nil)
	})
}

func TestEveryKindOfResyncReportsABrokenConnection(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.active().write("f", "x")
		c, ctx := &b.a.open().copying, b.Context()
		undo, empty, err := c.undo(2, 3)
		b.must(err)
		wantEqual(b, "the undo is empty", empty, false)
		broken, other := net.Pipe()
		other.Close()
		for i, err := range []error{c.Serve(ctx, 2, broken), c.compare(ctx, broken, 1, 0), c.Fetch(ctx, 2, broken, true),
			c.fetchBounded(ctx, broken, nil), undo(ctx, broken)} {
			if err == nil {
				b.Errorf("call %d has succeeded", i)
			}
		}
	})
}

func TestAResyncShowsItsProgress(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.a.open()
		c, source := memPipe()
		defer c.Close()
		done := inBackground(func() error { return a.copying.Fetch(b.Context(), 2, c, true) })
		pass(100 * time.Millisecond)
		a.copying.volumes().Progress(1, resync.Progress{Bytes: 30, BytesAll: 90, Inodes: 2})
		own := a.Status().Own
		if r := own.Resync; own.State != "resync" || r.DoneBytes != 30 || r.TotalBytes != 90 || r.Files != 2 || r.Rate != 300 {
			b.Errorf("state %s, progress %+v", own.State, r)
		}
		source.Close()
		<-done
		wantEqual(b, "state", a.Status().Own.State, "standby")
	})
}

func TestHolesDoNotCountAsProgress(t *testing.T) {
	for holesAll, total := range map[int64]int64{9000: 1000, 9900: 500} { // an exact estimate, and one that is too high
		synctest.Test(t, func(t *testing.T) {
			got := shown(time.Now().Add(-time.Second), resync.Progress{Bytes: 9500, Holes: 9000, BytesAll: 10000, HolesAll: holesAll})
			if got.DoneBytes != 500 || got.TotalBytes != total || got.Rate != 500 {
				t.Errorf("with %d bytes of holes expected: got %+v", holesAll, got)
			}
		})
	}
}

func TestTheEstimateOfAResyncStartsAgainAtANewRate(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.a.open()
		a.copying.begin()
		began := time.Now()
		afterOneSecond := func(bytes int64) cluster.Resync {
			pass(time.Second)
			a.copying.volumes().Progress(1, resync.Progress{Bytes: bytes, BytesAll: 3000, Took: time.Since(began)})
			return *a.copying.progress()
		}
		wantEqual(b, "before", afterOneSecond(1000), cluster.Resync{DoneBytes: 1000, TotalBytes: 3000, Rate: 1000, Left: 2 * time.Second})
		b.facts.ResyncRate = 10
		b.publish()
		wantEqual(b, "at the change", afterOneSecond(2000), cluster.Resync{DoneBytes: 2000, TotalBytes: 3000})
		wantEqual(b, "after", afterOneSecond(2010), cluster.Resync{DoneBytes: 2010, TotalBytes: 3000, Rate: 10, Left: 99 * time.Second})
	})
}

func TestVerifyFindsDamageAndAFullComparisonRepairsIt(t *testing.T) {
	simulate(t, func(b *testbed) {
		a, standby := b.pair()
		a.write("f", "good")
		b.settle()
		verify := func() int {
			var result Verified
			b.must(standby.order(OrderVerify, nil, &result))
			return len(result.Differences)
		}
		wantEqual(b, "differences", verify(), 0)
		b.must(os.WriteFile(standby.path("data/tree/f"), []byte("evil"), 0))
		wantEqual(b, "differences", verify(), 1)

		wantErr(b, a.order("distrust", nil, nil), "this is the active replica")
		b.must(standby.order("distrust", nil, nil))
		wantEqual(b, "fenced", standby.fenced.Load(), true)
		for _, call := range []string{"^unlink .*/index", "^open .*/state$", "^write .*/state"} {
			wantReported(b, call, func() error { return standby.distrust("") })
		}
		standby.kill()
		wantEqual(b, "the index exists", exists(standby.path("data/index")), false)
		b.facts.Gen, b.facts.InSync = b.facts.Gen+1, cluster.SetOf(1)
		wantEqual(b, "unverified", standby.open().Status().Unverified, true)
		b.settle()
		standby.wantContent("data/tree/f", "good")
		wantEqual(b, "unverified after a restart", standby.open().Status().Unverified, false)
	})
}

func TestAnInterruptedVerificationIsAnError(t *testing.T) {
	simulate(t, func(b *testbed) {
		a, standby := b.pair()
		a.write("f", strings.Repeat("x", 1<<17))
		b.settle()
		done := standby.startOrder(OrderVerify, VerifyArgs{Rate: 1000}, nil)
		b.wantBlocked(done)
		wantEqual(b, "progress is shown", standby.Status().Verify != nil, true)
		wantErr(b, standby.order(OrderVerify, nil, nil), "already being verified")
		a.kill()
		wantErr(b, b.await(done), "cannot verify volume db/data")
	})
}

func TestANewRateAppliesToARunningTransfer(t *testing.T) {
	transfers := map[string]func(b *testbed, a, standby *testNode) <-chan error{
		"verification": func(_ *testbed, _, standby *testNode) <-chan error { return standby.startOrder(OrderVerify, nil, nil) },
		"resync": func(b *testbed, a, standby *testNode) <-chan error {
			source, target := memPipe()
			go func() { defer source.Close(); _ = a.copying.Serve(b.Context(), 2, source) }() // Fetch reports a failure
			return inBackground(func() error { defer target.Close(); return standby.copying.Fetch(b.Context(), 1, target, true) })
		},
	}
	for name, transfer := range transfers {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(b *testbed) {
				a, standby := b.pair()
				a.write("f", strings.Repeat("x", 1<<17))
				b.facts.ResyncRate = 1
				b.publish()
				b.settle()
				done := transfer(b, a, standby)
				pass(5 * time.Second)
				b.wantBlocked(done)
				b.facts.ResyncRate = 1 << 30
				b.publish()
				pass(2 * time.Second)
				select {
				case err := <-done:
					b.must(err)
				default:
					b.Error("the transfer still uses the old rate")
				}
			})
		})
	}
}

func TestAScrubGivesWayOnlyToAnOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c checking
		scrub, stop := context.WithCancel(t.Context())
		noErr(t, c.begin(scrub, stop, true))
		wantErr(t, c.begin(t.Context(), nil, true), "already being verified")
		noErr(t, scrub.Err())
		wantErr(t, c.begin(canceled(), nil, false), "canceled")
		wantErr(t, scrub.Err(), "canceled")
		time.AfterFunc(time.Second, c.end)
		noErr(t, c.begin(t.Context(), nil, false))
	})
}

// interruptRepair leaves a node as if it had crashed during a resync that has created a file.
func (n *testNode) interruptRepair() {
	n.open()
	op, pos := createOp(1, "partial"), n.journal.Last()
	n.bed.must(n.journal.Checkpoint(pos.Seq))
	n.bed.must(snapshots(n.trees).Take(n.bed.Context()))
	n.bed.must(errOf(n.trees[0].Apply(&op)))
	n.editState(func(st *journal.State) {
		st.Inconsistent, st.Preserved = true, &journal.Preserved{Pos: pos, Shared: pos.Seq, History: st.History, Origin: st.Origin}
	})
}

func TestAnInterruptedRepairIsRolledBackEvenWithAnAddedVolume(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.active()
		a.write("f", "kept")
		a.interruptRepair()
		wantReported(b, "^open .*/limbo/preserved", a.tryOpen)
		a.setVolumes("data", "logs")
		wantReported(b, "^mkdir .*/logs/limbo/preserved", a.tryOpen)
		wantEqual(b, "rolled back", a.open().promote().RolledBack, true)
		wantEqual(b, "the partial file exists", exists(a.path("data/tree/partial")), false)
		a.wantContent("data/tree/f", "kept")
	})
}

func TestALostSnapshotMakesTheReplicaUnpromotable(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.active()
		a.interruptRepair()
		b.must(os.Remove(a.path("data/limbo/preserved/manifest")))
		wantText(b, fmt.Sprint(a.open().ready.Warnings), "cannot be promoted until its resync is complete")
		wantEqual(b, "promotable", a.Status().Promotable, false)
		wantEqual(b, "the snapshot exists", exists(a.path("data/limbo/preserved")), false)
	})
}

func TestSnapshotsCoverAllVolumesOrNone(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.a.setVolumes("data", "logs")
		write := replication.Op{Kind: replication.Write, Volume: 2, ID: 1000, Data: []byte("x")}
		b.active().crashWith(createOp(2, "f"), write)
		s := snapshots(b.a.open().trees)
		for errno, final := range map[syscall.Errno]bool{unix.EIO: false, unix.ESTALE: true} {
			err := sysfault.FailWith(b, "^mkdir .*/logs/limbo/preserved", errno, func() error { return s.Take(b.Context()) })
			wantErr(b, err, errno.Error())
			wantEqual(b, "not preservable", errors.Is(err, stream.ErrNotPreservable), final)
			wantErr(b, s[:1].Rollback(b.Context(), func() {}), "has no snapshot")
		}
		b.must(s.Take(b.Context()))
		wantReported(b, "^read .*", func() error { return s.Prepare([]replication.Op{{Volume: 3}, write}) })
	})
}
