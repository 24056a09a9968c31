package cluster

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
)

// The keywords of VIPSpec.MAC. Any other value is a MAC address.
const (
	OwnMAC     = "own"
	VirtualMAC = "virtual"
)

// MAC is an Ethernet address. The zero value means "none".
type MAC [6]byte

// ParseMAC reads six hexadecimal bytes that are separated by colons or by hyphens.
func ParseMAC(s string) (m MAC, ok bool) {
	if len(s) != 17 || s[2] != ':' && s[2] != '-' {
		return MAC{}, false
	}
	parts := strings.Split(s, s[2:3])
	if len(parts) != len(m) {
		return MAC{}, false
	}
	for i, part := range parts {
		b, err := hex.DecodeString(part)
		if err != nil || len(b) != 1 {
			return MAC{}, false
		}
		m[i] = b[0]
	}
	return m, true
}

func (m MAC) String() string {
	return fmt.Sprintf("%02x:%02x:%02x:%02x:%02x:%02x", m[0], m[1], m[2], m[3], m[4], m[5])
}

// IsZero reports whether m is "none".
func (m MAC) IsZero() bool { return m == MAC{} }

// IsUnicast reports whether an interface can have this address.
func (m MAC) IsUnicast() bool { return !m.IsZero() && m[0]&1 == 0 }

// IsVRRP reports whether m is in one of the two ranges that RFC 9568, section 7.3, assigns to virtual routers.
func (m MAC) IsVRRP() bool { return m == VRRPMAC(m[5], true) || m == VRRPMAC(m[5], false) }

// VRRPMAC is the MAC of the VRRP router with this id.
func VRRPMAC(id byte, ipv4 bool) MAC {
	if ipv4 {
		return MAC{0, 0, 0x5e, 0, 1, id}
	}
	return MAC{0, 0, 0x5e, 0, 2, id}
}

// DeriveMAC returns the locally administered unicast address of a service of a cluster. It has 46 bits of a hash of both.
func DeriveMAC(clusterID, service string) MAC {
	sum := sha256.Sum256([]byte("hanode virtual MAC\x00" + clusterID + "\x00" + service))
	m := MAC(sum[:6])
	m[0] = m[0]&^1 | 2
	return m
}

// ExplicitMAC returns the address that the vip block states, or zero if it has a keyword.
func (v *VIPSpec) ExplicitMAC() MAC {
	m, _ := ParseMAC(v.MAC)
	return m
}

// MayShareLAN reports whether two VIPs can be in one broadcast domain: they are, unless both name an interface and the names differ.
func (v *VIPSpec) MayShareLAN(other *VIPSpec) bool {
	return v.Interface == "" || other.Interface == "" || v.Interface == other.Interface
}
