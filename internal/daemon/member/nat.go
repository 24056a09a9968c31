package member

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster/state"
)

// Location is where a member listens and, behind NAT, where it is reached from outside.
type Location struct {
	Addrs     []string `json:"addrs"`
	ReachedAt []string `json:"reached_at,omitempty"` // one for each of Addrs, in their order; "" or missing: that address has none
}

// LocationOf is where the log says that a member is.
func LocationOf(m *state.Member) Location { return Location{m.Addrs, m.ReachedAt} }

// ParseLocation reads the values of --advertise, --link and --reached-at.
func ParseLocation(advertise string, links, reachedAt []string) (Location, error) {
	addrs, err := Addresses(advertise, links)
	if err != nil {
		return Location{}, err
	}
	if len(reachedAt) > len(addrs) {
		return Location{}, fmt.Errorf("--reached-at was specified %d times for %d addresses; the first value applies to --advertise, and the others apply to each --link in order", len(reachedAt), len(addrs))
	}
	l := Location{Addrs: addrStrings(addrs)}
	for i, s := range reachedAt {
		public, err := publicAddress(s, addrs[i])
		if err != nil {
			return Location{}, err
		}
		l.ReachedAt = append(l.ReachedAt, public)
	}
	return l.trimmed(), nil
}

// publicAddress reads one value of --reached-at. Its default port is that of the private address.
func publicAddress(s string, private netip.AddrPort) (string, error) {
	if s == "" {
		return "", nil
	}
	public, err := parseAddress("--reached-at", s, private.Port())
	switch {
	case err != nil:
		return "", err
	case public.Addr().Is4() != private.Addr().Is4():
		return "", fmt.Errorf("--reached-at %s and %v must both be IPv4 or both be IPv6", s, private.Addr())
	case public == private:
		return "", nil
	}
	return public.String(), nil
}

func (l Location) trimmed() Location {
	for len(l.ReachedAt) > 0 && l.ReachedAt[len(l.ReachedAt)-1] == "" {
		l.ReachedAt = l.ReachedAt[:len(l.ReachedAt)-1]
	}
	return l
}

// Equal reports whether both have the same addresses in the same order.
func (l Location) Equal(o Location) bool {
	return slices.Equal(l.Addrs, o.Addrs) && slices.Equal(l.ReachedAt, o.ReachedAt)
}

// PublicOf returns the public address of one of Addrs, or "".
func (l Location) PublicOf(addr string) string {
	if i := slices.Index(l.Addrs, addr); i >= 0 && i < len(l.ReachedAt) {
		return l.ReachedAt[i]
	}
	return ""
}

// With returns a location with other addresses. Those that stay keep their public address.
func (l Location) With(addrs []string) Location {
	next := Location{Addrs: addrs}
	for _, a := range addrs {
		next.ReachedAt = append(next.ReachedAt, l.PublicOf(a))
	}
	return next.trimmed()
}

// FromOutside lists all addresses for a caller in another network, the public ones first.
func (l Location) FromOutside() []string {
	return slices.DeleteFunc(slices.Concat(l.ReachedAt, l.Addrs), func(a string) bool { return a == "" })
}

// Flags are the arguments of init or join that give a member this location.
func (l Location) Flags() []string {
	var out []string
	for i, a := range l.Addrs {
		out = append(out, []string{"--advertise", "--link"}[min(i, 1)], a)
	}
	for _, a := range l.ReachedAt {
		out = append(out, "--reached-at="+a)
	}
	return out
}

func (l Location) String() string {
	var out []string
	for _, a := range l.Addrs {
		if public := l.PublicOf(a); public != "" {
			a += " (public address " + public + ")"
		}
		out = append(out, a)
	}
	return strings.Join(out, ", ")
}

// Parsed returns the addresses as the links take them. A missing public address is the zero value.
func (l Location) Parsed() (addrs, public []netip.AddrPort, err error) {
	if addrs, err = parseAddrs(l.Addrs); err != nil {
		return nil, nil, err
	}
	for _, s := range l.ReachedAt {
		var a netip.AddrPort
		if err := a.UnmarshalText([]byte(s)); err != nil {
			return nil, nil, fmt.Errorf("invalid public address %q: expected IP:PORT: %w", s, err)
		}
		public = append(public, a)
	}
	return addrs, public, nil
}

func locationOfAddrs(addrs, public []netip.AddrPort) Location {
	l := Location{Addrs: addrStrings(addrs)}
	for _, a := range public {
		text, _ := a.MarshalText() // empty for the zero value
		l.ReachedAt = append(l.ReachedAt, string(text))
	}
	return l.trimmed()
}

// Location is where the member of a state directory is.
func (i *Identity) Location() Location { return Location{i.Advertise, i.ReachedAt} }

func (p *Peer) location() Location { return Location{p.Addrs, p.ReachedAt} }

// Location is where this run of the member listens, with the public addresses that are in force.
func (m *Member) Location() Location {
	self := m.mesh.Self()
	return locationOfAddrs(self.Addrs, self.ReachedAt)
}
