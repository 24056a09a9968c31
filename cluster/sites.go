package cluster

import (
	"net/netip"
	"slices"
	"strings"
	"time"
)

const (
	// DefaultSiteTimeout is the life of a ticket where the spec names none.
	DefaultSiteTimeout = 30 * time.Second
	// MinMaxLoss is the least max_loss of an automatic site failover. A site that is cut off takes
	// writes for some seconds before it notices.
	MinMaxLoss = 5 * time.Second
)

// DNSSpec is a dns block: a name that follows the service from site to site.
type DNSSpec struct {
	Name     string        `json:"name"`                // in lower case, without the last dot
	Server   string        `json:"server"`              // host:port that takes updates
	Key      string        `json:"key"`                 // path of the TSIG key on each node
	TTL      time.Duration `json:"ttl"`                 // whole seconds
	ReadBack []string      `json:"read_back,omitempty"` // host:port; none: the zone's name servers
}

// TicketTime is how long a site may serve after the last renewal that another party acknowledged.
func (s *ServiceSpec) TicketTime() time.Duration {
	if s.SiteTimeout == 0 {
		return DefaultSiteTimeout
	}
	return s.SiteTimeout
}

// VIPsAt are the addresses of the service at a site.
func (s *ServiceSpec) VIPsAt(site string) (out []VIPSpec) {
	for _, v := range slices.Concat(s.VIPs, s.FarVIPs) {
		if len(v.Sites) == 0 || slices.Contains(v.Sites, site) {
			out = append(out, v)
		}
	}
	return out
}

// OfSiteMove says whether the hook runs when the service has come from another site.
func (h HookSpec) OfSiteMove() bool { return strings.HasSuffix(h.At, "-site") }

// AddressesOf are the addresses of vips, without their networks.
func AddressesOf(vips []VIPSpec) (out []netip.Addr) {
	for _, v := range vips {
		out = append(out, v.Prefix.Addr())
	}
	return out
}

// ImageCache estimates how long a write without fsync stays in the cache of an image before it is replicated. It is 0
// for a service without images. By default, Linux writes a page back after 30 s (vm.dirty_expire_centisecs), checks
// every 5 s (vm.dirty_writeback_centisecs), and ext4 commits the new size of the file up to 5 s later.
func (s *ServiceSpec) ImageCache() time.Duration {
	for i := range s.Volumes {
		if s.Volumes[i].Image() {
			return 40 * time.Second
		}
	}
	return 0
}
