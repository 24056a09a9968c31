package stream

import (
	"net"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/memory/socket"
)

// sockPair is a connection both ends of which wait in the kernel.
func sockPair() (net.Conn, net.Conn) {
	a, b := tcpPair()
	x, err := socket.Take(a)
	if err != nil {
		panic(err)
	}
	y, err := socket.Take(b)
	if err != nil {
		panic(err)
	}
	return x, y
}

func TestAStandbyGetsEverythingOverSocketsThatWaitInTheKernel(t *testing.T) {
	g := newGroup(t, 2)
	g.pipe = sockPair
	g.lead(1)
	g.awaitInSync(1, 2)
	for i := range 100 { // whoever writes reads his acknowledgement
		if err := g.nodes[0].write(1, 10, int64(i), "x"); err != nil {
			t.Fatal(err)
		}
	}
	g.sameTrees(1, 2)
	g.cutBetween(1, 2, true)
	errs := make(chan error, 1)
	go func() { errs <- g.nodes[0].write(1, 10, 0, "waits") }()
	eventually(t, "it waits", func() bool { return g.nodes[0].s.Status().Waiting == 1 })
	g.cutBetween(1, 2, false)
	if err := <-errs; err != nil {
		t.Error(err)
	}
	g.lead(2)
	if err := g.nodes[1].write(1, 11, 0, "x"); err != nil {
		t.Error(err)
	}
}

// A writer that reads the connection on which his acknowledgement should come must not read on when the group has let him go without it.
func TestADegradeFreesAWriterThatReads(t *testing.T) {
	g := newGroup(t, 2)
	g.pipe = sockPair
	g.lead(1)
	g.awaitInSync(1, 2)
	g.cutBetween(1, 2, true)
	s := g.nodes[0].s
	eventually(t, "the session has ended", func() bool { s.mu.Lock(); defer s.mu.Unlock(); return len(s.followers.all) == 0 })
	a := deaf(t, g)
	eventually(t, "its session has begun", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.followers.all) == 1 && s.followers.all[0].parked
	})
	f := s.followers.ofMemberLocked(2)
	beat := make([]byte, frameHead)
	head{typ: frameBeat}.put(beat)
	errs := make(chan error, 4)
	begun := false
	eventually(t, "a writer reads", func() bool {
		s.mu.Lock()
		f.heard = true
		free, reads := !f.reading, slices.ContainsFunc(s.log.waiters, func(w *waiter) bool { return w.reads != nil })
		s.mu.Unlock()
		if !free && !begun {
			a.Write(beat) // the session lets go of the reading, and finds that others read
		}
		if free && !begun {
			begun = true
			for range 4 {
				go func() { errs <- g.nodes[0].write(1, 10, 0, "waits") }()
			}
		}
		return reads
	})
	eventually(t, "all wait", func() bool { return s.Status().Waiting == 4 })
	began := time.Now()
	g.degrade(2)
	for range 4 {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
	tier.AtMost(t, "freeing the writers", time.Since(began), deadConn/2)
}

// A follower without which the active goes on anyway is not read by who waits: he would be let go without its word, and would end its connection.
func TestNobodyWhoWaitsReadsWhatHeDoesNotNeed(t *testing.T) {
	g := newGroup(t, 2)
	g.cutBetween(1, 2, true)
	g.nodes[0].stop()
	g.nodes[0].tweak = func(c *Config) { c.AloneDisk = false }
	g.nodes[0].start()
	s := g.lead(1)
	a := deaf(t, g)
	defer a.Close()
	eventually(t, "its session has begun", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.followers.all) == 1 && s.followers.all[0].parked
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.followers.all[0]
	reading := f.reading
	f.reading = false
	if s.active.Needed(2) {
		t.Fatal("it is needed")
	}
	if s.followers.takesTurnLocked(&waiter{kind: waitAck, seq: s.log.last + 1}) {
		t.Error("a writer reads it")
	}
	f.reading = reading
}
