package spec

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
)

// AtSite compiles the spec as the named site runs it. A service gets only the addresses of that
// site. In a service whose remote block names that site, the two sites change places.
func AtSite(own string) Option { return func(d *decoder) { d.site = own } }

// WithArbiter tells Parse whether the cluster has an arbiter. Without it, that is not checked.
func WithArbiter(has bool) Option { return func(d *decoder) { d.noArbiter = !has } }

// mirror turns the block of another site's service into this site's view: the nodes of the remote
// block carry the service, and the listed nodes hold the remote copy.
func (d *decoder) mirror(s *cluster.Spec, sv *cluster.ServiceSpec) {
	if d.site == "" || len(sv.Remotes) == 0 {
		return
	}
	if len(sv.Remotes) > 1 {
		d.refer(sv, "/remote/"+sv.Remotes[1].Site, "only one remote block is allowed", "remove one of them; a service can run at no more than two sites")
		return
	}
	back := &sv.Remotes[0]
	if back.Site != d.site {
		return
	}
	for _, name := range sv.Nodes {
		if m := d.member(name); m != nil && m.Role == cluster.RoleGuest {
			sv.Home = m.Site
		}
	}
	if sv.Home == "" {
		d.refer(sv, "/remote/"+d.site, d.site+" is the local site, and nodes does not list a node of another site", "use the name of the other site in the remote block (see hanode site status)")
		sv.Remotes = nil
		return
	}
	back.Site, back.Nodes, sv.Nodes = sv.Home, sv.Nodes, back.Nodes
	if len(sv.Nodes) == 0 {
		sv.Nodes = d.memberNames(cluster.RoleNode)
	}
	sv.Apart = slices.DeleteFunc(sv.Apart, func(name string) bool { return s.Service(name) == nil })
}

// splitVIPs tells the addresses that this cluster takes from those that only remote sites take.
func splitVIPs(sv *cluster.ServiceSpec) (here, far []cluster.VIPSpec) {
	isHere := func(site string) bool {
		return !slices.ContainsFunc(sv.Remotes, func(r cluster.RemoteSpec) bool { return r.Site == site })
	}
	for _, v := range sv.VIPs {
		if len(v.Sites) == 0 || slices.ContainsFunc(v.Sites, isHere) {
			here = append(here, v)
		} else {
			far = append(far, v)
		}
	}
	return here, far
}

func (d *decoder) keepOwnVIPs(s *cluster.Spec) {
	if d.site == "" {
		return
	}
	for i := range s.Services {
		sv := &s.Services[i]
		sv.VIPs, sv.FarVIPs = splitVIPs(sv)
	}
}

// siteFailover checks what a service needs to move to another site by itself.
func (d *decoder) siteFailover(sv *cluster.ServiceSpec) {
	if sv.SiteFailover != "automatic" {
		return
	}
	switch {
	case len(sv.Remotes) == 0:
		d.refer(sv, "/site_failover", "the service has no other site to fail over to", `add a block such as remote "lyon" {}, or remove site_failover`)
	case d.noArbiter:
		d.refer(sv, "/site_failover", "automatic site failover requires an arbiter, because two sites alone cannot distinguish a site failure from a WAN link failure",
			"run hanode-witness arbiter add at a third location, then hanode site arbiter join here; or remove site_failover")
	}
	remedy := fmt.Sprintf("set max_loss = %q or more, because an isolated site accepts writes for a few seconds before it detects the partition", cluster.MinMaxLoss)
	if _, given := d.pos[servicePath(sv)+"/max_loss"]; !given {
		d.refer(sv, "/site_failover", "max_loss is missing; automatic site failover requires a limit on data loss", remedy)
	} else if sv.MaxLoss < cluster.MinMaxLoss {
		d.refer(sv, "/max_loss", fmt.Sprintf("max_loss = %q is too short to be guaranteed", sv.MaxLoss), remedy)
	}
}

// sites checks the names of sites, when it is known who is where.
func (d *decoder) sites(s *cluster.Spec) {
	if !d.knowsMembers {
		return
	}
	for i := range s.Services {
		sv := &s.Services[i]
		for _, v := range sv.VIPs {
			d.vipSites(s, sv, v)
		}
		for j := range sv.Remotes {
			d.remote(sv, &sv.Remotes[j])
		}
	}
}

// vipSites wants each site of an address to be one at which the service can run.
func (d *decoder) vipSites(s *cluster.Spec, sv *cluster.ServiceSpec, v cluster.VIPSpec) {
	var known []string
	for _, name := range sv.Nodes {
		if m := d.member(name); m != nil {
			known = append(known, cmp.Or(d.site, s.Nodes[name].Site, m.Site, "default"))
		}
	}
	for _, r := range sv.Remotes {
		known = append(known, r.Site)
	}
	slices.Sort(known)
	known = slices.Compact(known)
	path := "/vip/" + v.Prefix.String() + "/sites"
	for k, site := range v.Sites {
		if !contains(known, site) {
			d.refer(sv, path+"/"+strconv.Itoa(k), fmt.Sprintf("no node of this service is at site %q", site),
				fmt.Sprintf("sites with nodes: %s; for a remote site, add remote %q {}", strings.Join(known, ", "), site))
		}
	}
}

// remote wants guests to be there for each copy at another site.
func (d *decoder) remote(sv *cluster.ServiceSpec, r *cluster.RemoteSpec) {
	var sites, there []string
	for _, m := range d.members {
		if m.Role == cluster.RoleGuest && !contains(sites, m.Site) {
			sites = append(sites, m.Site)
		}
		if m.Role == cluster.RoleGuest && m.Site == r.Site {
			there = append(there, m.Name)
		}
	}
	sort.Strings(sites)
	sort.Strings(there)
	path := "/remote/" + r.Site
	if len(there) == 0 {
		remedy := "first join a node of that site as a remote node"
		if len(sites) > 0 {
			remedy = "sites with remote nodes: " + strings.Join(sites, ", ") + "; or " + remedy
		}
		d.refer(sv, path, fmt.Sprintf("this cluster has no remote node at site %q", r.Site), remedy)
		return
	}
	for i, n := range r.Nodes {
		if !contains(there, n) && (sv.Home == "" || d.member(n) != nil) { // a node of the home site may join later
			d.refer(sv, path+"/nodes/"+strconv.Itoa(i), fmt.Sprintf("%s is not a remote node at site %q", n, r.Site), "remote nodes at that site: "+strings.Join(there, ", "))
		}
	}
}
