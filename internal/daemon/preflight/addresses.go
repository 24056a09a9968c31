package preflight

import (
	"errors"
	"net/netip"
	"slices"
	"strconv"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/netid/vip"
)

// freshAddresses asks the machine and the network about the addresses that the spec in force does not have, and that have not been found wrong already.
func freshAddresses(next, now *cluster.Spec, macs map[netip.Prefix]cluster.MAC, self string, found []spec.Problem) []spec.Problem {
	var fresh []vip.Address
	var of []spec.Problem // where each of them stands
	had := AddressOwners(now)
	for i := range next.Services {
		s := &next.Services[i]
		if !slices.Contains(s.Nodes, self) {
			continue
		}
		for _, v := range s.VIPs {
			at := spec.Problem{Node: self, Service: s.Name, Where: "vip " + strconv.Quote(v.Prefix.String()), Remedy: "change the address or the interface"}
			told := slices.ContainsFunc(found, func(p spec.Problem) bool { return p.Service == at.Service && p.Where == at.Where })
			if !told && had[v.Prefix.Addr()] == "" {
				of = append(of, at)
				fresh = append(fresh, vip.Address{Service: cluster.ServiceNo(i + 1), Prefix: v.Prefix, Interface: v.Interface, MAC: macs[v.Prefix]})
			}
		}
	}
	if len(fresh) == 0 {
		return nil
	}
	var out []spec.Problem
	for _, err := range vip.Check(fresh) {
		if err == nil {
			continue
		}
		p := spec.Problem{Node: self, Where: "vip", Remedy: "change the address or the interface"}
		var about *vip.AddressError
		for i, a := range fresh {
			if errors.As(err, &about) && about.Addr == a.Prefix.Addr() {
				p = of[i]
				p.InUse = about.InUse
			}
		}
		p.What = err.Error()
		out = append(out, p)
	}
	return out
}

// AddressOwners are the services of a spec by their addresses.
func AddressOwners(s *cluster.Spec) map[netip.Addr]string {
	out := map[netip.Addr]string{}
	if s == nil {
		return out
	}
	for i := range s.Services {
		for _, v := range s.Services[i].VIPs {
			out[v.Prefix.Addr()] = s.Services[i].Name
		}
	}
	return out
}
