package region

import (
	"errors"
	"fmt"
	"net"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/memory/socket"
	"github.com/hanode/hanode/replication/memory/wire"
)

// line is the connection for questions. Whoever waits for an answer reads it himself, in one system call: a goroutine that read for all would have to wake him, which costs more than the
// answer. Notices come on a connection of their own, which a goroutine listens to.
type line struct {
	conn  *socket.Eager
	box   mailbox
	buf   []byte
	turn  chan struct{} // has a token while nobody reads
	loose chan struct{} // there are questions for whose answers perhaps nobody waits
	over  chan struct{} // closed at its end
}

// answers is what comes to a question.
type answers struct {
	a  *App
	l  *line
	ch chan reply

	polled uint64 // the ID of the request, while it has reserved the mailbox
}

func newLine(c *net.UnixConn) (*line, error) {
	shared, err := requestMailbox(c)
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("%w: %w", ErrAway, err)
	}
	l := &line{box: mailbox{shared: shared}, buf: make([]byte, wire.MaxApp), turn: make(chan struct{}, 1), loose: make(chan struct{}, 1), over: make(chan struct{})}
	conn, err := socket.Take(c)
	if err != nil {
		l.box.close()
		return nil, err
	}
	l.conn = socket.NewEager(conn)
	l.turn <- struct{}{}
	return l, nil
}

// wait returns the next one. It reads those of others too, until it is there.
func (an *answers) wait() (reply, error) {
	if an.polled != 0 {
		an.poll()
	}
	var r reply
	for got := false; !got; {
		select {
		case r = <-an.ch:
			got = true
		case <-an.l.turn:
			for len(an.ch) == 0 && an.a.next(an.l) {
			}
			an.l.turn <- struct{}{}
		}
	}
	if r.err == nil && r.m.Status != wire.OK {
		r.err = &answerError{r.m.Status, string(r.m.Body)}
	}
	return r, r.err
}

// leave has the answer read although nobody waits for it yet: the server must get rid of it.
func (an *answers) leave() {
	select {
	case an.l.loose <- struct{}{}:
	default:
	}
}

// drain reads the answers that were left, until the connection ends.
func (a *App) drain(l *line) {
	defer l.box.close()
	for {
		select {
		case <-l.over:
			return
		case <-l.loose:
		}
		<-l.turn
		for a.waiting() && a.next(l) {
		}
		l.turn <- struct{}{}
	}
}

// waiting says whether there are questions without an answer.
func (a *App) waiting() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.asked) > 0
}

// next reads one answer and gives it to whoever asked. false: the connection has ended, and everybody was told.
func (a *App) next(l *line) bool {
	var r reply
	var oob [64]byte
	n, oobn, flags, err := l.conn.ReadMsg(l.buf, oob[:])
	if err != nil {
		r.err = err
	} else {
		r = parse(l.buf[:n], oob[:oobn], flags)
	}
	if r.err == nil && r.m.ID == 0 { // the server ends the connection and says why
		r.err = &answerError{r.m.Status, string(r.m.Body)}
	}
	if r.err != nil {
		a.lose(l, r.err)
		return false
	}
	r.m.Body = append([]byte(nil), r.m.Body...)
	a.deliver(r)
	return true
}

// deliver passes a response to the goroutine that sent the request.
func (a *App) deliver(r reply) {
	a.mu.Lock()
	q := a.asked[r.m.ID]
	if r.m.Kind != wire.Record|wire.Answer {
		delete(a.asked, r.m.ID)
	}
	a.mu.Unlock()
	if q.ch == nil {
		for _, fd := range r.fds {
			unix.Close(fd)
		}
		return
	}
	q.answer(r)
}

// parse makes a reply of a message.
func parse(b, oob []byte, flags int) (r reply) {
	if len(b) == 0 {
		return reply{err: errors.New("the server closed the connection")}
	}
	if len(oob) > 0 {
		if msgs, err := unix.ParseSocketControlMessage(oob); err == nil {
			for i := range msgs {
				fds, _ := unix.ParseUnixRights(&msgs[i])
				for _, fd := range fds {
					unix.CloseOnExec(fd)
				}
				r.fds = append(r.fds, fds...)
			}
		}
	}
	if flags&unix.MSG_TRUNC != 0 {
		r.err = errors.New("received a truncated message")
		return r
	}
	r.err = wire.ParseApp(b, &r.m)
	return r
}
