package membership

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
	l := Location{Addrs: AddrStrings(addrs)}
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
	if addrs, err = ParseAddrs(l.Addrs); err != nil {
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

// LocationOfAddrs is the inverse of Location.Parsed.
func LocationOfAddrs(addrs, public []netip.AddrPort) Location {
	l := Location{Addrs: AddrStrings(addrs)}
	for _, a := range public {
		text, _ := a.MarshalText() // empty for the zero value
		l.ReachedAt = append(l.ReachedAt, string(text))
	}
	return l.trimmed()
}

// Addresses reads an advertised address and the further links; a port that is not given is that of the first, or 7400.
func Addresses(advertise string, links []string) ([]netip.AddrPort, error) {
	var out []netip.AddrPort
	port := uint16(DefaultPort)
	for i, s := range append([]string{advertise}, links...) {
		what := "--advertise"
		if i > 0 {
			what = "--link"
		}
		ap, err := parseAddress(what, s, port)
		if err != nil {
			return nil, err
		}
		port = ap.Port()
		out = append(out, ap)
	}
	return out, nil
}

// parseAddress reads the value of a flag that takes IP or IP:PORT.
func parseAddress(flag, s string, port uint16) (netip.AddrPort, error) {
	ap, err := netip.ParseAddrPort(s)
	if err != nil {
		a, err := netip.ParseAddr(s)
		if err != nil {
			return ap, fmt.Errorf("invalid %s %q: expected the IP address or IP:PORT at which other members can reach this machine; host names are not supported", flag, s)
		}
		ap = netip.AddrPortFrom(a, port)
	}
	if a := ap.Addr(); a.IsUnspecified() || a.IsMulticast() || ap.Port() == 0 {
		return ap, fmt.Errorf("invalid %s %s: expected an address of this machine that other members can reach", flag, s)
	}
	return ap, nil
}

// ParseAddrs parses a list of IP:PORT values.
func ParseAddrs(in []string) ([]netip.AddrPort, error) {
	var out []netip.AddrPort
	for _, s := range in {
		a, err := netip.ParseAddrPort(s)
		if err != nil {
			return nil, fmt.Errorf("invalid address %q: expected IP:PORT: %w", s, err)
		}
		out = append(out, a)
	}
	return out, nil
}

// AddrStrings formats addresses as IP:PORT.
func AddrStrings(in []netip.AddrPort) []string {
	var out []string
	for _, a := range in {
		out = append(out, a.String())
	}
	return out
}

// DefaultPort is the one port between members, tcp and udp.
const DefaultPort = 7400
