package stream

import (
	"net"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// far is the copy at another site in the crash test; 3 is the witness.
const far = 4

// before makes the line to an address, and says where it begins.
func (l *slowLine) before(addr string) string {
	at, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	go func() {
		defer at.Close()
		for {
			a, err := at.Accept()
			if err != nil {
				return
			}
			b, err := net.DialTimeout("tcp", addr, tier.Timeout(time.Second))
			if err != nil {
				a.Close() // that process has been killed, and the next one has another address
				return
			}
			go l.carry(a, b)
			go l.carry(b, a)
		}
	}()
	return at.Addr().String()
}

// botherFar kills the copy at the other site, or has the line stall.
func (w *crashWorld) botherFar() {
	switch w.r.IntN(4) {
	case 0:
		w.kill(far)
		w.start(far)
	case 1:
		w.line.stall.Store(!w.line.stall.Load())
	case 2:
		w.line.stall.Store(false)
	}
}

// checkFar looks at what the other site has when this one is lost.
func (w *crashWorld) checkFar() {
	w.t.Helper()
	w.line.stall.Store(false) // what is on its way arrives, or not
	w.mu.Lock()
	p := w.p[far]
	p.applied = false
	w.mu.Unlock()
	ask := time.NewTicker(5 * time.Millisecond)
	defer ask.Stop()
	go func() {
		for range ask.C {
			if p.in.Encode(order{Cmd: "status"}) != nil {
				return
			}
		}
	}()
	var partly bool
	w.await("the other site has applied what it has", func() bool { partly = p.partly; return p.applied || partly })
	if !partly {
		w.lost++
		w.check(far)
	}
}
