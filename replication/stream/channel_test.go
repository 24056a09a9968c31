package stream

import (
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
)

// simulatedEnd is one end of a link in the time of a synctest bubble. Its queue has no limit, like that of a proxy with large buffers.
type simulatedEnd struct {
	net.Conn
	delay   time.Duration
	rate    float64 // bytes/s
	free    time.Time
	in, out chan piece
	rest    []byte
	old     bool // its credits are those of the releases 5eec390 and 34251dde
}

func (e *simulatedEnd) Write(b []byte) (int, error) {
	b = append([]byte(nil), b...)
	if h, err := parseHead(b); e.old && err == nil && h.typ == frameCredit {
		head{typ: frameCredit, seq: h.seq}.put(b)
	}
	if now := time.Now(); e.free.Before(now) {
		e.free = now
	}
	e.free = e.free.Add(time.Duration(float64(len(b)) / e.rate * float64(time.Second)))
	e.out <- piece{e.free.Add(e.delay), b}
	return len(b), nil
}

func (e *simulatedEnd) Read(b []byte) (int, error) {
	if len(e.rest) == 0 {
		p, ok := <-e.in
		if !ok {
			return 0, io.EOF
		}
		time.Sleep(time.Until(p.at))
		e.rest = p.b
	}
	n := copy(b, e.rest)
	e.rest = e.rest[n:]
	return n, nil
}

func (e *simulatedEnd) SetReadDeadline(time.Time) error  { return nil }
func (e *simulatedEnd) SetWriteDeadline(time.Time) error { return nil }

// transfer sends bytes through a channel over a simulated link.
type transfer struct {
	roundTrip      time.Duration
	rate, diskRate float64 // bytes/s of the link, and of the reader if that is slower
	bytes          int
	oldReceiver    bool

	took     time.Duration
	queued   time.Duration // the longest time that a record would have waited behind the data
	buffered int           // the most that the receiver held
}

func (x *transfer) run(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		there, back := make(chan piece, 1<<14), make(chan piece, 1<<14)
		ends := []*simulatedEnd{{delay: x.roundTrip / 2, rate: x.rate, in: back, out: there}, {delay: x.roundTrip / 2, rate: x.rate, in: there, out: back, old: x.oldReceiver}}
		var sides [2]*channel
		var readers, writer sync.WaitGroup
		for i, e := range ends {
			c := newChannel(newWire(e, func() cluster.Instant { return 0 }))
			sides[i] = c
			readers.Go(func() {
				for h, err := c.w.next(); err == nil; h, err = c.w.next() {
					if err := c.receive(c.w, h); err != nil {
						t.Error(err)
					}
				}
			})
		}
		began := time.Now()
		writer.Go(func() {
			b := make([]byte, 50_000)
			for left, n := x.bytes, 100; left > 0; left, n = left-n, len(b) { // a resync begins with a short message
				if _, err := sides[0].Write(b[:min(n, left)]); err != nil {
					t.Error(err)
					return
				}
				x.queued = max(x.queued, time.Until(ends[0].free))
			}
		})
		b := make([]byte, maxChunk)
		for left := x.bytes; left > 0; {
			n, err := sides[1].Read(b)
			if err != nil {
				t.Fatal(err)
			}
			if left -= n; x.diskRate > 0 {
				time.Sleep(time.Duration(float64(n) / x.diskRate * float64(time.Second)))
			}
			sides[1].mu.Lock()
			x.buffered = max(x.buffered, sides[1].buffered)
			sides[1].mu.Unlock()
		}
		x.took = time.Since(began)
		writer.Wait()
		close(there)
		close(back)
		readers.Wait()
	})
}

func TestAResyncFillsALongLinkWithoutALongQueue(t *testing.T) {
	for _, rate := range []float64{LeastRate, 1 << 20, 12 << 20, 60 << 20} {
		x := transfer{roundTrip: 150 * time.Millisecond, rate: rate, bytes: max(int(5*rate), 4<<20)}
		x.run(t)
		if part := float64(x.bytes) / x.took.Seconds() / rate; part < 0.9 {
			t.Errorf("%.0f bytes/s: the transfer used %.2f of the link", rate, part)
		}
		if most := 3*x.roundTrip/2 + time.Duration(1.1*leastWindow/rate*float64(time.Second)); x.queued > most {
			t.Errorf("%.0f bytes/s: a record would have waited for %v, expected at most %v", rate, x.queued, most)
		}
	}
}

func TestASlowDiskKeepsTheResyncBufferSmall(t *testing.T) {
	x := transfer{roundTrip: time.Millisecond, rate: 1 << 30, diskRate: 20 << 20, bytes: 32 << 20}
	if x.run(t); x.buffered > 2*leastWindow {
		t.Errorf("the receiver buffered %d bytes", x.buffered)
	}
}

// An older version closes the connection if it has to buffer more than leastWindow.
func TestAnOlderReceiverKeepsItsWindow(t *testing.T) {
	x := transfer{roundTrip: 150 * time.Millisecond, rate: 60 << 20, bytes: 16 << 20, oldReceiver: true}
	if x.run(t); x.took < time.Duration(x.bytes/leastWindow-1)*x.roundTrip {
		t.Errorf("%d bytes took only %v, so more than %d were in flight", x.bytes, x.took, leastWindow)
	}
}
