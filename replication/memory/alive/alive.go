// Package alive migrates an application's established TCP connections to another node during a switchover, so that clients
// stay connected. Both nodes must be running. The state of a connection is a byte slice, which the application transfers
// in a region of replicated memory.
//
//	// On the active node, before the service stops:
//	s, _ := alive.Stop(conn) // then store s.State() in a region and create a checkpoint
//
//	// On the standby, when that checkpoint arrives:
//	s, _ := alive.Restore(state)
//
//	// On the standby, after it is promoted:
//	conn, _ := s.Go()
//
// The package uses the kernel's TCP_REPAIR mode, as CRIU does. It saves sequence numbers, windows, options, unread data and
// unacknowledged data. It never closes a connection implicitly, and it sends no application data until Go is called.
//
// # Why no data is lost
//
// After Stop, the kernel drops incoming packets for the connection without acknowledging them. The saved state therefore
// remains valid, and the client retransmits what was dropped. The connection is restored on the other node before the virtual
// IP moves there. Otherwise that node's kernel would answer the client with a reset.
//
// # Requirements
//
//   - Do not read from or write to a connection after Stop.
//   - Transfer and restore the state before the old node releases the service.
//   - Call Go only when the application is active. If the switchover is aborted, call Go on the old node.
//   - Call Discard on the old node for connections that have been migrated.
//   - The process needs CAP_NET_ADMIN and CAP_NET_RAW.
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

// Stopped is a frozen TCP connection.
type Stopped struct {
	conn  *net.TCPConn
	state state
	deaf  bool // whatever comes is dropped
}

// Stop freezes a connection and captures its state. If it returns an error, the connection continues to work as before.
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

// State returns the serialized state, to be passed to [Restore] on the other node.
func (s *Stopped) State() []byte { return s.state.append(nil) }

// Restore recreates a connection from its state and leaves it frozen. The local address does not have to be configured yet.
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

// Go resumes the connection on this node and returns it. It waits for the local address, which is configured shortly after the
// application is promoted.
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

// Discard closes the connection on this node without notifying the client.
func (s *Stopped) Discard() error { return s.conn.Close() } // the kernel sends nothing for one in repair

// Remote returns the client's address.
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
