package memory_test

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/stall"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/memory/region"
	"github.com/hanode/hanode/replication/memory/wire"
)

// unanswered fails if the checkpoint is answered although it must not be.
func unanswered(t *testing.T, h *region.Handle, why string) chan error {
	t.Helper()
	answered := make(chan error, 1)
	go func() { _, err := h.Wait(); answered <- err }()
	select {
	case err := <-answered:
		t.Fatalf("answered (%v) %s", err, why)
	case <-time.After(50 * time.Millisecond):
	}
	return answered
}

func begin(t *testing.T, r *region.Region) *region.Handle {
	t.Helper()
	h, err := r.Start()
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// answer wants the checkpoint to be answered well.
func answer(t *testing.T, answered chan error, what string) {
	t.Helper()
	select {
	case err := <-answered:
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	case <-time.After(tier.Timeout(10 * time.Second)):
		t.Fatalf("%s: not answered", what)
	}
}

func TestAMemberThatIsProposedIsWaitedForThroughItsLaterConnections(t *testing.T) {
	l := &log{}
	a, b := start(t, 1, tmp(t)), start(t, 2, tmp(t))
	l.lead(t, a, b)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4096})
	connect(t, a, b)
	if n := <-a.caught; n != b.no { // an InSync of it is on its way from now on
		t.Fatalf("member %d is caught up", n)
	}
	b.files.Store(6) // what comes now waits there for its files, and is not acknowledged
	put(r, 0, 1)
	h := begin(t, r)
	cut(t, a, b)
	within(t, "the new connection has been sent everything", func() bool {
		p := a.Status().Peers
		return len(p) == 1 && p[0].Connected && p[0].State == "all"
	})
	time.Sleep(20 * time.Millisecond) // it is waited for now
	a.conns[len(a.conns)-1].Close()
	<-a.dial
	answered := unanswered(t, h, "without a member that may be in sync")
	b.files.Store(7)
	l.inSync = l.inSync.With(b.no)
	l.tell(a, b)
	connect(t, a, b)
	answer(t, answered, "a checkpoint that the member holds")
}

func TestARegionThatIsRefusedHoldsNoOtherUp(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	r, q := open(t, app, "calls", region.Options{Size: 4096, Layout: 1}), open(t, app, "more", region.Options{Size: 4096, Layout: 1})
	put(r, 0, 1)
	put(q, 0, 1)
	if err := app.Checkpoint(r, q); err != nil {
		t.Fatal(err)
	}
	b.files.Store(6)
	put(r, 0, 2)
	h := begin(t, r)
	within(t, "it is on its way", func() bool { return a.Status().Peers[0].LagBytes > 0 })
	if _, err := dial(t, b).Open("more", region.Options{Size: 4096, Layout: 2}); err == nil {
		t.Error("a region of another layout was opened")
	}
	put(q, 0, 2)
	other := begin(t, q)
	within(t, "the standby refuses what its application cannot read", func() bool { return a.Status().Peers[0].Failed != "" })
	b.files.Store(7)
	answered := make(chan error, 1)
	go func() { _, err := h.Wait(); answered <- err }()
	answer(t, answered, "the checkpoint of the region that is not refused")
	waits := unanswered(t, other, "without the standby")
	l.gen++
	l.inSync = cluster.SetOf(a.no)
	l.tell(a)
	answer(t, waits, "the other, alone")
}

func TestAnApplicationThatDoesNotLookHoldsNoCheckpointUp(t *testing.T) {
	_, a, b := pair(t)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4096})
	hot := dial(t, b)
	look := make(chan struct{})
	free := sync.OnceFunc(func() { close(look) })
	defer free()
	var seen atomic.Uint64
	open(t, hot, "calls", region.Options{Size: 4096, OnImage: func(r *region.Region) { <-look; seen.Store(get(r, 0)) }})
	var longest time.Duration
	const n = 2000
	for i := uint64(1); i <= n; i++ {
		put(r, 0, i)
		begun := time.Now()
		if err := r.Checkpoint(); err != nil {
			t.Fatal(err)
		}
		longest = max(longest, time.Since(begun))
	}
	tier.AtMost(t, "the slowest checkpoint", longest, 700*time.Millisecond)
	if role, _ := hot.Role(); role != region.Standby {
		t.Errorf("the application that did not look is %v", role)
	}
	free()
	within(t, "it sees the newest image", func() bool { return seen.Load() == n })
}

func TestTheEndOfATenureDoesNotWaitForApplications(t *testing.T) {
	tier.Timing(t)
	_, a, _ := pair(t)
	c := raw(t, a)
	say(t, c, wire.AppendApp(nil, &wire.App{Kind: wire.Hello, ID: 1, Value: wire.Version}))
	for i := range uint64(1000) { // it reads no answer
		_ = c.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		if _, err := c.Write(wire.AppendApp(nil, &wire.App{Kind: wire.Heartbeat, ID: i + 2})); err != nil {
			break
		}
	}
	begun := time.Now()
	a.Fence()
	tier.AtMost(t, "Fence", time.Since(begun), 500*time.Millisecond)
}

func TestWhatTheLogSaysIsTakenWithoutWaitingForApplications(t *testing.T) {
	l, a, b := pair(t)
	c := raw(t, a)
	say(t, c, wire.AppendApp(nil, &wire.App{Kind: wire.Hello, Flags: wire.HelloQuestions, ID: 1, Value: wire.Version}))
	o := wire.Opening{Name: "calls"}
	m, _ := say(t, c, wire.AppendApp(nil, &wire.App{Kind: wire.Open, ID: 2, Value: 4096, Body: o.Append(nil)}))
	if m.Status != wire.OK {
		t.Fatalf("%+v %s", m, m.Body)
	}
	b.end(t)
	const n = 5000 // more answers than a socket takes that nobody reads
	_ = c.SetWriteDeadline(time.Now().Add(tier.Hang))
	for i := range uint64(n) {
		if _, err := c.Write(wire.AppendApp(nil, &wire.App{Kind: wire.Append, ID: 3 + i, Region: m.Region, Body: []byte("x")})); err != nil {
			t.Fatal(err)
		}
	}
	within(t, "all of them wait for the standby", func() bool { return a.Status().Pending == n })
	machine := stall.Start(t, stall.Options{})
	begun := time.Now()
	l.gen++
	l.inSync = cluster.SetOf(a.no)
	l.tell(a)
	a.GoAlone()
	tier.AtMost(t, "a Degrade", machine.Since(begun), 50*time.Millisecond) // the time that a Fence has
}

// dead is a connection into which nothing can be written from some moment on, as to a host that has died.
type dead struct {
	net.Conn
	is   atomic.Bool
	over chan struct{}
	once sync.Once
}

func (d *dead) Write(b []byte) (int, error) {
	if d.is.Load() {
		<-d.over
	}
	return d.Conn.Write(b)
}

func (d *dead) Close() error {
	d.once.Do(func() { close(d.over) })
	return d.Conn.Close()
}

func TestTheServerTellsOfAMemberWhoseConnectionHangs(t *testing.T) {
	l := &log{}
	a, b := start(t, 1, tmp(t)), start(t, 2, tmp(t))
	l.lead(t, a, b)
	x, y := ends(t)
	d := &dead{Conn: x, over: make(chan struct{})}
	a.AddConn(b.no, d)
	b.AddConn(a.no, y)
	l.inSyncNow(t, a, b)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4096})
	put(r, 0, 1)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	d.is.Store(true)
	put(r, 0, 2)
	h := begin(t, r)
	within(t, "the member is said to have stalled", func() bool {
		begun := time.Now()
		st := a.Status()
		tier.AtMost(t, "the status", time.Since(begun), time.Second)
		return len(st.Peers) == 1 && st.Peers[0].WaitingMs > 20 && st.Regions[0].Name == "calls"
	})
	answered := unanswered(t, h, "without the member")
	l.gen++
	l.inSync = cluster.SetOf(a.no)
	l.tell(a)
	d.Close() // as the process does with those that leave the set
	answer(t, answered, "alone")
}

func TestATakenLossIsOver(t *testing.T) {
	l := &log{}
	a := start(t, 1, tmp(t), func(c *memory.Config) { c.Had = true })
	if a.Whole() == nil {
		t.Fatal("images that are gone are not missed")
	}
	l.lead(t, a) // an operator forced it
	if err := a.Whole(); err != nil {
		t.Error(err)
	}
}

func TestAPlannedMoveTakesWhatTimedRegionsHaveSinceTheirLastCheckpoint(t *testing.T) {
	for _, points := range []bool{false, true} {
		rare := func(c *memory.Config) {
			c.Regions = []memory.Spec{{Name: "ticks", Size: 4096, Checkpoint: "timed", Every: time.Hour}}
		}
		l := &log{}
		a, b := start(t, 1, tmp(t), rare), start(t, 2, tmp(t), rare)
		l.lead(t, a, b)
		connect(t, a, b)
		l.inSyncNow(t, a, b)
		r := open(t, dial(t, a), "ticks", region.Options{Size: 4096, Points: points})
		if points {
			stop, ended := make(chan struct{}), make(chan struct{})
			defer func() { close(stop); <-ended }()
			go func() {
				defer close(ended)
				for tick := time.NewTicker(time.Millisecond); ; <-tick.C {
					select {
					case <-stop:
						return
					default:
						r.Point()
					}
				}
			}()
		}
		put(r, 0, 9)
		a.Save(tier.Timeout(10 * time.Second))
		l.lead(t, b, a)
		if got := get(open(t, dial(t, b), "ticks", region.Options{Size: 4096}), 0); got != 9 {
			t.Errorf("points %v: the new active has %d", points, got)
		}
	}
}

func TestAnApplicationThatReadsNoAnswersHoldsNoOtherUpForLong(t *testing.T) {
	_, a, _ := pair(t)
	r := open(t, dial(t, a), "more", region.Options{Size: 4096})
	c := raw(t, a)
	say(t, c, wire.AppendApp(nil, &wire.App{Kind: wire.Hello, Flags: wire.HelloQuestions, ID: 1, Value: wire.Version}))
	o := wire.Opening{Name: "calls"}
	m, ok := say(t, c, wire.AppendApp(nil, &wire.App{Kind: wire.Open, ID: 2, Value: 4096, Body: o.Append(nil)}))
	if !ok || m.Status != wire.OK {
		t.Fatalf("%+v %s", m, m.Body)
	}
	go func() { // each is a new image of its first block
		body := wire.AppendParts(nil, []wire.Part{{Region: m.Region, Blocks: 1}})
		for id := uint64(3); ; id++ {
			if _, err := c.Write(wire.AppendApp(nil, &wire.App{Kind: wire.Checkpoint, ID: id, Body: body})); err != nil {
				return
			}
		}
	}()
	within(t, "the one that does not read is cut off", func() bool {
		put(r, 0, 1)
		begun := time.Now()
		if err := r.Checkpoint(); err != nil {
			t.Fatal(err)
		}
		tier.AtMost(t, "another application's checkpoint", time.Since(begun), 5*time.Second)
		return a.Status().Regions[0].Owner == 0
	})
}

func TestTheActiveGoesOnAloneOnlyWhileNobodyElseMayBeGrantedTheService(t *testing.T) {
	l, a, b := pair(t)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4096})
	b.end(t)
	a.GoAlone()
	put(r, 0, 1)
	answered := unanswered(t, begin(t, r), "without a member that could be granted the service")
	l.gen++
	l.sticky, l.alone = true, l.gen
	l.tell(a)
	a.GoAlone()
	answer(t, answered, "alone")
	l.gen++
	l.sticky, l.alone = false, 0
	l.tell(a)
	put(r, 0, 2)
	unanswered(t, begin(t, r), "after the end of that")
}

// What only a member without a word in the matter any more kept waiting was taken out of the list, and its answer forgotten, when the log named another active at the same time.
func TestWhatIsHeldWhenAnotherLeadsIsAnswered(t *testing.T) {
	l, a, b := pair(t)
	c := start(t, 3, tmp(t))
	l.tell(c)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4096})
	connect(t, a, c)
	within(t, "the third is proposed", func() bool { return len(a.caught) > 0 && <-a.caught == c.no })
	c.files.Store(6) // what comes now waits there for its files, and is not acknowledged
	put(r, 0, 1)
	answered := unanswered(t, begin(t, r), "without a member that may be in sync")
	within(t, "the second holds it", func() bool { return b.Status().Regions[0].Image.Number == a.Status().Regions[0].Image.Number })
	l.epoch, l.gen, l.holder, l.inSync = l.epoch+1, l.gen+1, b.no, cluster.SetOf(b.no)
	l.tell(a)
	select {
	case err := <-answered:
		if !errors.Is(err, region.ErrFenced) {
			t.Errorf("the fenced application hears %v", err)
		}
	case <-time.After(tier.Timeout(10 * time.Second)):
		t.Error("not answered")
	}
}

// The connection of a host that went without a word looks alive, and whoever was in sync by it looks as if it held everything.
func TestARunThatIsOverIsNotWaitedFor(t *testing.T) {
	l, a, b := pair(t)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4096})
	b.files.Store(6) // what comes now waits there for its files, and is not acknowledged
	l.gen++
	l.inSync = cluster.SetOf(a.no)
	l.tell(a)
	l.second = l.second.With(b.no)
	l.tell(a)
	put(r, 0, 1)
	answered, h := make(chan error, 1), begin(t, r)
	go func() { _, err := h.Wait(); answered <- err }()
	answer(t, answered, "a checkpoint without the one whose run is over")
}

func TestNothingIsAcknowledgedAfterTheApplicationWasFenced(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 4096})
	b.files.Store(6)
	put(r, 0, 1)
	answered := unanswered(t, begin(t, r), "without the standby")
	release := a.HoldAnswers()
	l.gen++ // Degrade: the checkpoint need not wait any more, and its answer is on its way
	l.inSync = cluster.SetOf(a.no)
	l.tell(a)
	a.Fence()
	within(t, "the application is fenced", func() bool { role, _ := app.Role(); return role == region.Fenced })
	release()
	if err := <-answered; !errors.Is(err, region.ErrFenced) {
		t.Errorf("after it was fenced, the application hears that its checkpoint is held (%v)", err)
	}
}

// An active that was asked for nothing yet has images all the same: those of the tenure before.
func TestAMemberIsNotProposedBeforeItHoldsTheImagesOfTheTenureBefore(t *testing.T) {
	l := &log{}
	a, b := start(t, 1, tmp(t)), start(t, 2, tmp(t))
	l.lead(t, a, b)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 4096})
	put(r, 0, 1)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	app.Close()
	a.end(t)
	a = start(t, 1, a.dir)
	l.lead(t, a, b)
	b.files.Store(6) // the image waits there for its files, and is not acknowledged
	connect(t, a, b)
	within(t, "the image is on its way", func() bool {
		p := a.Status().Peers
		return len(p) == 1 && p[0].State == "all"
	})
	select {
	case <-a.caught:
		t.Fatal("a member is proposed that does not hold the image")
	case <-time.After(100 * time.Millisecond):
	}
	b.files.Store(7)
	l.inSyncNow(t, a, b)
}

func TestAMemberIsNotProposedBeforeItHoldsEveryRecord(t *testing.T) {
	const n = 3000
	l := &log{}
	a, b := start(t, 1, tmp(t)), start(t, 2, tmp(t))
	l.lead(t, a, b)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4096})
	for range n {
		if err := r.Append([]byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	connect(t, a, b)
	<-a.caught
	if held := b.CurrentRegion(0).Records; held != n {
		t.Errorf("a member is proposed that holds %d of %d records", held, n)
	}
}

func TestARecordThatWaitedForItsFilesKeepsNobodyFromTakingOver(t *testing.T) {
	l, a, b := pair(t)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4096})
	if err := r.Append([]byte("x")); err != nil {
		t.Fatal(err)
	}
	b.files.Store(6)
	if _, err := r.StartAppend([]byte("y")); err != nil {
		t.Fatal(err)
	}
	within(t, "the record is on its way", func() bool { return a.Status().Peers[0].LagBytes > 0 })
	a.end(t)
	<-b.dial // the connection has ended, and nobody can be told that the record is held
	b.files.Store(7)
	l.lead(t, b)
}

func TestTheLimitOfPendingCheckpointsAppliesToEachApplication(t *testing.T) {
	_, a, b := pair(t)
	other := open(t, dial(t, a), "more", region.Options{Size: 4096})
	c := raw(t, a)
	say(t, c, wire.AppendApp(nil, &wire.App{Kind: wire.Hello, Flags: wire.HelloQuestions, ID: 1, Value: wire.Version}))
	o := wire.Opening{Name: "calls"}
	m, _ := say(t, c, wire.AppendApp(nil, &wire.App{Kind: wire.Open, ID: 2, Value: 4096, Body: o.Append(nil)}))
	b.end(t) // from now on, no checkpoint is answered
	request := wire.AppendApp(nil, &wire.App{Kind: wire.Checkpoint, ID: 3, Body: wire.AppendParts(nil, []wire.Part{{Region: m.Region, Blocks: 1}})})
	for range 1024 {
		if _, err := c.Write(request); err != nil {
			t.Fatal(err)
		}
	}
	if m, _ := say(t, c, request); m.Status != wire.Busy {
		t.Fatalf("a checkpoint beyond the limit: %+v", m)
	}
	put(other, 0, 1)
	unanswered(t, begin(t, other), "because of another application's checkpoints")
}
