package world

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Wire joins two of the lab's networks over a distance: each frame is held back for as long as the
// way takes. It carries whatever a switch does, and needs no netem. No frame goes from one wire
// into another, so wires may form a ring.
type Wire struct {
	A     int           `json:"a"` // networks
	B     int           `json:"b"`
	Delay time.Duration `json:"delay"` // each way
	Rate  int64         `json:"rate"`  // bytes a second, each way; 0: no bound
	Cut   bool          `json:"cut"`   // nothing arrives
	Hold  [2]bool       `json:"hold"`  // frames from A, and from B, arrive only when this is taken back
}

// Join lays a wire, or changes the one that is there.
func (w *World) Join(ctx context.Context, x Wire) error {
	// The switch carries each frame of a wire itself. With less weight than the hosts it falls
	// behind them on a busy machine, and the wire becomes many times longer.
	w.favour(w.swProc.Process.Pid, true)
	return w.sw.call(ctx, "wire", x, nil)
}

// Carried is how many bytes were put on a wire, both ways together, with all headers.
func (w *World) Carried(ctx context.Context, a, b int) (bytes int64, err error) {
	err = w.sw.call(ctx, "carried", [2]int{a, b}, &bytes)
	return bytes, err
}

// laid are the wires of a switch.
var laid struct {
	mu  sync.Mutex
	all map[[2]int]*wire
}

// wire is a Wire at work.
type wire struct {
	now   atomic.Pointer[Wire]
	bytes atomic.Int64
}

func (l *wire) set(x Wire) { l.now.Store(&x) }

func carried(ends [2]int) (int64, error) {
	laid.mu.Lock()
	defer laid.mu.Unlock()
	if laid.all[ends] == nil {
		return 0, fmt.Errorf("networks %d and %d are not connected", ends[0], ends[1])
	}
	return laid.all[ends].bytes.Load(), nil
}

func layWire(x Wire) error {
	laid.mu.Lock()
	defer laid.mu.Unlock()
	if l := laid.all[[2]int{x.A, x.B}]; l != nil {
		l.set(x)
		return nil
	}
	a, err := tap(x.A, x.B)
	if err != nil {
		return err
	}
	b, err := tap(x.B, x.A)
	if err != nil {
		a.Close()
		return err
	}
	l := new(wire)
	l.set(x)
	if laid.all == nil {
		laid.all = map[[2]int]*wire{}
	}
	laid.all[[2]int{x.A, x.B}] = l
	go l.carry(a, b, 0) // until the switch ends
	go l.carry(b, a, 1)
	return nil
}

// tap makes the end of a wire on one network's bridge.
func tap(on, to int) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot create a simulated WAN link (requires the kernel module tun): %w", err)
	}
	name := fmt.Sprintf("wire%d-%d", on, to)
	req, err := unix.NewIfreq(name)
	if err == nil {
		req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req)
	}
	if err == nil { // TCP's segments cross in bundles, for a fraction of the work
		err = unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4)
	}
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("cannot create %s: %w", name, err)
	}
	f := os.NewFile(uintptr(fd), name)
	br, err := netlink.LinkByName(bridgeName(on))
	if err == nil {
		var l netlink.Link
		if l, err = netlink.LinkByName(name); err == nil {
			err = netlink.LinkSetMasterByIndex(l, br.Attrs().Index)
		}
		if err == nil {
			err = netlink.LinkSetIsolated(l, true)
		}
	}
	if err == nil {
		err = linkUp(name)
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("cannot join network %d: %w", on, err)
	}
	return f, nil
}

// underWay is how many frames a wire holds in one direction; what is beyond is lost, as in a full queue.
const underWay = 8192

type frame struct {
	due time.Time
	b   []byte
}

const (
	vnetHeader = 10                     // struct virtio_net_hdr, before each frame
	tcpHeaders = 66                     // Ethernet, IPv4, and TCP with time stamps
	queueTime  = 200 * time.Millisecond // what a wire with a Rate queues; more is lost
)

// onTheLine is what a frame takes on a real line, where each segment of a bundle has its headers.
func onTheLine(b []byte) int64 {
	n := int64(len(b) - vnetHeader)
	if segment := int64(binary.NativeEndian.Uint16(b[4:])); segment > 0 {
		n += (n - tcpHeaders - 1) / segment * tcpHeaders
	}
	return n
}

func (l *wire) carry(from, to *os.File, way int) {
	held := make(chan frame, underWay)
	defer close(held)
	go func() {
		for f := range held {
			time.Sleep(time.Until(f.due))
			for l.now.Load().Hold[way] {
				time.Sleep(10 * time.Millisecond)
			}
			if !l.now.Load().Cut {
				_, _ = to.Write(f.b) // a frame that is refused is lost
			}
		}
	}()
	buf := make([]byte, 65<<10)
	for free := time.Now(); ; {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		x, size, now := l.now.Load(), onTheLine(buf[:n]), time.Now()
		if l.bytes.Add(size); free.Before(now) {
			free = now
		} else if free.Sub(now) > queueTime {
			continue
		}
		if x.Rate > 0 {
			free = free.Add(time.Duration(size) * time.Second / time.Duration(x.Rate))
		}
		select {
		case held <- frame{free.Add(x.Delay), append([]byte(nil), buf[:n]...)}:
		default:
		}
	}
}
