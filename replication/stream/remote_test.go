package stream

import (
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
)

// slowLine is a line to another site: what is written to one end comes out of the other one after a while, at most so quickly, and not at all while it is stalled.
type slowLine struct {
	delay time.Duration // each way
	rate  int           // bytes/s each way; 0: no bound
	stall atomic.Bool
	moved atomic.Int64 // bytes
}

func (l *slowLine) pair() (net.Conn, net.Conn) {
	a, x := tcpPair()
	y, b := tcpPair()
	go l.carry(x, y)
	go l.carry(y, x)
	return a, b
}

type piece struct {
	at time.Time
	b  []byte
}

func (l *slowLine) carry(from, to net.Conn) {
	defer from.Close()
	defer to.Close()
	way := make(chan piece, 4096)
	over := make(chan struct{})
	defer close(over)
	go func() {
		defer close(way)
		for {
			b := make([]byte, 16<<10)
			n, err := from.Read(b)
			if err != nil {
				return
			}
			select {
			case way <- piece{time.Now().Add(l.delay), b[:n]}:
			case <-over:
				return
			}
		}
	}()
	for p := range way {
		time.Sleep(time.Until(p.at))
		for l.stall.Load() {
			time.Sleep(time.Millisecond)
		}
		if l.rate > 0 {
			time.Sleep(time.Duration(len(p.b)) * time.Second / time.Duration(l.rate))
		}
		l.moved.Add(int64(len(p.b)))
		if _, err := to.Write(p.b); err != nil {
			return
		}
	}
}

// withRemote is a group whose last member is at another site.
func withRemote(t *testing.T, line *slowLine, copies int, modes ...insync.Mode) *group {
	g := newGroup(t, copies, modes...)
	no := cluster.MemberNo(copies)
	g.remote, g.far = cluster.SetOf(no), line
	g.svc.Eligible = g.svc.Eligible.Without(no)
	return g
}

func (n *node) reach() Reach {
	r := n.s.Status().Reach
	if r == nil {
		n.t.Fatalf("node %d does not know how old its copy is", n.no)
	}
	return *r
}

func TestACopyAtAnotherSiteFollowsWhoeverIsActive(t *testing.T) {
	t.Parallel()
	g := withRemote(t, &slowLine{delay: 20 * time.Millisecond}, 3)
	a := g.lead(1)
	g.awaitInSync(1, 2)
	for i := range 50 {
		if err := g.nodes[0].write(1, replication.FileID(i+1), 0, fmt.Sprint("first ", i)); err != nil {
			t.Fatal(err)
		}
	}
	g.sameTrees(1, 3)
	eventually(t, "it is at the tail", func() bool {
		for _, r := range a.Status().Replicas {
			if r.Member == 3 {
				return r.Phase == "at the tail" && r.Remote && !r.Needed && r.Durable >= 50
			}
		}
		return false
	})
	a.Fence("it is the other's turn")
	g.lead(2)
	for i := range 50 {
		if err := g.nodes[1].write(1, replication.FileID(i+1), 0, fmt.Sprint("second ", i)); err != nil {
			t.Fatal(err)
		}
	}
	g.sameTrees(2, 3)
	if in := g.inSync(); in.Has(3) {
		t.Errorf("in sync: %v", in.List())
	}
	if len(g.nodes[2].aside) > 0 {
		t.Errorf("it had what the next active lacked: %v", g.nodes[2].aside)
	}
}

func TestNothingLeavesForAnotherSiteThatTheStandbyLacks(t *testing.T) {
	t.Parallel()
	g := withRemote(t, nil, 3)
	g.lead(1)
	g.awaitInSync(1, 2)
	if err := g.nodes[0].write(1, 1, 0, "both have this"); err != nil {
		t.Fatal(err)
	}
	g.sameTrees(1, 3)
	has := g.nodes[2].j.Last().Seq
	g.cutBetween(1, 2, true)
	done := make(chan error, 1)
	go func() { done <- g.nodes[0].write(1, 2, 0, "only the active has this") }()
	a := g.nodes[0].s
	eventually(t, "it is in the active's journal", func() bool { return a.Last() > has })
	g.nodes[0].s.followers.patienceOfTest(t, 3)
	if got := g.nodes[2].j.Last().Seq; got != has {
		t.Errorf("the other site has operation %d, and the standby %d", got, has)
	}
	g.cutBetween(1, 2, false)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	g.sameTrees(1, 3)
}

// patienceOfTest waits until a copy at another site has had the time to get what it may have: its clock was answered twice.
func (fs *followers) patienceOfTest(t *testing.T, m cluster.MemberNo) {
	t.Helper()
	told := func() cluster.Instant {
		fs.mu.Lock()
		defer fs.mu.Unlock()
		if f := fs.ofMemberLocked(m); f != nil && !f.remote.owed {
			return f.remote.told
		}
		return 0
	}
	for range 2 {
		was := told()
		eventually(t, "the copy at the other site has told its time", func() bool { now := told(); return now != 0 && now != was })
	}
}

func TestACopyAtAnotherSiteKnowsItsAgeWhenItsSourceIsGone(t *testing.T) {
	t.Parallel()
	line := &slowLine{delay: 50 * time.Millisecond}
	g := withRemote(t, line, 3, insync.Sync)
	g.lead(1)
	g.awaitInSync(1, 2)
	c := g.nodes[2]
	eventually(t, "its age is known", func() bool { return c.reach().At != 0 })

	// Whatever was acknowledged up to the moment that the copy names is in it.
	type acked struct {
		at cluster.Instant
		id replication.FileID
	}
	var mu sync.Mutex
	var all []acked
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for id := replication.FileID(1); ; id++ {
			if g.nodes[0].write(1, id, 0, "x") != nil {
				return
			}
			mu.Lock()
			all = append(all, acked{boottime(), id})
			mu.Unlock()
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond):
			}
		}
	}()
	check := func() {
		at, has := c.reach().At, c.j.Last().Seq
		mu.Lock()
		defer mu.Unlock()
		n := uint64(0)
		for _, x := range all {
			if x.at <= at {
				n++
			}
		}
		if has < n {
			t.Fatalf("the copy says that it is complete as of a moment when %d operations were acknowledged, and has %d", n, has)
		}
	}
	for began, last := boottime(), c.reach().At; c.reach().At < began.Add(2*time.Second); last = max(last, c.reach().At) {
		check()
		time.Sleep(5 * time.Millisecond)
		if c.reach().At < last {
			t.Fatal("the copy has become older by itself")
		}
	}
	close(stop)
	<-ended

	eventually(t, "without writes it is still told how far it is", func() bool {
		age, ok := ptr(c.reach()).Age(boottime())
		return ok && age < 1500*time.Millisecond && c.reach().At > all[len(all)-1].at
	})
	g.cutBetween(1, 3, true)
	line.stall.Store(true)
	eventually(t, "its session has ended", func() bool { return c.s.Status().Source == 0 }) // the last answer may have been on its way
	at := c.reach().At
	if err := g.nodes[0].write(1, 1, 0, "what the other site does not get"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "its age grows", func() bool { age, _ := ptr(c.reach()).Age(boottime()); return age > 2*time.Second })
	if now := c.reach().At; now != at {
		t.Errorf("nobody has told it anything, and it is complete as of %v later", now.Sub(at))
	}
}

func ptr[T any](v T) *T { return &v }

func TestWhatMayHaveBeenAcknowledgedElsewhereMakesNoCopyYoung(t *testing.T) {
	t.Parallel()
	g := withRemote(t, nil, 3)
	var over atomic.Bool
	g.nodes[0].stop()
	g.nodes[0].tweak = func(c *Config) { c.Serves = func() bool { return !over.Load() } }
	g.nodes[0].start()
	g.lead(1)
	c := g.nodes[2]
	eventually(t, "its age is known", func() bool { return c.reach().At != 0 })
	over.Store(true)
	g.nodes[0].s.followers.patienceOfTest(t, 3)
	at := c.reach().At
	g.nodes[0].s.followers.patienceOfTest(t, 3)
	if now := c.reach().At; now != at {
		t.Errorf("the lease of its source is over, and it got younger by %v", now.Sub(at))
	}
}

// The line to the other site is full, and nothing moves on it any more.
func TestALineThatTakesNothingHoldsNoWriter(t *testing.T) {
	t.Parallel()
	for _, mode := range []insync.Mode{insync.Sync, insync.Async} {
		t.Run(mode.String(), func(t *testing.T) {
			line := &slowLine{}
			g := withRemote(t, line, 3, mode)
			g.lead(1)
			if mode == insync.Sync {
				g.awaitInSync(1, 2)
			}
			a := g.nodes[0]
			if err := a.write(1, 1, 0, "x"); err != nil {
				t.Fatal(err)
			}
			g.sameTrees(1, 3)
			line.stall.Store(true)
			worst, data := time.Duration(0), strings.Repeat("0123456789abcdef", 4<<10)
			for i := range 400 { // 25 MiB: more than the sockets and the window take
				at := time.Now()
				if err := a.write(1, replication.FileID(i%50+1), 0, data); err != nil {
					t.Fatal(err)
				}
				worst = max(worst, time.Since(at))
			}
			tier.AtMost(t, "the slowest write", worst, deadConn/2) // a writer that met the line would wait until the connection is given up
			line.stall.Store(false)
			g.sameTrees(1, 3) // from the journal, or by a comparison
		})
	}
}

func TestALineIsFilledToItsRateAndNotBeyond(t *testing.T) {
	t.Parallel()
	line := &slowLine{delay: 10 * time.Millisecond}
	g := withRemote(t, line, 2)
	a := g.lead(1)
	a.SetLines(map[cluster.MemberNo]Line{2: {MaxRate: 1 << 20}})
	eventually(t, "it follows", func() bool { return g.nodes[1].s.Status().Source == 1 })
	data := strings.Repeat("x", 64<<10)
	began, before := time.Now(), line.moved.Load()
	for i := range 24 {
		if err := g.nodes[0].write(1, replication.FileID(i+1), 0, data); err != nil {
			t.Fatal(err)
		}
	}
	g.sameTrees(1, 2)
	took, moved := time.Since(began), line.moved.Load()-before
	if rate := float64(moved) / took.Seconds(); rate > 1.3*(1<<20) {
		t.Errorf("%d bytes in %v", moved, took)
	}
	a.SetLines(map[cluster.MemberNo]Line{2: {Compress: true}})
	before = line.moved.Load()
	for i := range 24 {
		if err := g.nodes[0].write(1, replication.FileID(i+1), 0, strings.Repeat("y", 64<<10)); err != nil {
			t.Fatal(err)
		}
	}
	g.sameTrees(1, 2)
	if moved := line.moved.Load() - before; moved > 512<<10 {
		t.Errorf("%d bytes of one letter were sent compressed as %d", 24*len(data), moved)
	}
}

// lazyConn gives a little each second, by a clock of its own, and keeps to the deadlines.
type lazyConn struct {
	net.Conn
	now, until time.Duration
}

func (c *lazyConn) SetReadDeadline(t time.Time) error {
	c.until = c.now + time.Until(t)
	return nil
}

func (c *lazyConn) Read(b []byte) (int, error) {
	if c.now += time.Second; c.now > c.until {
		return 0, os.ErrDeadlineExceeded
	}
	return min(len(b), LeastRate), nil
}

func TestAFrameMayTakeLongerThanAConnectionLivesWithoutAWord(t *testing.T) {
	t.Parallel()
	c := &lazyConn{}
	w := newWire(c, func() cluster.Instant { return cluster.Instant(c.now) })
	w.readOn()
	if err := w.readFull(make([]byte, maxData)); err != nil {
		t.Errorf("after %v: %v", c.now, err)
	}
	if c.now < 2*deadConn {
		t.Errorf("it took %v only", c.now)
	}
}

// The same writers with and without a copy at another site, by turns, so that whatever else the machine does meets both.
func TestWritersDoNotNoticeACopyAtAnotherSite(t *testing.T) {
	tier.Timing(t)
	for _, mode := range []insync.Mode{insync.Sync, insync.SyncOnFsync} {
		g := withRemote(t, &slowLine{delay: 25 * time.Millisecond, rate: 8 << 20}, 3, mode)
		g.pipe = tlsPair(t)
		g.lead(1)
		g.awaitInSync(1, 2)
		data := strings.Repeat("0123456789abcdef", 256)
		noticed := func() bool {
			var took [2][]time.Duration
			for round := range 6 {
				with := round % 2
				g.cutBetween(1, 3, with == 0)
				eventually(t, "the other site is there, or not", func() bool { return g.nodes[2].s.Status().Source == cluster.MemberNo(with) })
				for i := range 400 {
					at := time.Now()
					if err := g.nodes[0].write(1, replication.FileID(i%50+1), 0, data); err != nil {
						t.Fatal(err)
					}
					took[with] = append(took[with], time.Since(at))
				}
			}
			alone, both := median(took[0]), median(took[1])
			late := func(d []time.Duration) time.Duration { return d[len(d)*99/100] } // median has sorted them
			t.Logf("%v: a write of 4 KiB took %v without and %v with another site, 99 %% of them %v and %v", mode, alone, both, late(took[0]), late(took[1]))
			return both > 3*alone/2+50*time.Microsecond
		}
		for try := 1; noticed(); try++ { // what the other site costs, it costs each time
			if try == 5 {
				t.Fatalf("%v: writes took longer with another site than without, %d times in a row", mode, try)
			}
		}
	}
}

func TestALineIsCompressedByItsOwnSetting(t *testing.T) {
	line := &slowLine{}
	g := withRemote(t, line, 2)
	a := g.lead(1)
	eventually(t, "it follows", func() bool { return g.nodes[1].reach().At != 0 })
	data := strings.Repeat("some text ", 20000)
	for i, compress := range []bool{true, false} {
		a.SetCompress(!compress)
		a.SetLines(map[cluster.MemberNo]Line{2: {Compress: compress}})
		before := line.moved.Load()
		if err := g.nodes[0].write(1, replication.FileID(i+1), 0, data); err != nil {
			t.Fatal(err)
		}
		g.sameTrees(1, 2)
		if n := line.moved.Load() - before; n < int64(len(data)/2) != compress {
			t.Errorf("compress = %v: %d bytes crossed for %d", compress, n, len(data))
		}
	}
}
