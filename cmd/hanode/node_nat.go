package main

import (
	"context"
	"net/netip"
	"slices"

	"github.com/hanode/hanode/internal/admin/ssh"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// lookThere examines the machine. It has to reach each running member at one address: the private one or, behind NAT, the public one.
func (n *newcomer) lookThere(ctx context.Context, st *api.Status, port uint16) (err error) {
	var members [][]netip.AddrPort
	for _, m := range st.Members {
		var addrs []netip.AddrPort
		for _, text := range []string{m.ReachedAt, m.Advertise} {
			if a, err := netip.ParseAddrPort(text); err == nil {
				addrs = append(addrs, a)
			}
		}
		if len(addrs) > 0 && m.Name != n.name && m.State != api.MemberSilent {
			members = append(members, addrs)
		}
	}
	if n.facts, err = n.machine.Look(ctx, port, slices.Concat(members...)); err != nil {
		return err
	}
	for _, addrs := range members {
		answered := slices.IndexFunc(addrs, func(a netip.AddrPort) bool { return n.facts.Answered[a] })
		n.place.Others = append(n.place.Others, addrs[max(answered, 0)])
	}
	return nil
}

// locate adds the values of --reached-at to the addresses that were given or found.
func (n *newcomer) locate() (err error) {
	var addrs []string
	for _, a := range n.place.Addrs {
		addrs = append(addrs, a.String())
	}
	if len(addrs) > 0 {
		n.at, err = membership.ParseLocation(addrs[0], addrs[1:], n.reachedAt)
	}
	return err
}

// unreached lists the links of the machine that this node reaches at neither the public nor the private address.
func (n *newcomer) unreached(ctx context.Context) (out []ssh.Trouble) {
	for _, private := range n.place.Addrs {
		var troubles []ssh.Trouble
		if public, err := netip.ParseAddrPort(n.at.PublicOf(private.String())); err == nil {
			if troubles = walled(ctx, []netip.AddrPort{public}); len(troubles) == 0 {
				continue
			}
			troubles[0].Do += ", and check --reached-at"
		}
		if direct := walled(ctx, []netip.AddrPort{private}); len(direct) > 0 {
			if troubles == nil {
				direct[0].Do += "; if it is behind NAT, add --reached-at PUBLIC-IP"
				troubles = direct
			}
			out = append(out, troubles...)
		}
	}
	return out
}
