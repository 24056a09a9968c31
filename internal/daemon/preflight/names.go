package preflight

import (
	"context"
	"reflect"
	"slices"
	"strconv"
	"sync"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/netid/name"
)

// freshNames asks the name servers whether this node may change the names of a spec. A name that
// stays as it is is not asked about: a dead name server must not stand in the way of a repair.
func freshNames(ctx context.Context, next, now *cluster.Spec, self string) (out []spec.Problem) {
	var mu sync.Mutex
	var asking sync.WaitGroup
	before := namesOn(now, self)
	for service, records := range namesOn(next, self) {
		for _, r := range records {
			if slices.ContainsFunc(before[service], func(old name.Record) bool { return reflect.DeepEqual(old, r) }) {
				continue
			}
			asking.Go(func() {
				if p := name.AsProblem(r.Check(ctx)); p != nil {
					mu.Lock()
					defer mu.Unlock()
					out = append(out, spec.Problem{Node: self, Service: service, Where: "dns " + strconv.Quote(r.Name), What: p.What, Remedy: p.Remedy})
				}
			})
		}
	}
	asking.Wait()
	return out
}

// namesOn are the names that a node may have to change, by service, with the addresses of all sites.
func namesOn(s *cluster.Spec, node string) map[string][]name.Record {
	if s == nil {
		return nil
	}
	out := map[string][]name.Record{}
	for _, sv := range s.Services {
		for _, d := range sv.DNS {
			if slices.Contains(sv.Nodes, node) {
				out[sv.Name] = append(out[sv.Name], name.Record{DNSSpec: d, Addresses: cluster.AddressesOf(slices.Concat(sv.VIPs, sv.FarVIPs))})
			}
		}
	}
	return out
}
