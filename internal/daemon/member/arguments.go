package member

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"

	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// Misuse is what a person typed wrong at init, join or restore; nothing has been tried.
type Misuse struct{ Err error }

func (m Misuse) Error() string { return m.Err.Error() }
func (m Misuse) Unwrap() error { return m.Err }

// arguments checks what a new member is told of itself, and returns where it is.
func arguments(name, advertise string, links, reachedAt []string) (membership.Location, error) {
	l, err := membership.ParseLocation(advertise, links, reachedAt)
	if err := errors.Join(pki.CheckName(name), err); err != nil {
		return l, Misuse{Err: err}
	}
	if absent := Absent(l); len(absent) > 0 {
		flag := "--link"
		if netip.MustParseAddrPort(l.Addrs[0]).Addr().String() == absent[0] {
			flag = "--advertise"
		}
		return l, Misuse{Err: fmt.Errorf("%s: %s is not an address of this machine, so the daemon cannot listen on it. Available addresses: %s. If %[2]s is this machine's public address behind NAT, add --reached-at %[2]s",
			flag, absent[0], strings.Join(ownAddresses(), ", "))}
	}
	return l, nil
}

// Absent lists the IP addresses of l at which this machine cannot listen.
func Absent(l membership.Location) (out []string) {
	addrs, _ := membership.ParseAddrs(l.Addrs) // they were checked when they were stored
	for _, a := range addrs {
		if !ours(a.Addr()) {
			out = append(out, a.Addr().String())
		}
	}
	return out
}

// ours says whether this machine can listen at an address; the kernel knows best (ip_nonlocal_bind, routes of type local).
func ours(a netip.Addr) bool {
	l, err := net.ListenPacket("udp", netip.AddrPortFrom(a, 0).String())
	if err == nil {
		l.Close()
	}
	return !errors.Is(err, syscall.EADDRNOTAVAIL)
}

func ownAddresses() []string {
	var out []string
	all, _ := net.InterfaceAddrs() // only a hint for a person
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			out = append(out, p.Addr().String())
		}
	}
	if len(out) == 0 {
		return []string{"none except loopback"}
	}
	return out
}
