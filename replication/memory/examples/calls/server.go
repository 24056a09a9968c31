// Package calls implements a call server whose calls survive a failover, and simulated phones that use it. It is the largest
// example for package region. The protocol is line-based, resembles SIP, and runs over UDP and TCP.
//
//	INVITE 4711 1      starts call 4711                       200 4711 1
//	INFO 4711 2        next request in that call              200 4711 2
//	BYE 4711 3         ends the call                          200 4711 3
//
// What it shows:
//
//   - Calls are stored in a region as a table of integers. The lookup map is rebuilt from that table when the process becomes active.
//   - No phone receives "200" before the standby has the call. The server creates one checkpoint for all pending requests, then replies.
//   - Requests are idempotent. If a reply is lost in a failover, the phone repeats the request and gets the same reply.
package calls

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/memory/region"
)

// Server is a call server. Most bounds the calls at one time.
type Server struct {
	Address string // for UDP and TCP; it need not be on this node yet
	Most    int

	table *region.Region // a slot for each call: its number, 0 if it is free, and its last request; 8 bytes each
	slots map[uint64]int
	free  []int
	asked chan request
}

const slot = 16

// request is a line from a phone, and the way back.
type request struct {
	verb      string
	call, seq uint64
	reply     string
	answer    func(string)
}

// Run serves while this process is the active, and waits while it is the standby. It returns when ctx ends, or when the process is fenced: then it must end.
func (s *Server) Run(ctx context.Context) error {
	app, err := region.Dial("")
	if err != nil {
		return err
	}
	defer app.Close()
	if s.table, err = app.Open("calls", region.Options{Size: s.Most * slot, Layout: 1}); err != nil {
		return err
	}
	s.asked = make(chan request, 4096)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := s.listen(ctx); err != nil {
		return err
	}
	for {
		if _, err := app.WaitActive(ctx); err != nil {
			return err
		}
		s.index()
		if err := s.serve(ctx); !errors.Is(err, region.ErrAway) { // the daemon's server of regions was restarted: the library finds it again
			return err
		}
	}
}

// index finds the calls in the table.
func (s *Server) index() {
	s.slots, s.free = map[uint64]int{}, nil
	b := s.table.Bytes()
	for at := 0; at+slot <= len(b); at += slot {
		if call := binary.LittleEndian.Uint64(b[at:]); call != 0 {
			s.slots[call] = at
		} else {
			s.free = append(s.free, at)
		}
	}
}

// serve carries out what has arrived, makes a checkpoint, and answers.
func (s *Server) serve(ctx context.Context) error {
	for {
		var batch []request
		select {
		case r := <-s.asked:
			batch = append(batch, r)
		case <-ctx.Done():
			return ctx.Err()
		}
		for range min(len(s.asked), 1000) {
			batch = append(batch, <-s.asked)
		}
		s.table.Update(func(b []byte) {
			for i := range batch {
				batch[i].reply = s.apply(b, &batch[i])
			}
		})
		if err := s.table.Checkpoint(); err != nil {
			return err // nobody was answered: the phones ask again, here or at the next active
		}
		for _, r := range batch {
			r.answer(r.reply)
		}
	}
}

// apply carries out a request in the table b.
func (s *Server) apply(b []byte, r *request) string {
	at, there := s.slots[r.call]
	if !there && r.verb == "INVITE" {
		if len(s.free) == 0 {
			return fmt.Sprintf("486 %d all %d lines are busy\n", r.call, s.Most)
		}
		at, s.free = s.free[len(s.free)-1], s.free[:len(s.free)-1]
		s.slots[r.call] = at
		binary.LittleEndian.PutUint64(b[at:], r.call)
		binary.LittleEndian.PutUint64(b[at+8:], r.seq)
	} else if !there {
		return fmt.Sprintf("481 %d no such call\n", r.call)
	}
	switch last := binary.LittleEndian.Uint64(b[at+8:]); r.seq {
	case last: // carried out already: the answer was lost
	case last + 1:
		binary.LittleEndian.PutUint64(b[at+8:], r.seq)
		if r.verb == "BYE" {
			clear(b[at : at+slot])
			delete(s.slots, r.call)
			s.free = append(s.free, at)
		}
	default:
		return fmt.Sprintf("500 %d %d\n", r.call, last)
	}
	return fmt.Sprintf("200 %d %d\n", r.call, r.seq)
}

// listen takes requests until ctx ends.
func (s *Server) listen(ctx context.Context) error {
	early := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (err error) { // the service's address comes with the role
		e := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1) })
		return errors.Join(e, err)
	}}
	udp, err := early.ListenPacket(ctx, "udp4", s.Address)
	if err != nil {
		return err
	}
	tcp, err := early.Listen(ctx, "tcp4", s.Address)
	if err != nil {
		udp.Close()
		return err
	}
	context.AfterFunc(ctx, func() { udp.Close(); tcp.Close() })
	go s.datagrams(ctx, udp)
	go func() {
		for {
			c, err := tcp.Accept()
			if err != nil {
				return
			}
			go s.stream(ctx, c)
		}
	}()
	return nil
}

func (s *Server) datagrams(ctx context.Context, c net.PacketConn) {
	buf := make([]byte, 1500)
	for {
		n, from, err := c.ReadFrom(buf)
		if err != nil {
			return
		}
		s.ask(ctx, string(buf[:n]), func(line string) { c.WriteTo([]byte(line), from) }) // what is lost is asked for again
	}
}

func (s *Server) stream(ctx context.Context, c net.Conn) {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	for in := bufio.NewScanner(c); in.Scan(); {
		s.ask(ctx, in.Text(), func(line string) {
			c.SetWriteDeadline(time.Now().Add(100 * time.Millisecond)) // a phone that does not read holds up nobody
			if _, err := c.Write([]byte(line)); err != nil {
				c.Close()
			}
		})
	}
}

func (s *Server) ask(ctx context.Context, line string, answer func(string)) {
	r := request{answer: answer}
	if n, _ := fmt.Sscan(line, &r.verb, &r.call, &r.seq); n < 3 || r.call == 0 {
		answer("400 expected VERB CALL SEQUENCE\n")
		return
	}
	select {
	case s.asked <- r:
	case <-ctx.Done():
	}
}
