package state

import (
	"slices"

	"github.com/hanode/hanode/cluster"
)

// MACOf returns the MAC that moves with a VIP of the service, or zero if the VIP uses the node's own MAC.
func (v *Service) MACOf(vip *cluster.VIPSpec) cluster.MAC {
	if vip.MAC != cluster.VirtualMAC {
		return vip.ExplicitMAC()
	}
	if m, ok := cluster.ParseMAC(v.MAC); ok {
		return m
	}
	return cluster.VRRPMAC(v.vrid(), vip.Prefix.Addr().Is4())
}

// vrid is the last byte of the MAC of a service that got mac = "virtual" below KnowsMachines.
func (v *Service) vrid() byte {
	if v.VRID != 0 {
		return byte(v.VRID)
	}
	return byte((uint32(v.No)+254)%255) + 1
}

// assignMAC gives a service its own MAC when mac = "virtual" first appears in its block. The address is stored, so it survives
// recover and restore, which change the cluster id. Below KnowsMachines, older members compute a VRRP address from the service's
// number, and all members must agree. A service that already had the keyword keeps that address.
func (s *State) assignMAC(v *Service, before, now *cluster.ServiceSpec) {
	if s.FeatureLevel >= KnowsMachines && v.MAC == "" && hasVirtualMAC(now) && !hasVirtualMAC(before) {
		v.MAC = cluster.DeriveMAC(s.ClusterID, v.Name).String()
	}
}

func hasVirtualMAC(spec *cluster.ServiceSpec) bool {
	return spec != nil && slices.ContainsFunc(spec.VIPs, func(v cluster.VIPSpec) bool { return v.MAC == cluster.VirtualMAC })
}

// MACsAfter returns the MAC that each VIP of a service will have once next is applied.
func (s *State) MACsAfter(next *cluster.ServiceSpec) []cluster.MAC {
	v := Service{Name: next.Name, No: cluster.ServiceNo(s.LastService + 1)}
	var before *cluster.ServiceSpec
	if have := s.ServiceByName(next.Name); have != nil {
		v, before = *have, s.compiled.Service(next.Name)
	}
	s.assignMAC(&v, before, next)
	return v.MACs(next)
}

// MACs returns MACOf for each VIP of the service.
func (v *Service) MACs(spec *cluster.ServiceSpec) []cluster.MAC {
	macs := make([]cluster.MAC, len(spec.VIPs))
	for i := range spec.VIPs {
		macs[i] = v.MACOf(&spec.VIPs[i])
	}
	return macs
}
