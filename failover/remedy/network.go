package remedy

import (
	"net/netip"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
)

// TestsNetwork reports whether a check says nothing about the service's programs.
func TestsNetwork(sv *cluster.ServiceSpec, k *cluster.CheckSpec) bool {
	return For(sv, k, Fault) == MoveIfBetter
}

// ComparesNetwork reports whether a check of the network affects placement. All nodes of the service then run it, whatever its from says.
func ComparesNetwork(sv *cluster.ServiceSpec, k *cluster.CheckSpec) bool {
	return TestsNetwork(sv, k) && (sv.Run == "everywhere" || OnFailure(sv, k).Then == "failover")
}

// Skew is how much later than one node another may notice and report the same change in the network. A difference between their results
// has to last longer, or the start and the end of every shared outage could move the service.
func Skew(k *cluster.CheckSpec) time.Duration { return k.Every + k.Timeout + time.Second }

// NeedsVIP reports whether a node with these addresses depends on the service's virtual IPs or their routes to reach the target of a
// ping. No standby can pass such a check, so nodes cannot be compared.
func NeedsVIP(sv *cluster.ServiceSpec, k *cluster.CheckSpec, local []netip.Prefix) bool {
	target, _ := netip.ParseAddr(k.Target)
	target = target.WithZone("")
	return !slices.ContainsFunc(local, func(p netip.Prefix) bool { return p.Contains(target) && !isVIP(sv, p.Addr()) }) &&
		slices.ContainsFunc(sv.VIPs, func(v cluster.VIPSpec) bool { return v.Prefix.Contains(target) || v.HasRouting() })
}
