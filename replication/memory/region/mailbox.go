package region

import (
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/memory/socket"
	"github.com/hanode/hanode/replication/memory/wire"
)

// mailbox is the client's side of a socket.Mailbox. Its lock is held from sending a request until polling for the response has ended.
type mailbox struct {
	mu     sync.Mutex
	shared *socket.Mailbox // nil: the server offers none, or the connection has ended
	poller socket.Poller
}

// requestMailbox returns nil if the server refuses, as older versions do.
func requestMailbox(conn *net.UnixConn) (*socket.Mailbox, error) {
	conn.SetDeadline(time.Now().Add(5 * time.Second))
	defer conn.SetDeadline(time.Time{})
	if _, err := conn.Write(wire.AppendApp(nil, &wire.App{Kind: wire.Mailbox, ID: 1})); err != nil {
		return nil, err
	}
	r := receive(conn, make([]byte, wire.MaxApp))
	for _, fd := range r.fds {
		defer unix.Close(fd)
	}
	if r.err != nil || r.m.Status != wire.OK || len(r.fds) != 1 {
		return nil, r.err
	}
	return socket.MapMailbox(r.fds[0])
}

// expect reserves the mailbox for a request. If it returns true, the caller must call await.
func (b *mailbox) expect(id uint64) bool {
	if !b.mu.TryLock() {
		return false
	}
	if b.shared == nil || !b.poller.Due() {
		b.mu.Unlock()
		return false
	}
	b.shared.Expect(id)
	return true
}

// await polls briefly for the response. If ok is false, it will arrive on the socket.
func (b *mailbox) await() (value uint64, ok bool) {
	defer b.mu.Unlock()
	b.poller.Until(b.shared.Responded)
	return b.shared.Response()
}

func (b *mailbox) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.shared != nil {
		b.shared.Unmap()
		b.shared = nil
	}
}

// poll delivers the response if it arrives in the mailbox.
func (an *answers) poll() {
	id := an.polled
	an.polled = 0
	if value, ok := an.l.box.await(); ok {
		an.a.deliver(reply{m: wire.App{ID: id, Value: value}})
	}
}
