package pacemaker

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/iproute"
	"github.com/hanode/hanode/internal/admin/import/convert"
)

// service is a set of primitives that run on one node.
type service struct {
	name    string
	origin  *resource
	members []*resource // in start order

	scores         map[*node]int
	withoutReplica []*node
	unknownHost    bool // DRBD's files name a host that matches no node
	nodes          []*node
	requires       []*service
	apart          []*service
	after          []*service
	reads          *service // the database on whose standby it runs
	dependents     []dependent
	pings          []*resource
	needsFence     []*resource
	processes      map[*resource]bool
	announceLate   bool   // see addressesComeLast
	onFail         string // the strictest on-fail of a monitor: "", "failover" or "stop"

	volumes []*volume
	images  *volume  // one of volumes, or nil
	checks  []string // commands that verify an assumption before anything is stopped
	edits   []Step   // of the copied files, before they are adopted
	setup   []Step   // after it is stopped in Pacemaker

	preflight []Step // before any service is stopped

	targetCalls, lunCalls []string // of tgtadm

	keys, body strings.Builder
	labels     map[string]bool
	blocked    string // why the service is written as a comment: the first of causes
	causes     []cause
}

// cause is a reason for which a service is a comment.
type cause struct {
	at  *element
	why string
}

// maxCauses bounds how many causes a service lists in addition to one for each member, because one constraint can block every service.
const maxCauses = 10

// dependent is a service that Pacemaker would not start without another.
type dependent struct {
	service    *service
	constraint *element
}

func (s *service) block(at *element, why string) {
	if s.blocked = cmp.Or(s.blocked, why); len(s.causes) < maxCauses+len(s.members) && !slices.Contains(s.causes, cause{at, why}) {
		s.causes = append(s.causes, cause{at, why})
	}
}

// inSpec reports whether the spec runs the service. It does not if the service is a comment, or if all of its resources are redundant.
func (s *service) inSpec() bool {
	return s.blocked == "" && len(ofKind(s.members, kindRedundant)) < len(s.members)
}

func (s *service) label(kind, name string) string {
	name = convert.Name(name, kind, func(n string) bool { return s.labels[kind+" "+n] })
	s.labels[kind+" "+name] = true
	return name
}

func (s *service) write(r *resource, block string) {
	fmt.Fprintf(&s.body, "\n# %s\n%s\n", convert.Printable(r.id), block)
}

func (c *converter) convert(s *service) {
	s.processes, s.announceLate = map[*resource]bool{}, s.addressesComeLast()
	fmt.Fprintf(&s.keys, "nodes = %s\n", convert.QuoteList(names(s.nodes)))
	for _, r := range s.members {
		r.afterProcess = slices.ContainsFunc(r.after, func(p *resource) bool { return p.service == s && (s.processes[p] || p.afterProcess) })
		c.cloneOptions(s, r)
		switch {
		case r.why != "":
		case r.kind == kindRedundant:
			c.tellAll(r.element, r.instead.kind, r.instead.how)
		case r.onlyExported:
			c.tellAll(r.element, convert.Otherwise, "there is no bind mount. An export at or below its path serves the source directory under that path, and other programs must use the source")
		case r.kind == kindRoute:
			c.tell(r.element, convert.Otherwise, "routes of a virtual IP, so the route is added before all processes and needs no power fencing")
			c.carry(r, "routes of a virtual IP", "destination", "device", "gateway", "source", "table", "family")
			c.parameterFates(r, nil)
			c.skipOperations(r, "hanode adds and restores routes itself")
		case r.kind == kindDRBD:
			c.replication(s, r)
		case r.kind == kindVolumeGroup && r.replica != nil:
			c.volumeGroup(s, r)
		case r.kind == kindFilesystem && r.replica != nil:
			c.filesystem(s, r)
		case r.needsNoFencing():
			c.hooks(s, r)
		case r.kind == kindDatabase:
			c.database(s, r)
		case r.kind == kindTarget || r.kind == kindLUN:
			c.iscsi(s, r)
		case r.kind == kindNFSServer || r.kind == kindExport:
			c.nfs(s, r)
		case r.kind == kindFilesystem && c.disk(s, r):
		case r.kind == kindAddress:
			c.address(s, r)
		default:
			c.process(s, r)
		}
		c.reportRefusal(r)
		if r.instead != leftDisabled {
			c.enabled(s, r)
		}
		for p := r.parent; p != nil; p = p.parent {
			c.tell(p.element, convert.Carried, "service "+convert.Quote(s.name))
			if p.Name == "group" {
				c.tell(p.own["ordered"], convert.Otherwise, "the processes of a service always start one after another")
				c.tell(p.own["collocated"], convert.Carried, "it decides whether the members form one service")
			}
		}
	}
	if s.reads != nil {
		fmt.Fprintf(&s.body, "\nreaders {\ndatabase = %q\n}\n", s.reads.name)
	}
	for _, r := range s.pings {
		fmt.Fprintf(&s.body, "\ncheck %q {\nping = %s\nfor = %s\nfrom = [\"active\", \"standby\"]\non_failure {\nrestarts = 0\n}\n}\n", s.label("check", "ping"),
			convert.Quote(strings.TrimSpace(r.params.value("host_list"))), convert.Duration(c.pingDelay(r)))
	}
	if s.members[0].everywhere() {
		s.keys.WriteString("run = \"everywhere\"\n")
	} else if s.reads == nil {
		c.failback(s)
		c.fenceMode(s)
	}
	c.priority(s)
	c.onFailure(s)
}

// reportRefusal makes the service of a refused resource a comment, and reports whether r was refused.
func (c *converter) reportRefusal(r *resource) bool {
	if r.why != "" {
		c.tellAll(r.element, convert.Missing, r.why)
		r.service.block(r.element, "its resource "+r.id+" was not converted")
	}
	return r.why != ""
}

// enabled keeps the spec from starting what Pacemaker would not start.
func (c *converter) enabled(s *service, r *resource) {
	check := func(e *element, off bool, why string) {
		if off {
			s.block(e, why)
			c.tell(e, convert.Otherwise, "the service is written as a comment")
		} else {
			c.tell(e, convert.NotNeeded, "hanode starts and manages every service in the spec")
		}
	}
	const enable = " is disabled in Pacemaker, and a spec starts every service. Enable it and import again"
	role, managed, all := r.meta["target-role"], cmp.Or(r.meta["is-managed"], c.properties["is-managed-default"]), c.properties["stop-all-resources"]
	check(role, oneOf(strings.ToLower(role.Get("value")), "stopped slave unpromoted"), r.id+enable)
	if top := r.parent; top != nil && strings.EqualFold(top.meta.value("target-role"), "stopped") {
		check(top.meta["target-role"], true, top.id+enable)
	}
	check(managed, isFalse(managed.Get("value")), "Pacemaker does not manage "+r.id+", so it may be running")
	check(r.meta["maintenance"], isTrue(r.meta.value("maintenance")), r.id+" is in maintenance, so it may be running")
	check(all, isTrue(all.Get("value")), "all resources are disabled in Pacemaker")
}

func (c *converter) cloneOptions(s *service, r *resource) {
	if !r.everywhere() {
		if r.clone() != nil {
			for _, name := range strings.Fields("promotable clone-max clone-node-max master-max promoted-max master-node-max promoted-node-max globally-unique") {
				e, f := r.clone().own[name], notNeeded("a service has one active node, and a replica on each of its other nodes")
				if n, ok := score(e.Get("value")); ok && name == "clone-max" && r.replicates() && n < len(s.nodes) {
					f = fate{convert.Otherwise, fmt.Sprintf("service %q has a replica on each of its %d nodes, and can run on any of them. To keep the limit, shorten its nodes", s.name, len(s.nodes))}
				}
				c.tell(e, f.kind, f.how)
			}
		}
		return
	}
	meta := r.clone().meta
	if n, _ := score(meta.value("clone-node-max")); n > 1 || isTrue(meta.value("globally-unique")) {
		r.refuse("hanode runs one identical instance of a clone on each node")
	}
	if n, ok := score(meta.value("clone-max")); ok && n < len(s.nodes) {
		s.block(meta["clone-max"], "clone-max allows fewer instances than it has nodes. Choose its nodes")
		c.tell(meta["clone-max"], convert.Missing, "hanode runs an instance on each of the service's nodes")
	} else {
		c.tell(meta["clone-max"], convert.Carried, `run = "everywhere"`)
	}
	if isTrue(r.clone().own.value("ordered")) {
		c.tell(r.clone().own["ordered"], convert.Missing, "the instances start independently of each other")
	}
}

func (c *converter) address(s *service, r *resource) {
	ip, length, nic := r.params.get("ip", "ipv6addr"), r.params.get("cidr_netmask", "netmask"), r.params["nic"]
	addr, err := netip.ParseAddr(strings.TrimSpace(ip.Get("value")))
	device, label, _ := strings.Cut(nic.Get("value"), ":")
	bits, badLength := strconv.Atoi(length.Get("value"))
	if mask := net.ParseIP(length.Get("value")).To4(); mask != nil {
		if ones, total := net.IPMask(mask).Size(); total != 0 {
			bits, badLength = ones, nil
		}
	}
	switch {
	case r.everywhere():
		r.refuse("a virtual IP is on one node at a time, so it cannot be cloned")
	case err != nil || addr.Zone() != "":
		r.refuse("its ip parameter is not a plain IP address")
	case r.params.value("network_namespace") != "":
		r.refuse("hanode cannot add an address in another network namespace")
	case length.Get("value") != "" && (badLength != nil || bits < 1 || bits > addr.BitLen()):
		r.refuse("its netmask is not valid")
	}
	if r.why != "" {
		return
	}
	f := fate{kind: convert.Carried}
	if length.Get("value") == "" || bits == addr.BitLen() && device == "" {
		// The agent finds the subnet in the node's routes. A wrong guess cannot match a node's subnet, so apply refuses it.
		bits, f = map[bool]int{true: 24, false: 64}[addr.Is4()], fate{convert.Otherwise, ". The CIB does not give its subnet, so the prefix length is a guess, which hanode apply checks"}
		if device != "" {
			bits, f.how = addr.BitLen(), ". The CIB has no netmask, so the address gets no subnet route"
		}
	}
	vip := "vip " + convert.Quote(netip.PrefixFrom(addr, bits).String())
	c.tell(length, f.kind, vip+f.how)
	var keys string
	if device != "" {
		keys = "\ninterface = " + convert.Quote(device)
	}
	if len(r.routes) > 0 {
		keys += "\nroutes = " + convert.QuoteList(r.routes)
	}
	switch {
	case !r.afterProcess:
	case s.announceLate:
		keys += "\nannounce = \"ready\""
		f = fate{convert.Otherwise, ", which is announced when all processes are ready" + f.how}
	default:
		f = fate{convert.Otherwise, ", which is added before all processes, because one of them may need an address" + f.how}
	}
	if keys != "" {
		keys += "\n"
	}
	s.write(r, vip+" {"+keys+"}")
	c.tell(r.element, f.kind, vip+f.how)
	c.tell(ip, convert.Carried, vip)
	c.tell(nic, convert.Carried, vip)
	if label != "" {
		c.tell(nic, convert.Missing, addressParameters["iflabel"].how)
	}
	if b := r.params["broadcast"]; b != nil && isBroadcast(b.Get("value"), addr, bits) {
		c.tell(b, convert.NotNeeded, "it is the last address of the subnet, which is always a broadcast address")
	}
	c.parameterFates(r, addressParameters)
	c.skipOperations(r, "hanode adds and monitors virtual IPs itself")
}

func isBroadcast(value string, addr netip.Addr, bits int) bool {
	b, err := netip.ParseAddr(value)
	subnet := netip.PrefixFrom(addr, bits)
	return err == nil && subnet.Contains(b) && !subnet.Contains(b.Next())
}

// attachRoutes gives each route to an address of its family, preferably to the last that starts before it. Other routes keep their agent.
func (s *service) attachRoutes() {
	for _, r := range s.members {
		if r.provider+":"+r.agent != "heartbeat:Route" || r.kind != kindProcess || r.why != "" || r.everywhere() {
			continue
		}
		text := r.params.value("destination")
		for _, option := range [][2]string{{"gateway", "via"}, {"device", "dev"}, {"source", "src"}, {"table", "table"}} {
			if v := r.params.value(option[0]); v != "" {
				text += " " + option[1] + " " + v
			}
		}
		earlier := r.earlier()
		if r.params.value("device") != "" && len(ofKind(earlier, kindProcess)) > 0 {
			continue // the process may create the interface
		}
		route, err := iproute.ParseRoute(text)
		for _, a := range ofKind(slices.Concat(earlier, s.members), kindAddress) {
			if v6 := route.To.Addr().Is6(); err == nil && v6 == strings.Contains(a.params.value("ip", "ipv6addr"), ":") && (v6 || r.params.value("family") != "ip6") {
				r.kind, a.routes = kindRoute, append(a.routes, text)
				break
			}
		}
	}
}

// addressesComeLast reports whether Pacemaker adds every address of the service after all of its programs, so that none of them needs one.
func (s *service) addressesComeLast() bool {
	programs := func(list []*resource) (n int) {
		for _, r := range list {
			if r.kind != kindAddress && r.kind != kindRoute && r.kind != kindRedundant && r.kind != kindDRBD && r.replica == nil {
				n++
			}
		}
		return n
	}
	listens := len(ofKind(s.members, kindTarget))+len(ofKind(s.members, kindExport))+len(ofKind(s.members, kindNFSServer)) > 0 // on the addresses
	all := programs(s.members)
	return !listens && !slices.ContainsFunc(ofKind(s.members, kindAddress), func(r *resource) bool {
		followsAnother := slices.ContainsFunc(r.after, func(p *resource) bool { return p.service == s && p.kind == kindAddress })
		return !followsAnother && programs(r.earlier()) < all
	})
}

// addresses returns the IP addresses of a service.
func (s *service) addresses() (out []netip.Addr) {
	for _, r := range ofKind(s.members, kindAddress) {
		if addr, err := netip.ParseAddr(strings.TrimSpace(r.params.value("ip", "ipv6addr"))); err == nil && addr.Zone() == "" {
			out = append(out, addr)
		}
	}
	return out
}

// parameterFates reports the parameters that have not been converted.
func (c *converter) parameterFates(r *resource, fates map[string]fate) {
	for _, name := range keys(r.params) {
		if e := r.params[name]; !c.handled[e] {
			f := cmp.Or(fates[name], missing("hanode has no equivalent of this parameter"))
			c.tell(e, f.kind, f.how)
		}
	}
}

// failback compares the preference for the first node with the stickiness of all members, as Pacemaker does after a failover.
func (c *converter) failback(s *service) {
	stickiness := 0
	var sources []*element
	for _, r := range s.members {
		e := cmp.Or(r.meta["resource-stickiness"], c.properties["default-resource-stickiness"])
		if n, ok := score(e.Get("value")); ok {
			stickiness, sources = addScores(stickiness, n), append(sources, e)
		} else {
			c.tell(e, convert.Missing, "the value is not a score")
		}
	}
	f := fate{convert.Carried, `failback = "manual" (the default) in service ` + convert.Quote(s.name)}
	if len(s.nodes) > 1 && addScores(s.scores[s.nodes[1]], stickiness) < s.scores[s.nodes[0]] {
		s.keys.WriteString("failback = \"automatic\"\n")
		f = fate{convert.Otherwise, `failback = "automatic" in service ` + convert.Quote(s.name) + ", because its preference for " + s.nodes[0].name +
			" exceeds its stickiness. It returns after 10 minutes (failback_after), not immediately"}
		c.tell(s.origin.element, f.kind, f.how)
	}
	for _, e := range sources {
		c.tell(e, f.kind, f.how)
	}
}

func (c *converter) priority(s *service) {
	const hanodeDefault = 100 // Pacemaker's is 0
	highest := -infinity
	for _, r := range s.members {
		n, ok := score(r.meta.value("priority"))
		if highest = max(highest, n); ok {
			c.tell(r.meta["priority"], convert.Otherwise, "priority of service "+convert.Quote(s.name)+", which is 100 plus the highest of its resources")
		}
	}
	if highest != 0 {
		fmt.Fprintf(&s.keys, "priority = %d\n", min(max(highest+hanodeDefault, 0), infinity))
	}
}

// onFailure takes the lowest migration-threshold of the processes. The failure that reaches it moves the service, so it allows one restart less.
func (c *converter) onFailure(s *service) {
	const longest = 30 * day
	var strictest *resource
	threshold := infinity
	for _, r := range s.members {
		if n, _ := score(r.meta.value("migration-threshold")); s.processes[r] && n > 0 && n < threshold {
			strictest, threshold = r, n
		}
		for _, name := range []string{"migration-threshold", "failure-timeout"} {
			if !s.processes[r] && r.why == "" && r.kind != kindRedundant && (r.own[name] != nil || len(s.processes) == 0) {
				c.tell(r.meta[name], convert.Otherwise, "on_failure counts only the failures of processes and checks. hanode monitors virtual IPs and volumes itself")
			}
		}
	}
	where := " in on_failure of service " + convert.Quote(s.name)
	switch {
	case s.onFail != "":
		fmt.Fprintf(&s.body, "\non_failure {\nrestarts = 0\nthen = %q\n}\n", s.onFail)
	case strictest != nil:
		restarts, f := min(threshold-1, 1000), fate{kind: convert.Carried}
		if len(s.processes) > 1 || restarts != threshold-1 {
			f = fate{convert.Otherwise, ", which applies to all of its processes"}
		}
		c.tell(strictest.meta["migration-threshold"], f.kind, "restarts = "+strconv.Itoa(restarts)+where+f.how)
		within, _ := duration(strictest.meta.value("failure-timeout"))
		if within == 0 {
			within = longest
			c.tell(strictest.element, convert.Otherwise, "within = "+convert.Duration(within)+where+", which is the maximum of 30 days. In Pacemaker, its failures never expire")
		}
		within = min(max(within, time.Second), longest)
		c.tell(strictest.meta["failure-timeout"], convert.Otherwise, "within = "+convert.Duration(within)+where+". Each failure expires separately")
		fmt.Fprintf(&s.body, "\non_failure {\nrestarts = %d\nwithin = %s\n}\n", restarts, convert.Duration(within))
	case len(s.processes) > 0:
		c.tell(s.origin.element, convert.Otherwise, "without a migration-threshold, Pacemaker restarts a program in place forever. hanode fails over after 2 restarts in 10 minutes (on_failure)")
	}
}
