package vip

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// vmacAlias marks the interfaces that we made; `ip link show` prints it.
const (
	vmacAlias   = "hanode virtual MAC"
	macvlanKind = "macvlan"
)

// vmacName is the name of the interface with a virtual MAC on a parent. It begins with "hv" and has at most 15 characters.
func vmacName(parent int, mac cluster.MAC) string {
	switch mac {
	case cluster.VRRPMAC(mac[5], true):
		return fmt.Sprintf("hv4-%02x.%d", mac[5], parent)
	case cluster.VRRPMAC(mac[5], false):
		return fmt.Sprintf("hv6-%02x.%d", mac[5], parent)
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %v", parent, mac))
	return fmt.Sprintf("hv-%x", sum[:6])
}

var vmacNames = lazyregexp.New(`^hv([46]-[0-9a-f]{2}\.[0-9]+|-[0-9a-f]{12})$`)

// IsVirtualMACInterface reports whether this is the name of an interface that carries one of our virtual MACs.
func IsVirtualMACInterface(name string) bool { return vmacNames.MatchString(name) }

// vmacLink returns the interface of a's virtual MAC on the parent, and makes it, down and without address, when it is
// not there.
func (k *Keeper) vmacLink(snap *snapshot, parent *link, a Address) (*link, error) {
	mac, name := net.HardwareAddr(a.MAC[:]), vmacName(parent.Index, a.MAC)
	if l := snap.byName(name); l != nil {
		same := l.Kind == macvlanKind && l.Parent == parent.Index && bytes.Equal(l.MAC, mac)
		if same && l.Alias == vmacAlias {
			return l, nil
		}
		if l.Alias != vmacAlias && !same { // the same without alias: made, but a crash came before its mark
			return nil, fmt.Errorf("VIP %v: an interface named %s already exists and was not created by hanode; rename it", a.Prefix, name)
		}
		if err := k.handle.LinkDel(&netlink.Macvlan{LinkAttrs: netlink.LinkAttrs{Index: l.Index, Name: name}}); err != nil {
			return nil, fmt.Errorf("VIP %v: cannot remove the outdated interface %s: %w", a.Prefix, name, err)
		}
	}
	l, err := k.makeMacvlan(name, parent, mac)
	if err != nil {
		return nil, fmt.Errorf("VIP %v: cannot create interface %s with the virtual MAC %v on %s: %w; use mac = \"own\" if the network does not allow a second MAC (wireless networks and many clouds)",
			a.Prefix, name, mac, parent.Name, err)
	}
	snap.links = append(snap.links, *l)
	return l, nil
}

func (k *Keeper) makeMacvlan(name string, parent *link, mac net.HardwareAddr) (*link, error) {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.ParentIndex, attrs.HardwareAddr = name, parent.Index, mac
	// Private: nothing of the host may talk to it but through the wire or the loopback.
	if err := k.handle.LinkAdd(&netlink.Macvlan{LinkAttrs: attrs, Mode: netlink.MACVLAN_MODE_PRIVATE}); err != nil {
		return nil, err
	}
	made, err := k.handle.LinkByName(name)
	if err != nil {
		return nil, err
	}
	index := made.Attrs().Index
	err = errors.Join(
		k.handle.LinkSetAlias(made, vmacAlias),
		k.ns.in(func() error { return setSysctls(name, vmacSysctls[:]) }),
	)
	if err != nil {
		return nil, errors.Join(err, k.handle.LinkDel(made))
	}
	k.log.Info("created an interface for a virtual MAC", "interface", name, "mac", mac.String(), "parent", parent.Name)
	return &link{Index: index, Name: name, Kind: macvlanKind, Alias: vmacAlias, MAC: mac, Parent: parent.Index}, nil
}

// dropMacvlans removes the interfaces that we made for VIPs that are no longer in the spec.
func (k *Keeper) dropMacvlans(snap *snapshot, used map[int]bool) error {
	var errs []error
	for _, l := range snap.links {
		if l.Kind != macvlanKind || l.Alias != vmacAlias || used[l.Index] {
			continue
		}
		if err := k.handle.LinkDel(&netlink.Macvlan{LinkAttrs: netlink.LinkAttrs{Index: l.Index, Name: l.Name}}); err != nil {
			errs = append(errs, fmt.Errorf("cannot remove the unused virtual MAC interface %s: %w", l.Name, err))
		}
	}
	return errors.Join(errs...)
}
