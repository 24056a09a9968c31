// Package alive moves an application's established TCP connections to another node, so that the clients never notice: for planned moves, where
// both nodes live. What it takes is bytes that the application puts into a region of its replicated memory.
//
//	on the active, before it is released      on the standby, when it has that image     when it is told that it is active
//	s, _ := alive.Stop(conn)                  s, _ := alive.Restore(state)               conn, _ := s.Go()
//	put s.State() into a region; checkpoint
//
// It is TCP_REPAIR of the kernel (as CRIU uses it): sequence numbers, windows, options, and the bytes that were received and not read, or sent and
// not acknowledged. It never closes a connection by itself, and sends nothing until Go.
//
// Why the client loses nothing: from Stop on, the kernel drops whatever comes for the connection before it can be acknowledged, so the state stays true, and the client sends
// again what it hears nothing of. On the other node the connection exists, silent, before the address comes there; a kernel that had the address and not the
// connection would answer with a reset.
//
// Callers must let nobody read or write the connection from Stop on; have the state on the other node, and restored, before the service is released; call Go only when the
// application is active; and Discard what has moved. If the move does not take place, Go continues on the old node. The process needs CAP_NET_ADMIN and CAP_NET_RAW.
package alive

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Stopped is a connection that stands still.
type Stopped struct {
	conn  *net.TCPConn
	state state
	deaf  bool // whatever comes is dropped
}

// Stop makes a connection stand still and takes its state. After an error it goes on as before.
func Stop(c *net.TCPConn) (*Stopped, error) {
	s, err := hush(c)
	if err != nil {
		return nil, err
	}
	time.Sleep(hushTime)
	return s, s.stop()
}

// hush asks the client to send nothing more for now.
func hush(c *net.TCPConn) (*Stopped, error) {
	s := &Stopped{conn: c, deaf: true}
	return s, s.or(func(fd int) error {
		if err := repair(fd, unix.TCP_REPAIR_ON); err != nil {
			if errors.Is(err, unix.EPERM) {
				return fmt.Errorf("TCP_REPAIR requires CAP_NET_ADMIN: %w", err)
			}
			return err
		}
		if err := s.state.read(fd); err != nil {
			return err
		}
		// With the send queue chosen, the kernel would count all of it as sent, and send nothing, as soon as the client says a word: after the move it would wait for an answer.
		if err := unix.SetsockoptInt(fd, unix.SOL_TCP, unix.TCP_REPAIR_QUEUE, noQueue); err != nil {
			return err
		}
		return s.state.say(fd, false)
	})
}

func (s *Stopped) stop() error { return s.or(s.take) }

// or does something with the socket, or lets it go on as before.
func (s *Stopped) or(f func(fd int) error) error {
	err := s.control(f)
	if err == nil {
		return nil
	}
	e := s.control(func(fd int) error { return errors.Join(hear(fd), repair(fd, unix.TCP_REPAIR_OFF_NO_WP)) })
	return fmt.Errorf("cannot freeze the connection to %v: %w", s.conn.RemoteAddr(), errors.Join(err, e))
}

func (s *Stopped) control(f func(fd int) error) error {
	raw, err := s.conn.SyscallConn()
	if err != nil {
		return err
	}
	if e := raw.Control(func(fd uintptr) { err = f(int(fd)) }); e != nil {
		return e
	}
	return err
}

// take reads the state until it has stayed the same: a segment that came just before the filter may still be under way.
func (s *Stopped) take(fd int) error {
	if err := deafen(fd); err != nil {
		return err
	}
	for range 10 {
		before := s.state
		if err := s.state.read(fd); err != nil {
			return err
		}
		if before.same(&s.state) {
			return s.state.say(fd, false) // the kernel may have told of room since
		}
	}
	return errors.New("its state keeps changing")
}

// State is what Restore needs on the other node.
func (s *Stopped) State() []byte { return s.state.append(nil) }

// Restore makes the connection anew, silent. The address needs not be here yet.
func Restore(b []byte) (*Stopped, error) {
	s := &Stopped{}
	if err := s.state.parse(b); err != nil {
		return nil, err
	}
	what := fmt.Sprintf("cannot restore the connection between %v and %v", s.state.local, s.state.remote)
	fd, err := s.state.socket()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	f := os.NewFile(uintptr(fd), "tcp")
	defer f.Close() // FileConn has its own
	c, err := net.FileConn(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	s.conn = c.(*net.TCPConn)
	return s, nil
}

// Go lets the connection go on here, and returns it. It waits for the address, which comes just after the application is told that it is active.
func (s *Stopped) Go() (*net.TCPConn, error) {
	err := arrived(s.state.local.Addr())
	if err == nil {
		err = s.control(func(fd int) error {
			if s.deaf {
				if err := hear(fd); err != nil {
					return err
				}
			}
			if err := repair(fd, unix.TCP_REPAIR_OFF); err != nil {
				return err
			}
			return s.state.say(fd, true)
		})
	}
	if err == nil && !s.deaf && s.state.Unsent > 0 {
		_, err = s.conn.Write(s.state.out[len(s.state.out)-int(s.state.Unsent):])
	}
	if err != nil {
		return nil, fmt.Errorf("cannot resume the connection to %v: %w", s.conn.RemoteAddr(), err)
	}
	return s.conn, nil
}

// Discard ends the connection on this node without a word to the client.
func (s *Stopped) Discard() error { return s.conn.Close() } // the kernel sends nothing for one in repair

// Remote is the client.
func (s *Stopped) Remote() net.Addr { return s.conn.RemoteAddr() }

func repair(fd, how int) error { return unix.SetsockoptInt(fd, unix.SOL_TCP, unix.TCP_REPAIR, how) }

// deafen makes the kernel drop every segment for the socket before TCP sees it.
func deafen(fd int) error {
	drop := []unix.SockFilter{{Code: unix.BPF_RET | unix.BPF_K}}
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &drop[0]})
}

func hear(fd int) error {
	err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil // there was none
	}
	return err
}

// peek reads a queue of a socket in repair. It may have become shorter than size, as long as the client is heard.
func peek(fd, queue, size int) ([]byte, error) {
	if err := unix.SetsockoptInt(fd, unix.SOL_TCP, unix.TCP_REPAIR_QUEUE, queue); err != nil || size == 0 {
		return nil, err
	}
	b := make([]byte, size)
	n, _, err := unix.Recvfrom(fd, b, unix.MSG_PEEK|unix.MSG_DONTWAIT)
	if errors.Is(err, unix.EAGAIN) {
		return nil, nil
	}
	return b[:max(n, 0)], err
}

// fill writes a queue of a socket in repair.
func fill(fd, queue int, b []byte) error {
	if err := unix.SetsockoptInt(fd, unix.SOL_TCP, unix.TCP_REPAIR_QUEUE, queue); err != nil {
		return err
	}
	for piece := range slices.Chunk(b, 16<<10) {
		for len(piece) > 0 {
			n, err := syscall.Write(fd, piece)
			if errors.Is(err, unix.EINTR) {
				continue
			}
			if err != nil {
				return err
			}
			piece = piece[n:]
		}
	}
	return nil
}
