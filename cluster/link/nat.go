package link

import (
	"errors"
	"net/netip"
	"slices"
	"sync/atomic"
)

// A member behind one-to-one NAT has two addresses for a link: the one that it listens on, and a public one (Peer.ReachedAt). Which of
// them works depends on who is calling, so nobody configures that. A path that is down tries both. A path that is up answers where the
// member's authenticated frames come from. Both addresses belong to one path, so the one that never works raises no alarm.

// natRoute is the public end of a path.
type natRoute struct {
	public    netip.AddrPort
	sender    *sender // under the member's sendMu
	collides  bool    // the private address is also one of this host's, so the member is in another network
	direct    atomic.Bool
	viaPublic atomic.Bool // the newest frame did not come from the private address
}

// PublicAddr returns the public address of link i, or an invalid address if it has none.
func (p Peer) PublicAddr(i int) netip.AddrPort { return publicAt(p.ReachedAt, i) }

func publicAt(reachedAt []netip.AddrPort, i int) netip.AddrPort {
	if i < len(reachedAt) {
		return reachedAt[i]
	}
	return netip.AddrPort{}
}

// AllAddrs returns every address at which somebody may reach the member: the public address of a link follows the private one.
func (p Peer) AllAddrs() (all []netip.AddrPort) {
	for i, a := range p.Addrs {
		if all = append(all, a); p.PublicAddr(i).IsValid() {
			all = append(all, p.PublicAddr(i))
		}
	}
	return all
}

// SetReachedAt changes the public addresses that this member tells to joiners. They correspond to Self().Addrs.
func (m *Mesh) SetReachedAt(public []netip.AddrPort) { m.reachedAt.Store(&public) }

func (m *Mesh) newRoute(s *socket, private, public netip.AddrPort) *natRoute {
	if !public.IsValid() {
		return nil
	}
	return &natRoute{public: public, sender: newSender(s, public), collides: slices.Contains(m.self.Addrs, private)}
}

func (q *path) public() netip.AddrPort {
	if q.nat == nil {
		return netip.AddrPort{}
	}
	return q.nat.public
}

// cameFrom notes the source of an authenticated frame.
func (q *path) cameFrom(source netip.AddrPort) {
	if q.nat == nil {
		return
	}
	private := source.Addr().Unmap().WithZone("") == q.remote.Addr().WithZone("")
	q.nat.viaPublic.Store(!private)
	if private {
		q.nat.direct.Store(true)
	}
}

func (q *path) isUp() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.up
}

// send writes a datagram to the addresses that may work. A private address that has worked before always gets a copy, and gets it first,
// so the path returns to it after a fault even where the NAT would forward the traffic too (hairpin).
func (q *path) send(b []byte) error {
	n := q.nat
	if n == nil {
		return q.sender.send(b)
	}
	down, err := !q.isUp(), ErrNoPath
	if !n.collides && (down || n.direct.Load()) {
		err = q.sender.send(b)
	}
	if down || n.viaPublic.Load() {
		if e := n.sender.send(b); err != nil {
			err = e
		}
	}
	return err
}

// targets lists the addresses to connect to, in the order in which to try them.
func (q *path) targets() []netip.AddrPort {
	switch n := q.nat; {
	case n == nil:
		return []netip.AddrPort{q.remote}
	case n.collides:
		return []netip.AddrPort{n.public}
	case q.isUp():
		return []netip.AddrPort{q.inUse()}
	case n.viaPublic.Load() && !n.direct.Load():
		return []netip.AddrPort{n.public, q.remote}
	default:
		return []netip.AddrPort{q.remote, n.public}
	}
}

// inUse is the address at which the member was reached last. Until it has been reached, that is the public one.
func (q *path) inUse() netip.AddrPort {
	if n := q.nat; n != nil && (n.viaPublic.Load() || !n.direct.Load()) {
		return n.public
	}
	return q.remote
}

// errNoNAT is the answer of a member that would admit a joiner and ignore its public addresses.
var errNoNAT = &RefusedError{codeVersion, "the cluster's version does not support --reached-at; upgrade it, run hanode upgrade finish, and join again"}

func checkReachedAt(addrs, public []netip.AddrPort) error {
	if len(public) > len(addrs) || slices.ContainsFunc(public, func(a netip.AddrPort) bool {
		return a.IsValid() && (a.Port() == 0 || a.Addr().IsUnspecified() || a.Addr().IsMulticast())
	}) {
		return errors.New("--reached-at requires one unicast address and port for each address of the member")
	}
	return nil
}

// natAdvice explains failed probes of a joiner's ports in terms of the flag that may be wrong or missing.
func natAdvice(r *JoinRequest) string {
	from := r.From.Addr()
	isFrom := func(a netip.AddrPort) bool { return a.Addr() == from }
	switch {
	case slices.ContainsFunc(r.Addrs, isFrom):
		return ""
	case len(r.ReachedAt) == 0:
		return "\nThe request came from " + from.String() + ", which " + r.Name + " does not advertise. If " + r.Name + " is behind NAT, add --reached-at " + from.String()
	case !slices.ContainsFunc(r.ReachedAt, isFrom):
		return "\nThe request came from " + from.String() + ": check --reached-at"
	}
	return "\nCheck that the NAT forwards TCP and UDP from the --reached-at address to the --advertise address"
}
