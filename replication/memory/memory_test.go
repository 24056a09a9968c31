package memory_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/memory/image"
	"github.com/hanode/hanode/replication/memory/region"
)

var specs = []memory.Spec{{Name: "calls", Size: 4 << 20, Checkpoint: "sync"}, {Name: "more", Size: 1 << 20, Checkpoint: "async"}, {Name: "ticks", Size: 64 << 10, Checkpoint: "timed", Every: 5 * time.Millisecond}}

func TestAStandbyTakesOverInPlaceWithEveryCheckpoint(t *testing.T) {
	for name, tracking := range map[string]region.Tracking{"auto": region.Auto, "declared": region.Declared, "compare": region.Compare} {
		t.Run(name, func(t *testing.T) {
			l, a, b := pair(t)
			app := dial(t, a)
			if _, err := app.WaitActive(ctx(t)); err != nil {
				t.Fatal(err)
			}
			r := open(t, app, "calls", region.Options{Size: 1 << 20, Layout: 1, Tracking: tracking})
			hot := dial(t, b)
			var seen atomic.Uint64
			h := open(t, hot, "calls", region.Options{Size: 1 << 20, Layout: 1, OnImage: func(r *region.Region) { seen.Store(get(r, 4096*3+8)) }})
			for i := uint64(1); i <= 200; i++ {
				off := int(i*37%200) * 4096
				r.Mark(off, 8)
				r.Mark(4096*3+8, 8)
				put(r, off, i)
				put(r, 4096*3+8, i)
				if err := r.Checkpoint(); err != nil {
					t.Fatal(err)
				}
				if i == 150 {
					within(t, "the hot standby sees an image as it arrives", func() bool { return seen.Load() == 150 })
				}
			}
			if hot.MayAct() || !app.MayAct() {
				t.Error("the standby may act, or the active not")
			}
			if err := h.Checkpoint(); !errors.Is(err, region.ErrFenced) {
				t.Errorf("a standby's checkpoint: %v", err)
			}
			led := l.lead(t, b, a)
			if len(led.Regions) != 3 || led.Regions[0].Number == 0 {
				t.Errorf("led: %+v", led)
			}
			if err := r.Checkpoint(); !errors.Is(err, region.ErrFenced) || !bytes.Contains([]byte(err.Error()), []byte("fenced")) {
				t.Errorf("a checkpoint of the fenced application: %v", err)
			}
			if _, err := hot.WaitActive(ctx(t)); err != nil {
				t.Fatal(err)
			}
			if !hot.MayAct() || app.MayAct() {
				t.Error("the new active may not act, or the old one still")
			}
			if !bytes.Equal(h.Bytes(), r.Bytes()) {
				t.Error("the memory differs")
			}
			put(h, 0, 77)
			h.Mark(0, 8)
			if err := h.Checkpoint(); err != nil {
				t.Fatal(err)
			}
		})
	}
}

func TestNothingIsAnsweredBeforeEveryInSyncMemberHoldsIt(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 4096})
	put(r, 0, 1)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	b.end(t) // gone, and still in sync in the log
	put(r, 0, 2)
	h, err := r.Start()
	if err != nil {
		t.Fatal(err)
	}
	answered := make(chan error, 1)
	go func() { _, err := h.Wait(); answered <- err }()
	within(t, "the server sees that the standby is away", func() bool {
		st := a.Status()
		for _, p := range st.Peers {
			if p.State == "away" && st.Needed.Has(p.Member) {
				return true
			}
		}
		return false
	})
	select {
	case err := <-answered:
		t.Fatalf("answered without the standby: %v", err)
	case <-time.After(50 * time.Millisecond):
	}
	l.gen++ // Degrade
	l.inSync = cluster.SetOf(a.no)
	l.tell(a)
	if err := <-answered; err != nil {
		t.Fatal(err)
	}
	// Back again: everything, and then it counts.
	b2 := start(t, 2, b.dir)
	l.tell(b2)
	connect(t, a, b2)
	l.inSyncNow(t, a, b2)
	if h := b2.CurrentRegion(0).Image; h != a.CurrentRegion(0).Image {
		t.Errorf("the standby that was away holds %+v", h)
	}
	l.lead(t, b2, a)
	app2 := dial(t, b2)
	if r2 := open(t, app2, "calls", region.Options{Size: 4096}); get(r2, 0) != 2 {
		t.Errorf("the region has %d, want 2", get(r2, 0))
	}
}

func TestAFencedServerAnswersEverythingThatIsPendingWithAnError(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 4096})
	b.end(t)
	put(r, 0, 1)
	h, err := r.Start()
	if err != nil {
		t.Fatal(err)
	}
	l.epoch++
	l.holder = 2
	l.tell(a)
	if _, err := h.Wait(); !errors.Is(err, region.ErrFenced) {
		t.Errorf("pending while fenced: %v", err)
	}
	within(t, "the application learns that it is fenced", func() bool { role, _ := app.Role(); return role == region.Fenced })
	if _, err := app.WaitActive(ctx(t)); !errors.Is(err, region.ErrFenced) {
		t.Error(err)
	}
}

func TestTheDeadlineEndsCheckpointsWithoutTheDaemon(t *testing.T) {
	l, a, _ := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 4096})
	a.page.Set(l.epoch, 1, page.Active) // the lease is over, and nobody says so
	if err := r.Checkpoint(); !errors.Is(err, region.ErrFenced) || app.MayAct() {
		t.Errorf("after the deadline: %v", err)
	}
}

func TestAnOldEpochIsRefusedByTheStandby(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 4096})
	put(r, 0, 1)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	// The standby's log knows of a later epoch of somebody else; the active has not heard of it.
	later := log{epoch: l.epoch + 1, grant: l.epoch + 1, gen: l.gen + 1, holder: 3, inSync: cluster.SetOf(3)}
	later.tell(b)
	put(r, 0, 2)
	h, err := r.Start()
	if err != nil {
		t.Fatal(err)
	}
	if e := <-a.higher; e != l.epoch+1 {
		t.Errorf("refused with epoch %d", e)
	}
	a.Fence()
	if _, err := h.Wait(); !errors.Is(err, region.ErrFenced) {
		t.Error(err)
	}
	if n := b.CurrentRegion(0).Image.Number; n == a.CurrentRegion(0).Image.Number {
		t.Error("the standby took an image of an old epoch")
	}
}

func TestABumpInterruptsNothing(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 1 << 20})
	stop := make(chan struct{})
	failed := make(chan error, 1)
	go func() {
		for i := uint64(0); ; i++ {
			select {
			case <-stop:
				failed <- nil
				return
			default:
			}
			put(r, int(i%200)*4096, i)
			if err := r.Checkpoint(); err != nil {
				failed <- err
				return
			}
		}
	}()
	for range 20 {
		l.epoch++
		a.page.Set(l.epoch, 1<<62, page.Active)
		if l.epoch%2 == 0 {
			l.tell(a, b)
		} else {
			l.tell(b, a)
		}
		want := a.Status().Regions[0].Image.Number + 3
		defer func() {
			if t.Failed() {
				t.Logf("a: %+v\nb: %+v", a.Status(), b.Status())
			}
		}()
		within(t, "checkpoints go on", func() bool {
			select {
			case err := <-failed:
				t.Fatal(err)
			default:
			}
			return a.Status().Regions[0].Image.Number >= want
		})
	}
	close(stop)
	if err := <-failed; err != nil {
		t.Fatal(err)
	}
	select {
	case e := <-a.higher:
		t.Errorf("the active was told of epoch %d as if it were another's", e)
	default:
	}
}

func TestAnImageIsNotAcknowledgedBeforeItsFilesAreThere(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 4096})
	put(r, 0, 1)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	b.files.Store(6) // images carry 7
	put(r, 0, 2)
	h, err := r.Start()
	if err != nil {
		t.Fatal(err)
	}
	within(t, "the image waits for its files", b.WaitsForFiles)
	if b.CurrentRegion(0).Image.Number == a.CurrentRegion(0).Image.Number {
		t.Fatal("an image newer than its files is the newest one")
	}
	b.files.Store(7)
	if _, err := h.Wait(); err != nil {
		t.Fatal(err)
	}
	b.files.Store(6)
	put(r, 0, 3)
	if _, err := r.Start(); err != nil {
		t.Fatal(err)
	}
	within(t, "the image arrives", func() bool { return a.Status().Peers[0].LagBytes > 0 && b.WaitsForFiles() })
	led := l.lead(t, b, a)
	if len(led.Left) > 2 {
		t.Errorf("left: %q", led.Left)
	}
	if got := get(open(t, dial(t, b), "calls", region.Options{Size: 4096}), 0); got != 2 {
		t.Errorf("promoted with %d, want 2: %q", got, led.Left)
	}
}

func TestRegionsTakenTogetherStayTogether(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	r, q := open(t, app, "calls", region.Options{Size: 1 << 20}), open(t, app, "more", region.Options{Size: 1 << 20})
	for i := uint64(1); i <= 300; i++ {
		put(r, int(i%250)*4096, i)
		put(r, 0, i)
		put(q, int(i%200)*4096, i)
		put(q, 8, i)
		if i%10 == 5 { // the connection breaks now and then: the standby gets both or none
			cut(t, a, b)
		}
		if err := app.Checkpoint(q, r); err != nil {
			t.Fatal(err)
		}
		st := b.Status().Regions
		if st[0].Image.Number != st[1].Image.Number && st[0].Number > 0 && st[1].Number > 0 {
			st = b.Status().Regions // the two were not looked at in one moment
			if st[0].Image.Number != st[1].Image.Number {
				t.Fatalf("images %d and %d", st[0].Image.Number, st[1].Image.Number)
			}
		}
	}
	l.lead(t, b, a)
	app2 := dial(t, b)
	r2, q2 := open(t, app2, "calls", region.Options{Size: 1}), open(t, app2, "more", region.Options{Size: 1})
	if !bytes.Equal(r.Bytes(), r2.Bytes()) || !bytes.Equal(q.Bytes(), q2.Bytes()) || get(r2, 0) != 300 || get(q2, 8) != 300 {
		t.Error("the memory differs")
	}
}

func TestTheMessageLogIsReplayedAfterThePromotion(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 4096})
	for i := range 25 {
		if i == 10 || i == 20 {
			put(r, 0, uint64(i))
			if err := r.Checkpoint(); err != nil {
				t.Fatal(err)
			}
		}
		if err := r.Append(fmt.Appendf(nil, "record %d", i)); err != nil {
			t.Fatal(err)
		}
		if i == 23 { // a standby that comes back gets the log too
			cut(t, a, b)
		}
	}
	l.lead(t, b, a)
	r2 := open(t, dial(t, b), "calls", region.Options{Size: 4096})
	var got []string
	if err := r2.Replay(func(rec []byte) error { got = append(got, string(rec)); return nil }); err != nil {
		t.Fatal(err)
	}
	if get(r2, 0) != 20 || len(got) != 5 || got[0] != "record 20" || got[4] != "record 24" {
		t.Errorf("image of %d, then %q", get(r2, 0), got)
	}
	put(r2, 0, 30)
	if err := r2.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	if err := r2.Append([]byte("next")); err != nil {
		t.Fatal(err)
	}
}

func TestARecordIsNeverNewerThanItsFiles(t *testing.T) {
	l, a, b := pair(t)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4096})
	if err := r.Append([]byte("with its file")); err != nil {
		t.Fatal(err)
	}
	b.files.Store(6) // what comes now speaks of a file that the standby does not have
	answered := make(chan error, 1)
	go func() { answered <- r.Append([]byte("of a file that came too late")) }()
	within(t, "it is on its way", func() bool { return a.Status().Peers[0].LagBytes > 0 })
	within(t, "the record waits for its files", b.WaitsForFiles)
	select {
	case err := <-answered:
		t.Fatalf("answered (%v) before the standby has the files that it goes with", err)
	case <-time.After(50 * time.Millisecond):
	}
	led := l.lead(t, b, a)
	if len(led.Left) == 0 || !strings.Contains(led.Left[0], "1 records in the message log of region calls") {
		t.Errorf("left: %q", led.Left)
	}
	if err := <-answered; !errors.Is(err, region.ErrFenced) {
		t.Errorf("what was not held: %v", err)
	}
	r2 := open(t, dial(t, b), "calls", region.Options{Size: 4096})
	var got []string
	if err := r2.Replay(func(rec []byte) error { got = append(got, string(rec)); return nil }); err != nil || len(got) != 1 {
		t.Errorf("replayed: %q, %v", got, err)
	}
}

func TestARecordThatWaitsForItsFilesIsHeldWhenTheyCome(t *testing.T) {
	l, a, b := pair(t)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4096})
	b.files.Store(6)
	answered := make(chan error, 3)
	go func() {
		answered <- r.Append([]byte("one"))
	}()
	within(t, "it is on its way", func() bool { return a.Status().Peers[0].LagBytes > 0 })
	put(r, 0, 1)
	h := begin(t, r) // contains that record
	b.files.Store(7)
	answer(t, answered, "the record")
	if _, err := h.Wait(); err != nil {
		t.Fatal(err)
	}
	if err := r.Append([]byte("two")); err != nil {
		t.Fatal(err)
	}
	l.lead(t, b, a)
	r2 := open(t, dial(t, b), "calls", region.Options{Size: 4096})
	var got []string
	if err := r2.Replay(func(rec []byte) error { got = append(got, string(rec)); return nil }); err != nil || len(got) != 1 || got[0] != "two" {
		t.Errorf("replayed: %q, %v", got, err)
	}
}

func TestARegionGrowsWhereItIs(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 5000})
	put(r, 0, 1)
	first := &r.Bytes()[0]
	if err := r.Grow(2 << 20); err != nil {
		t.Fatal(err)
	}
	if &r.Bytes()[0] != first || len(r.Bytes()) != 2<<20 {
		t.Error("it moved")
	}
	put(r, 2<<20-8, 2)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	if err := r.Grow(5 << 20); !errors.Is(err, region.ErrTooBig) {
		t.Errorf("beyond the spec: %v", err)
	}
	l.lead(t, b, a)
	r2 := open(t, dial(t, b), "calls", region.Options{Size: 5000})
	if len(r2.Bytes()) != 2<<20 || get(r2, 0) != 1 || get(r2, 2<<20-8) != 2 {
		t.Errorf("%d bytes after the takeover", len(r2.Bytes()))
	}
}

func TestTheApplicationGoesOnAfterTheServersRestart(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 1 << 20})
	put(r, 8192, 5)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	a.end(t)
	within(t, "the library notices", func() bool { role, _ := app.Role(); return role == region.Idle })
	if err := r.Checkpoint(); !errors.Is(err, region.ErrAway) {
		t.Errorf("without a server: %v", err)
	}
	put(r, 4096, 6)
	a2 := start(t, 1, a.dir)
	l.gen++
	l.lead(t, a2, b)
	connect(t, a2, b)
	if _, err := app.WaitActive(ctx(t)); err != nil {
		t.Fatal(err)
	}
	l.inSyncNow(t, a2, b)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	if get(r, 4096) != 6 || get(r, 8192) != 5 {
		t.Error("its memory was changed")
	}
	l.lead(t, b, a2)
	if r2 := open(t, dial(t, b), "calls", region.Options{Size: 1}); get(r2, 4096) != 6 || get(r2, 8192) != 5 {
		t.Error("the standby has something else")
	}
}

func TestTimedCheckpointsNeverShowHalfAnUpdate(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	var errs atomic.Int32
	r := open(t, app, "ticks", region.Options{Size: 64 << 10, OnError: func(error) { errs.Add(1) }})
	torn := atomic.Uint64{}
	seen, images := map[uint64]bool{}, atomic.Int64{}
	hot := dial(t, b)
	h := open(t, hot, "ticks", region.Options{Size: 64 << 10, OnImage: func(r *region.Region) {
		seen[get(r, 0)] = true
		images.Store(int64(len(seen)))
		for off := 0; off < 64<<10; off += 4096 {
			if get(r, off) != get(r, 0) {
				torn.Add(1)
			}
		}
	}})
	begun := time.Now()
	for i := uint64(1); images.Load() < tier.Size[int64](10, 80) && time.Since(begun) < tier.Hang; i++ {
		r.Update(func(b []byte) {
			for off := 0; off < len(b); off += 4096 {
				binary.LittleEndian.PutUint64(b[off:], i)
			}
		})
	}
	l.lead(t, b, a)
	if _, err := hot.WaitActive(ctx(t)); err != nil {
		t.Fatal(err)
	}
	if torn.Load() > 0 || get(h, 0) == 0 || images.Load() < 5 {
		t.Errorf("%d torn, %d images seen", torn.Load(), images.Load())
	}
	if a.CurrentRegion(2).Image.Size != 64<<10 || image.Blocks(64<<10) != 16 {
		t.Error("size")
	}
}

func TestATimedRegionWhoseApplicationMakesNoCheckpointsIsLate(t *testing.T) {
	_, a, _ := pair(t)
	app := dial(t, a)
	late := func() time.Duration { return time.Duration(a.CurrentRegion(2).LateMs) * time.Millisecond }
	within(t, "a region that nobody has open is not late", func() bool { return late() == 0 })
	opened := time.Now()
	r := open(t, app, "ticks", region.Options{Size: 4096, Points: true}) // it never comes to one
	if d := late(); d != 0 && time.Since(opened) < 2*time.Second {
		t.Errorf("late by %v as it was opened", d)
	}
	within(t, "it is late", func() bool { return late() >= 2*time.Second })
	within(t, "a checkpoint ends that", func() bool { r.Point(); return late() == 0 })
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	open(t, app, "ticks", region.Options{Size: 4096})
	for end := time.Now().Add(2200 * time.Millisecond); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		tier.AtMost(t, "an overdue checkpoint", late(), 0)
	}
	// Without checkpoints, the region would be late by now and would stay late.
	within(t, "the library makes checkpoints although nothing has changed", func() bool { return late() == 0 })
}
