package socket

import "sync"

// gatherMost is how many bytes are held back at most. It is a small part of a large write, so that the peer decrypts while this side still encrypts.
const gatherMost = 64 << 10

// gathered is what is written between Gather and Send.
type gathered struct {
	mu   sync.Mutex
	on   bool
	held []byte
}

// Gather has what is written from now on go with few system calls, at the latest with Send. TLS writes each record of 16 KiB by itself, and each
// of them is a packet of its own that wakes the other side.
func (e *Eager) Gather() {
	e.out.mu.Lock()
	e.out.on = true
	e.out.mu.Unlock()
}

// Send writes what was held back.
func (e *Eager) Send() error {
	e.out.mu.Lock()
	defer e.out.mu.Unlock()
	e.out.on = false
	return e.flush()
}

// flush is called with the lock held.
func (e *Eager) flush() error {
	if len(e.out.held) == 0 {
		return nil
	}
	_, err := e.Conn.Write(e.out.held)
	e.out.held = e.out.held[:0]
	return err
}

// Write writes as Conn does, or holds b back.
func (e *Eager) Write(b []byte) (int, error) {
	e.out.mu.Lock()
	defer e.out.mu.Unlock()
	if !e.out.on {
		return e.Conn.Write(b)
	}
	if len(e.out.held)+len(b) > gatherMost {
		if err := e.flush(); err != nil {
			return 0, err
		}
	}
	e.out.held = append(e.out.held, b...)
	return len(b), nil
}
