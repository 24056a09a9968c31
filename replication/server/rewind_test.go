package server

import (
	"context"
	"encoding/gob"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/patch"
	"github.com/hanode/hanode/replication/recorder"
)

// rewindTo restarts a node and promotes it with a pending rewind.
func (n *testNode) rewindTo(pos cluster.Position) cluster.RewindResult {
	n.bed.Helper()
	next := n.bed.facts.Epoch + 1
	n.bed.facts.Rewind = cluster.PendingRewind{Number: 1, To: pos, Attempt: next, Grant: next,
		NoUndo: n.bed.facts.Rewind.NoUndo, InPlace: n.bed.facts.Rewind.InPlace}
	results := n.open().promote().Rewinds
	if len(results) != 1 {
		n.bed.Fatalf("results: %+v", results)
	}
	return results[0]
}

func TestARewindRestoresABookmarkAndCanBeUndone(t *testing.T) {
	archive.LoadCodecs()
	simulate(t, func(b *testbed) {
		b.a.spec.Feed, b.a.spec.Recorder = b.dir+"/feed", b.dir+"/recorder"
		a, client := b.active(), recorder.Client{Socket: b.dir + "/recorder"}
		control, theirs := net.Pipe()
		exited := inBackground(func() error { return recorder.Serve(theirs, a.h.log) })
		defer func() { control.Close(); b.must(<-exited) }()
		b.must(json.NewEncoder(control).Encode(recorder.Config{Service: "db", Dir: b.dir + "/archive", Socket: client.Socket,
			Feed: a.spec.Feed, Boot: "first", Volumes: a.spec.Volumes, Limits: archive.Limits{Keep: time.Hour, MaxSize: 1 << 30, MinFree: 1}}))
		b.until("it records", func() bool { st, _ := client.Status(b.Context()); return st.Phase == archive.Recording })
		var marks [2]Bookmarked
		for i, content := range []string{"old", "new"} {
			a.write("f", content)
			b.must(a.order(OrderBookmark, content, &marks[i]))
			b.must(client.WaitFor(soon(b.T), marks[i].Pos))
		}
		var estimate patch.Estimate
		b.must(a.order(OrderPlanRewind, cluster.PendingRewind{To: marks[0].Pos}, &estimate))
		wantEqual(b, "changed files", estimate.Changed, 1)
		args, err := json.Marshal(cluster.PendingRewind{To: marks[0].Pos})
		b.must(err)
		wantReported(b, "^stat", func() error { return errOf(a.planRewind(b.Context(), Order{Args: args})) })

		wantEqual(b, "outcome", a.rewindTo(marks[0].Pos).Outcome, cluster.Rewound)
		a.wantContent("data/tree/f", "old")
		steps := a.Status().RewindSteps
		pass(2 * time.Second)
		if now := a.Status().RewindSteps; steps == 0 || now != steps {
			b.Errorf("%d steps of progress during the rewind, and %d after it", steps, now-steps)
		}
		undo, err := client.Resolve(b.Context(), delta.When{Bookmark: cluster.UndoBookmark(1)})
		b.must(err)
		a.rewindTo(undo.Pos)
		a.wantContent("data/tree/f", "new")

		b.must(json.NewEncoder(control).Encode(recorder.Config{Limits: archive.Limits{Keep: time.Hour, MinFree: 1 << 60}}))
		defer json.NewEncoder(control).Encode(recorder.Config{Limits: archive.Limits{MinFree: 1}}) // for its last flush
		b.until("it pauses", func() bool { st, _ := client.Status(b.Context()); return st.Phase == archive.Paused })
		a.write("f", "unrecorded")
		b.facts.Rewind.NoUndo = true
		wantEqual(b, "outcome without undo", a.rewindTo(marks[1].Pos).Outcome, cluster.Rewound)
		a.wantContent("data/tree/f", "new")
		b.facts.Rewind.NoUndo, b.facts.Rewind.InPlace = true, true
		wantEqual(b, "outcome in place", a.rewindTo(marks[0].Pos).Outcome, cluster.Rewound)
		a.wantContent("data/tree/f", "old")
	})
}

// failingRecorder reports a status to every request, except that it fails the nth.
func (b *testbed) failingRecorder(status recorder.Status, n int32) (stop func()) {
	b.a.spec.Recorder = b.dir + "/recorder"
	l, err := archive.Listen(b.a.spec.Recorder)
	b.must(err)
	var requests, open atomic.Int32
	answer := func(c net.Conn) {
		defer open.Add(-1)
		defer c.Close()
		for in, out := gob.NewDecoder(c), gob.NewEncoder(c); in.DecodeValue(reflect.Value{}) == nil; {
			response := struct {
				Status recorder.Status
				Err    string
			}{Status: status}
			if requests.Add(1) == n {
				response.Err = errInjected.Error()
			}
			out.Encode(response)
		}
	}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			open.Add(1)
			go answer(c)
		}
	}()
	return func() {
		l.Close()
		synctest.Wait()
		wantEqual(b, "open connections to the recorder", open.Load(), 0)
	}
}

func TestARewindThatCannotBeginLeavesTheServiceRunning(t *testing.T) {
	simulate(t, func(b *testbed) {
		var recording recorder.Status
		recording.Phase = archive.Recording
		for i, why := range []string{"cannot use the archive on a", "cannot open the restore point", "could not be undone", "cannot compare"} {
			stop := b.failingRecorder(recording, int32(i+1))
			result := b.a.rewindTo(cluster.Position{Seq: 1})
			wantEqual(b, "outcome", result.Outcome, cluster.NotRewound)
			wantText(b, result.Why, why)
			b.a.write("f", "x")
			stop()
		}
		defer b.failingRecorder(recording, 2)()
		wantErr(b, b.a.order(OrderPlanRewind, nil, nil), "cannot compare")
		b.addRegions()
		wantText(b, b.a.rewindTo(cluster.Position{Seq: 1}).Why, "has memory regions")
	})
}

func TestARewindStopsWaitingWithItsContextOrItsLease(t *testing.T) {
	simulate(t, func(b *testbed) {
		defer b.failingRecorder(recorder.Status{}, 0)()
		a := b.active()
		b.facts.Rewind.Attempt = 1
		b.publish()
		client, result := recorder.Client{Socket: a.spec.Recorder}, cluster.RewindResult{Attempt: 1}
		ctx, cancel := context.WithTimeout(b.Context(), 7*time.Millisecond)
		defer cancel()
		wantErr(b, a.awaitQuiet(ctx, client, true), "is not recording")
		wantErr(b, a.reportRewind(ctx, result), "deadline exceeded")
		a.renew(reportAgain * 3 / 2)
		wantEqual(b, "reporting", a.reportRewind(b.Context(), result), errGate)
		wantEqual(b, "reports", len(a.sent.of(kindRewound)), 3)
		wantEqual(b, "waiting for the recorder", a.awaitQuiet(b.Context(), client, true), errGate)
	})
}

func TestWaitingForTheRecorderCountsAsProgressUntilItsLimit(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.a.spec.Recorder = b.dir + "/recorder"
		l, err := archive.Listen(b.a.spec.Recorder)
		b.must(err)
		defer l.Close()
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				go func() { io.Copy(io.Discard, c); c.Close() }()
			}
		}()
		w := &works{start: b.a.spec}
		_, _, err = w.openRestorePoint(b.Context(), cluster.PendingRewind{})
		wantErr(b, err, "no progress for 30s")
		wantEqual(b, "the daemon sees progress", w.promotion.steps.Load() > 0, true)
	})
}

func TestAPatchThatCannotBeAppliedIsReportedAndBlocksThePromotion(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.active()
		a.commitDamagedPatch()
		a.open().grant()
		led, err := a.lead()
		if err == nil || len(led.Rewinds) != 1 || led.Rewinds[0].Outcome != cluster.RewindFailed || !a.Status().Patch {
			b.Errorf("the promotion: %+v, %v", led, err)
		}
		wantEqual(b, "reports", len(a.sent.of(kindRewound)), 1)
		wantEqual(b, "a write fails", b.await(a.startWrite("f", "x")) != nil, true)
	})
}

func TestAFeedThatCannotListenIsOnlyAWarning(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.a
		a.spec.Feed, b.b.spec.Feed = b.dir+"/sockets/feed", b.dir+"/sockets/feed"
		b.must(sysfault.Fail(b, "^mkdir .*/sockets", a.tryOpen))
		wantText(b, fmt.Sprint(a.ready.Warnings), "no restore points can be recorded: mkdir")
		a.open()
		for _, end := range []func(net.Conn){func(c net.Conn) { c.Close() }, func(net.Conn) { a.kill() }} {
			c, err := archive.Dial(b.Context(), a.spec.Feed)
			b.must(err)
			end(c)
			wantEqual(b, "the feed has closed the connection", c.(*memConn).peerClosed(), true)
			c.Close()
		}
		a.open()
		wantText(b, fmt.Sprint(b.b.open().ready.Warnings), "address already in use")
	})
}

func TestTheFeedSaysHowCurrentItsReplicaIs(t *testing.T) {
	simulate(t, func(b *testbed) {
		a, standby := b.pair()
		want := func(n *testNode, current time.Time, assumed bool) {
			b.Helper()
			if r := n.replicaForFeed(); r.Current != current.UnixNano() || r.Assumed != assumed || r.Unusable != "" {
				b.Errorf("%s: %+v", n.spec.Name, r)
			}
		}
		want(a, time.Now(), false)
		want(standby, time.Now().Add(-min(standby.stream.Progress().Quiet, time.Second)), false)
		b.facts.MaxLag = time.Second
		b.publish()
		want(standby, time.Now().Add(-asyncMargin), true)
		unknown := time.Unix(0, 0)
		a.renew(0)
		want(a, unknown, false)
		a.kill()
		synctest.Wait()
		want(standby, unknown, false)
	})
}
