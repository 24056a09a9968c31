package vip

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/netid/nlmsg"
)

// How long a duplicate probe takes when nobody answers. RFC 5227 section 1.1 has seconds, for hosts that come up together
// on slow bridges; an operator waits for this one, and a host that has the address answers within milliseconds.
const (
	probes     = 3
	probeGap   = 150 * time.Millisecond
	probeWait  = 250 * time.Millisecond // after the last one
	probesOnce = 256                    // VIPs that one question asks for: their filter fits into any kernel's bounds
)

// AddressError is an error of Check that concerns one virtual IP.
type AddressError struct {
	Addr  netip.Addr
	InUse bool // another host answers for it
	Err   error
}

func (e *AddressError) Error() string { return e.Err.Error() }
func (e *AddressError) Unwrap() error { return e.Err }

func about(vip netip.Prefix, err error) error { return &AddressError{Addr: vip.Addr(), Err: err} }

// Check says what is wrong with VIPs that are new in the spec, on this node and in the calling thread's network
// namespace: nil, or an error for each trouble. It looks at the machine and asks the network (about 0.6 s).
//
// Do not give it VIPs of the spec that is in force: one that is active on another node is of course in use.
func Check(addrs []Address) []error {
	if err := validate(addrs); err != nil {
		if joined, ok := err.(interface{ Unwrap() []error }); ok {
			return joined.Unwrap()
		}
		return []error{err}
	}
	lists, err := nlmsg.Open(unix.NETLINK_ROUTE)
	if err != nil {
		return []error{err}
	}
	defer lists.Close()
	snap, err := listAll(lists)
	if err != nil {
		return []error{err}
	}
	var errs []error
	var ask []*question
	defer func() {
		for _, q := range ask {
			q.close()
		}
	}()
	for _, a := range addrs {
		l, err := checkHere(&snap, a)
		if err != nil {
			errs = append(errs, about(a.Prefix, err))
		} else if l != nil {
			ask = alsoAsk(ask, l, a.Prefix)
		}
	}
	for _, q := range ask {
		if err := q.open(&snap); err != nil {
			return append(errs, about(q.vips[0], err))
		}
	}
	return append(errs, askAll(ask)...)
}

// alsoAsk puts an address into the question of its interface and family.
func alsoAsk(ask []*question, l *link, vip netip.Prefix) []*question {
	for _, q := range ask {
		if q.link == l && q.vips[0].Addr().Is6() == vip.Addr().Is6() && len(q.vips) < probesOnce {
			q.vips = append(q.vips, vip)
			return ask
		}
	}
	return append(ask, &question{link: l, vips: []netip.Prefix{vip}})
}

// checkHere checks one VIP against this machine and returns where the network has to be asked; nil: nowhere.
func checkHere(snap *snapshot, a Address) (*link, error) {
	ours := func(k kernelAddr) bool { return k.proto == Proto }
	for _, k := range snap.addrs {
		if k.prefix.Addr() == a.Prefix.Addr() && !ours(k) {
			name := "an interface"
			if l := snap.byIndex(k.link); l != nil {
				name = l.Name
			}
			return nil, fmt.Errorf("VIP %v is a static address of this node on %s; choose a different VIP, or remove the address from %s",
				a.Prefix, name, name)
		}
	}
	l, fits, err := snap.find(a, ours)
	if err != nil {
		return nil, err
	}
	switch {
	case len(fits) > 1:
		slices.Sort(fits)
		return nil, fmt.Errorf("VIP %v matches several interfaces (%s); select one with the interface key", a.Prefix, strings.Join(fits, ", "))
	case !l.Admin:
		return nil, fmt.Errorf("VIP %v: interface %s is down; bring it up, or select a different one with the interface key", a.Prefix, l.Name)
	case l.MAC == nil && a.virtual():
		return nil, fmt.Errorf("VIP %v: %s is not an Ethernet interface and cannot have a virtual MAC; use mac = \"own\"", a.Prefix, l.Name)
	case a.virtual() && bytes.Equal(l.MAC, a.MAC[:]):
		return nil, fmt.Errorf("VIP %v: %v is the hardware address of %s and cannot move to another node; choose a different address, or use mac = \"virtual\"", a.Prefix, a.MAC, l.Name)
	case l.MAC == nil || l.Name == "lo":
		return nil, nil
	}
	err = settable(l.Name, carrierSysctls[:])
	if a.virtual() { // the interface that is made for it begins with these
		err = errors.Join(err, settable("default", slices.Concat(carrierSysctls[:], vmacSysctls[:])))
	}
	if err != nil {
		return nil, fmt.Errorf("VIP %v: %w", a.Prefix, err)
	}
	return l, nil
}

func askAll(ask []*question) []error {
	errs := make([][]error, len(ask))
	var wg sync.WaitGroup
	for i, q := range ask {
		wg.Go(func() {
			used, err := q.ask()
			if err != nil {
				errs[i] = append(errs[i], about(q.vips[0], fmt.Errorf("VIP %v: cannot check on %s whether the address is in use: %w", q.vips[0], q.wire.name, err)))
			}
			for _, vip := range q.vips {
				if mac := used[vip.Addr()]; mac != nil {
					// Nodes of older releases recognize this error by the words "is in use already".
					errs[i] = append(errs[i], &AddressError{Addr: vip.Addr(), InUse: true, Err: fmt.Errorf("VIP %v is in use already: %v responded for it on %s; choose a different address, or remove it from that machine",
						vip, mac, q.wire.name)})
				}
			}
		})
	}
	wg.Wait()
	return slices.Concat(errs...)
}

// question is whether anybody but this host has one of some addresses of one family, on one interface.
type question struct {
	link   *link
	vips   []netip.Prefix
	wire   *wire // nil: not open
	frames [][]byte
	own    []net.HardwareAddr
}

func (q *question) open(snap *snapshot) error {
	var addrs []netip.Addr
	for _, vip := range q.vips {
		frame, err := probeFrame(q.link.MAC, vip.Addr())
		if err != nil {
			return err
		}
		q.frames, addrs = append(q.frames, frame), append(addrs, vip.Addr())
	}
	for _, l := range snap.links {
		q.own = append(q.own, l.MAC)
	}
	var err error
	q.wire, err = openWire(q.link, addrs[0].Is6(), addrs)
	return err
}

func (q *question) close() {
	if q.wire != nil {
		q.wire.close()
	}
}

// ask returns who has which of the addresses. It ends early when somebody has answered for each.
func (q *question) ask() (map[netip.Addr]net.HardwareAddr, error) {
	used := map[netip.Addr]net.HardwareAddr{}
	buf := make([]byte, 1514)
	for n := range probes {
		for i, frame := range q.frames {
			if used[q.vips[i].Addr()] != nil {
				continue
			}
			if err := q.wire.send(frame); err != nil {
				return used, err
			}
		}
		wait := probeGap
		if n == probes-1 {
			wait = probeWait
		}
		if err := q.wire.conn.SetReadDeadline(time.Now().Add(wait)); err != nil {
			return used, err
		}
		for {
			c, err := q.wire.read(buf)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				break
			}
			if err != nil {
				return used, err
			}
			if q.asks(c.ip) && !q.isOwn(c.mac) {
				if used[c.ip] = bytes.Clone(c.mac); len(used) == len(q.vips) {
					return used, nil
				}
			}
		}
	}
	return used, nil
}

func (q *question) asks(ip netip.Addr) bool {
	return slices.ContainsFunc(q.vips, func(p netip.Prefix) bool { return p.Addr() == ip })
}

func (q *question) isOwn(mac net.HardwareAddr) bool {
	for _, own := range q.own {
		if bytes.Equal(own, mac) {
			return true
		}
	}
	return false
}

// Room says whether this machine can watch so many addresses: every one that may come here is watched all the time, by a filter of the kernel, which has a bound of
// its own. The error names the number that it can.
func Room(addrs []netip.Addr) error {
	if len(addrs) > maxKnown {
		return fmt.Errorf("up to %d VIPs can be assigned to this node, but the limit is %d", len(addrs), maxKnown)
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil // the node says so when it needs one
	}
	defer unix.Close(fd)
	fit := func(n int) bool {
		for _, v6 := range []bool{false, true} {
			if prog, err := assemble(v6, addrs[:n]); err != nil || attach(fd, prog) != nil {
				return false
			}
		}
		return true
	}
	if fit(len(addrs)) {
		return nil
	}
	n := sort.Search(len(addrs), func(n int) bool { return !fit(n + 1) })
	bound, _ := os.ReadFile("/proc/sys/net/core/optmem_max")
	return fmt.Errorf("up to %d VIPs can be assigned to this node, but its kernel can monitor only %d with net.core.optmem_max = %s; raise that setting to 131072",
		len(addrs), n, strings.TrimSpace(string(bound)))
}

// attach replaces the filter of a socket that is there for nothing else.
func attach(fd int, prog []bpf.RawInstruction) error {
	filter := make([]unix.SockFilter, len(prog))
	for i, p := range prog {
		filter[i] = unix.SockFilter{Code: p.Op, Jt: p.Jt, Jf: p.Jf, K: p.K}
	}
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
}
