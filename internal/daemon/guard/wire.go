package guard

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
)

// Messages between daemon and guard: datagrams of one SOCK_SEQPACKET pair, native byte order, both ends the same binary.
//
//	request: kind u32, seq u32, service u32, count u32, then per netlink message: length u32, bytes; descriptors by SCM_RIGHTS
//	answer:  kind u32, seq u32, service u32, errno u32, epoch u64, at i64, late i64, then a text
const (
	kindAdd    = iota + 1 // descriptors: page and the three cgroup.Handles, and perhaps a FUSE connection's abort file
	kindUpdate            // new netlink messages
	kindRemove
	kindLook  // a page has changed its state; there is no answer
	kindHello // the guard's first words: what the machine refused it
	kindDone  // answer to a request
	kindEvent // something was done

	kindTracker // descriptors: lineage.Tracker.Files
	kindFollow  // descriptor: the directory of the service's cgroup, which that tracker watches
)

const (
	headerLen   = 16
	answerLen   = 40
	maxMessage  = headerLen + maxNetlink*(4+maxNetlinkN)
	maxNetlinkN = 256 // bytes per message
	maxFDs      = 8

	// maxNetlink is the number of messages per service: each address on each of its interfaces, its route for an alternate interface, and the routes and rules.
	maxNetlink = cluster.MaxAddresses*(cluster.MaxAlternates+2) + cluster.MaxRoutes
)

var order = binary.NativeEndian

// Done says what the guard did.
type Done int

const (
	Froze Done = iota + 1
	Thawed
	Killed
	Dropped // the addresses
	Aborted // the FUSE connection
	Hunted  // killed processes by their mark, because one had left the cgroup unnoticed by the daemon
)

func (d Done) String() string {
	switch d {
	case Froze:
		return "froze"
	case Thawed:
		return "thawed"
	case Killed:
		return "killed"
	case Dropped:
		return "removed the addresses of"
	case Aborted:
		return "aborted the volume of"
	case Hunted:
		return "killed processes outside the cgroup of"
	}
	return fmt.Sprintf("did(%d)", int(d))
}

// Event is something that the guard did to a service.
type Event struct {
	Service cluster.ServiceNo
	What    Done
	Epoch   cluster.Epoch
	At      cluster.Instant
	Late    time.Duration // how long after its time
	Errno   unix.Errno    // 0: it worked
}

func encodeRequest(kind, seq uint32, no cluster.ServiceNo, netlink [][]byte) ([]byte, error) {
	if len(netlink) > maxNetlink {
		return nil, fmt.Errorf("the service has %d addresses, routes and rules, but the guard supports at most %d", len(netlink), maxNetlink)
	}
	b := make([]byte, headerLen, 256)
	order.PutUint32(b[0:], kind)
	order.PutUint32(b[4:], seq)
	order.PutUint32(b[8:], uint32(no))
	order.PutUint32(b[12:], uint32(len(netlink)))
	for _, m := range netlink {
		if len(m) < unix.NLMSG_HDRLEN || len(m) > maxNetlinkN {
			return nil, fmt.Errorf("the netlink message has %d bytes, but the guard accepts only %d to %d", len(m), unix.NLMSG_HDRLEN, maxNetlinkN)
		}
		b = order.AppendUint32(b, uint32(len(m)))
		b = append(b, m...)
	}
	return b, nil
}

// request is a decoded request; the netlink messages still lie in the buffer of the receiver.
type request struct {
	kind, seq, no, count uint32
	rest                 []byte
}

func decodeRequest(b []byte) (request, bool) {
	if len(b) < headerLen {
		return request{}, false
	}
	r := request{kind: order.Uint32(b[0:]), seq: order.Uint32(b[4:]), no: order.Uint32(b[8:]), count: order.Uint32(b[12:]), rest: b[headerLen:]}
	return r, r.count <= maxNetlink
}

// next cuts the next netlink message off.
func (r *request) next() ([]byte, bool) {
	if len(r.rest) < 4 {
		return nil, false
	}
	n := order.Uint32(r.rest)
	if n < unix.NLMSG_HDRLEN || n > maxNetlinkN || int(n) > len(r.rest)-4 {
		return nil, false
	}
	m := r.rest[4 : 4+n]
	r.rest = r.rest[4+n:]
	return m, true
}

type answer struct {
	kind, seq, no, errno uint32
	epoch                uint64
	at, late             int64
	text                 string
}

// putAnswer writes into b, which must hold answerLen and the text, and allocates nothing.
func putAnswer(b []byte, a answer) []byte {
	order.PutUint32(b[0:], a.kind)
	order.PutUint32(b[4:], a.seq)
	order.PutUint32(b[8:], a.no)
	order.PutUint32(b[12:], a.errno)
	order.PutUint64(b[16:], a.epoch)
	order.PutUint64(b[24:], uint64(a.at))
	order.PutUint64(b[32:], uint64(a.late))
	n := copy(b[answerLen:], a.text)
	return b[:answerLen+n]
}

func decodeAnswer(b []byte) (answer, error) {
	if len(b) < answerLen {
		return answer{}, errors.New("truncated message from the guard")
	}
	return answer{
		kind: order.Uint32(b[0:]), seq: order.Uint32(b[4:]), no: order.Uint32(b[8:]), errno: order.Uint32(b[12:]),
		epoch: order.Uint64(b[16:]), at: int64(order.Uint64(b[24:])), late: int64(order.Uint64(b[32:])),
		text: string(b[answerLen:]),
	}, nil
}
