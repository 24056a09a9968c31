package nlmsg

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Socket carries requests. It stays in the network namespace in which it was opened. Not safe for concurrent use.
type Socket struct {
	fd  int
	seq uint32
	out []byte
	in  []byte
}

// Open opens one of a protocol, such as unix.NETLINK_ROUTE.
func Open(protocol int) (*Socket, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, protocol)
	if err != nil {
		return nil, fmt.Errorf("cannot open a netlink socket: %w", err)
	}
	// The kernel answers within the send; the time-out is for a kernel that does not keep its word.
	tv := unix.Timeval{Sec: 2}
	if err := errors.Join(
		unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &tv),
		unix.Connect(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}), // to the kernel: nobody else is heard
	); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("cannot configure a netlink socket: %w", err)
	}
	// Short answers, and the kernel's own words for a refusal; older kernels do without.
	_ = unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_CAP_ACK, 1)
	_ = unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_EXT_ACK, 1)
	return &Socket{fd: fd, in: make([]byte, 64<<10)}, nil
}

// Close closes it.
func (s *Socket) Close() { unix.Close(s.fd) }

// number gives a message the next sequence number.
func (s *Socket) number(m []byte) {
	s.seq++
	binary.NativeEndian.PutUint32(m[8:], s.seq)
}

// batchMax bounds one send: its answers must fit into the receive buffer.
const batchMax = 64

// Do sends requests that each ask for an acknowledgement and returns the kernel's answer to each, in order. It writes
// the sequence numbers into the requests.
func (s *Socket) Do(reqs ...[]byte) []error {
	errs := make([]error, 0, len(reqs))
	for len(reqs) > 0 {
		n := min(len(reqs), batchMax)
		errs = append(errs, s.batch(reqs[:n])...)
		reqs = reqs[n:]
	}
	return errs
}

func (s *Socket) batch(reqs [][]byte) []error {
	errs := make([]error, len(reqs))
	first := s.seq + 1
	s.out = s.out[:0]
	for _, r := range reqs {
		s.number(r)
		s.out = append(s.out, r...)
	}
	fail := func(err error) []error {
		for i := range errs {
			if errs[i] == nil {
				errs[i] = err
			}
		}
		return errs
	}
	if err := s.send(s.out); err != nil {
		return fail(err)
	}
	for left := len(reqs); left > 0; {
		err := s.receive(func(typ, flags uint16, seq uint32, body []byte) {
			i := seq - first
			if typ != unix.NLMSG_ERROR || i >= uint32(len(errs)) {
				return // an answer to an earlier batch that timed out
			}
			errs[i] = AckError(flags, body)
			left--
		})
		if err != nil {
			return fail(fmt.Errorf("no response from the kernel: %w", err))
		}
	}
	return errs
}

// Transact sends messages that the kernel carries out as one: all of them, or none. headers are where they begin. The last but one has to ask for an acknowledgement.
func (s *Socket) Transact(m []byte, headers []int) error {
	first := s.seq + 1
	for _, at := range headers {
		s.number(m[at:])
	}
	last := s.seq - 1
	if err := s.send(m); err != nil {
		return err
	}
	var failed error // that of an earlier message comes before the answer to the last
	for done := false; !done; {
		err := s.receive(func(typ, flags uint16, seq uint32, body []byte) {
			if typ != unix.NLMSG_ERROR || seq-first > last-first {
				return // of an earlier transaction
			}
			if failed == nil {
				failed = AckError(flags, body)
			}
			done = done || seq == last || seq == first // the last one, or the transaction as a whole
		})
		if err != nil {
			return errors.Join(failed, err)
		}
	}
	return failed
}

// errInterrupted says that the list changed while the kernel was writing it (NLM_F_DUMP_INTR).
var errInterrupted = errors.New("the netlink dump was repeatedly interrupted by concurrent changes")

// Dump sends a list request and calls fn with the body of each entry of the type; from the beginning again, after reset,
// when the list changed meanwhile.
func (s *Socket) Dump(req []byte, want uint16, reset func(), fn func(body []byte)) error {
	for range 50 {
		reset()
		interrupted := false
		err := s.Ask(req, func(typ, flags uint16, body []byte) (done bool, err error) {
			interrupted = interrupted || flags&unix.NLM_F_DUMP_INTR != 0
			switch typ {
			case want:
				fn(body)
			case unix.NLMSG_DONE:
				return true, nil
			case unix.NLMSG_ERROR:
				return true, AckError(flags, body)
			}
			return false, nil
		})
		if err != nil || !interrupted {
			return err
		}
	}
	return errInterrupted
}

// Ask sends a request, and reads what the kernel answers until answer says that it is done.
func (s *Socket) Ask(req []byte, answer func(typ, flags uint16, body []byte) (done bool, err error)) (err error) {
	s.number(req)
	if err := s.send(req); err != nil {
		return err
	}
	for done := false; !done; {
		rerr := s.receive(func(typ, flags uint16, seq uint32, body []byte) {
			if seq == s.seq && !done {
				done, err = answer(typ, flags, body)
			}
		})
		if rerr != nil {
			return rerr
		}
	}
	return err
}

func (s *Socket) send(b []byte) error {
	for {
		if _, err := unix.Write(s.fd, b); err != unix.EINTR {
			return err
		}
	}
}

// receive reads one datagram and calls fn for each message in it.
func (s *Socket) receive(fn func(typ, flags uint16, seq uint32, body []byte)) error {
	for {
		n, err := unix.Read(s.fd, s.in)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return err
		}
		Each(s.in[:n], fn)
		return nil
	}
}

// Events opens a socket that becomes readable when the kernel tells of a change to groups of NETLINK_ROUTE. Reading is by the file, so that
// closing it or its deadline ends a read.
func Events(groups uint32) (*os.File, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("cannot open a netlink socket for events: %w", err)
	}
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: groups}); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("cannot subscribe to interface and address changes: %w", err)
	}
	return os.NewFile(uintptr(fd), "netlink events"), nil
}
