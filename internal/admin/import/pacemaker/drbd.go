package pacemaker

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/admin/import/drbd"
	"github.com/hanode/hanode/internal/admin/import/keepalived"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// drbdConfig is what DRBD's files say.
type drbdConfig struct {
	common    *drbd.Statement
	resources map[string]*drbd.Statement
	devices   map[string]drbdVolume // by path
	hasDevice map[string]bool       // by resource name
	fates     map[*drbd.Statement]fate
}

// drbdVolume identifies one block device of DRBD.
type drbdVolume struct{ resource, number string }

func placeOf(s *drbd.Statement) keepalived.Place { return keepalived.Place{File: s.File, Line: s.Line} }

func (c *converter) readDRBD(all []*drbd.Statement) {
	d := drbdConfig{hasDevice: map[string]bool{},
		resources: map[string]*drbd.Statement{}, devices: map[string]drbdVolume{}, fates: map[*drbd.Statement]fate{}}
	for _, s := range all {
		switch {
		case s.Name() == "common" && d.common == nil:
			d.common = s
		case s.Name() == "common", s.Name() == "resource" && d.resources[s.Arg(1)] != nil:
			d.fates[s] = missing("an earlier section has the same name. Give the files of only one node")
		case s.Name() == "resource":
			d.resources[s.Arg(1)], d.fates[s] = s, missing("no converted resource in the CIB uses this one")
			for _, in := range slices.Concat([]*drbd.Statement{s}, s.Find("volume"), s.Find("on"), s.Find("on", "volume")) {
				v := drbdVolume{s.Arg(1), "0"}
				if in.Name() == "volume" {
					v.number = in.Arg(1)
				}
				for _, device := range in.Find("device") {
					if i := slices.Index(device.Words, "minor"); i > 0 {
						d.devices["/dev/drbd"+device.Arg(i+1)] = v
					}
					d.devices[device.Arg(1)], d.hasDevice[v.resource] = v, true
				}
			}
		}
	}
	c.drbd = d
}

// option returns the statement that sets an option for a resource, in any of the sections in which DRBD 8 or 9 accepts it.
func (d *drbdConfig) option(resource *drbd.Statement, name string) *drbd.Statement {
	for _, in := range []*drbd.Statement{resource, d.common} {
		if found := slices.Concat(in.Find("net", name), in.Find(name), in.Find("disk", name), in.Find("options", name)); len(found) > 0 {
			return found[0]
		}
	}
	return nil
}

// volumeAt returns the volume that a device path stands for. It is empty if that is unknown.
func (d *drbdConfig) volumeAt(device string) drbdVolume {
	if rest, ok := strings.CutPrefix(device, "/dev/drbd/by-res/"); ok {
		name, number, _ := strings.Cut(rest, "/")
		return drbdVolume{name, cmp.Or(number, "0")}
	}
	return d.devices[device]
}

// lacks reports whether DRBD's files define the resource of a volume, but not the volume. A resource without volume sections has volume 0.
func (d *drbdConfig) lacks(v drbdVolume) bool {
	section := d.resources[v.resource]
	volumes := slices.Concat(section.Find("volume"), section.Find("on", "volume"), section.Find("floating", "volume"))
	if len(volumes) == 0 {
		return section != nil && v.number != "0"
	}
	return !slices.ContainsFunc(volumes, func(s *drbd.Statement) bool { return s.Arg(1) == v.number })
}

// drbdName returns the parameter that names the DRBD resource.
func (r *resource) drbdName() *element { return r.params["drbd_resource"] }

func (c *converter) drbdSection(r *resource) *drbd.Statement {
	return c.drbd.resources[r.drbdName().Get("value")]
}

// host finds a node by the name that DRBD uses, which may have a domain where Pacemaker's has none, or the reverse. If the names are
// unrelated, the member's name from --nodes can be the one that DRBD's host would get.
func (c *converter) host(name, member string) *node {
	short := func(s string) string { return strings.ToLower(strings.Split(s, ".")[0]) }
	if n := c.node(name); n != nil {
		return n
	}
	if i := slices.IndexFunc(c.nodes, func(n *node) bool { return short(n.uname) == short(name) }); i >= 0 {
		return c.nodes[i]
	}
	if i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.name == member }); i >= 0 {
		return c.nodes[i]
	}
	return nil
}

// hostAt finds a node that Pacemaker names by the address in an "on" section.
func (c *converter) hostAt(on *drbd.Statement) *node {
	for _, a := range on.Find("address") {
		if at, err := netip.ParseAddrPort(a.Words[len(a.Words)-1]); err == nil {
			return c.node(at.Addr().String())
		}
	}
	return nil
}

// usage records what uses the volumes of a DRBD resource.
type usage struct {
	named   map[string]bool // the volumes whose devices the CIB names
	unnamed int             // the users whose volume is unknown
	whole   bool            // all remaining volumes are copied to image files
	volumes []string        // what replaces it in the spec
}

func (u *usage) any() bool { return len(u.named) > 0 || u.unnamed > 0 || u.whole }

// accountVolumes reports each volume of a DRBD resource that nothing replaces.
func (c *converter) accountVolumes(r *resource) {
	section := c.drbdSection(r)
	switch n, _ := score(r.meta.value("promoted-max", "master-max")); {
	case n > 1 && !r.usage.whole: // a virtual machine needs two primaries only during a live migration
		r.refuse("hanode has one active node, and cannot replace DRBD in dual-primary mode")
	case !r.usage.any() && section == nil && len(c.drbd.resources) > 0:
		r.refuse("the given DRBD files have no resource " + r.drbdName().Get("value") + ". Add its file to the command line, or correct the exported CIB")
	case !r.usage.any():
		r.refuse("the import cannot link it to a file system, an iSCSI LUN or a virtual machine, so it cannot convert its data")
	case len(section.Find("stacked-on-top-of")) > 0:
		r.refuse("it is a stacked DRBD resource. For a second site, write a remote block")
	}
	unused := map[string]*drbd.Statement{}
	for _, v := range slices.Concat(section.Find("on", "volume"), section.Find("volume")) {
		if !r.usage.named[v.Arg(1)] && !r.usage.whole {
			unused[v.Arg(1)] = v
		}
	}
	if len(unused) <= r.usage.unnamed {
		return
	}
	for _, number := range keys(unused) {
		if r.usage.unnamed > 0 {
			c.drbd.fates[unused[number]] = missing("the CIB does not show what uses this volume. Make sure that the steps below copy its data")
			continue
		}
		c.drbd.fates[unused[number]] = missing("no converted resource uses this volume, so its data would not be replicated")
		r.refuse("no converted resource uses its volume " + number + ". Add a Filesystem resource for it to the exported CIB, or remove the volume from a copy of DRBD's file if its data is not needed, and import again")
	}
}

// findReplicas reads from DRBD's files which nodes have the data.
func (c *converter) findReplicas(s *service, r *resource) {
	hosts := c.drbdSection(r).Find("on")
	if len(hosts) == 0 {
		return
	}
	r.replicas = map[*node]bool{}
	var all, pairs []string
	for _, on := range hosts {
		all = append(all, on.Words[1:]...)
	}
	if !c.spend(len(all) * len(all)) {
		return
	}
	var unknown []*drbd.Statement
	matched := map[*node]*drbd.Statement{}
	for _, on := range hosts {
		diskless := slices.ContainsFunc(slices.Concat(on.Find("disk"), on.Find("volume", "disk")), func(d *drbd.Statement) bool { return d.Arg(1) == "none" })
		var f fate
		for _, host := range on.Words[1:] {
			switch n := cmp.Or(c.host(host, memberName(host, all)), c.hostAt(on)); {
			case n == nil:
			case matched[n] != nil && matched[n] != on:
				f = missing("the DRBD hosts " + matched[n].Arg(1) + " and " + host + " both match the node " + n.uname +
					". Correct --nodes, or remove the host that is not a cluster node from a copy of DRBD's file, and import again")
				s.block(r.element, f.how)
			default:
				matched[n], f = on, cmp.Or(f, fate{convert.Carried, "the service runs only on nodes that have the DRBD resource"})
				if !diskless {
					r.replicas[n] = true
				}
			}
		}
		if diskless {
			f = fate{convert.Otherwise, "a diskless host gets no replica, so the service cannot run there. It can be the witness"}
		} else if f.kind == "" {
			unknown, s.unknownHost = append(unknown, on), true
		}
		c.drbd.fates[on] = f
	}
	free := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return matched[n] != nil })
	remedy := func(pairs ...string) string {
		return "--nodes " + strings.Join(pairs, ",") + ", where NODE is the host's name in Pacemaker (" + unamesOf(free) + ")"
	}
	for _, on := range unknown {
		pair, advice := memberName(on.Arg(1), all)+"=NODE", "To keep the replica, join the host as a node, and add it to the service's nodes"
		if pairs = append(pairs, pair); len(free) > 0 {
			advice = "If Pacemaker has another name for it, add " + remedy(pair)
		}
		c.drbd.fates[on] = missing("the host is not a node in the CIB, so it gets no replica. " + advice)
	}
	if len(unknown) > 0 && len(free) > 0 && len(r.replicas) == 0 {
		s.block(r.element, "no host of its DRBD resource has the name of a cluster node. Import again with "+remedy(pairs...))
	}
	for _, n := range c.nodes {
		if !r.replicas[n] {
			s.withoutReplica = append(s.withoutReplica, n)
		}
	}
}

// accountReplicas reports each node that has a replica of r, but is not among the nodes of its service.
func (c *converter) accountReplicas(r *resource, mayRun func(*node) bool) {
	s := r.service
	if limit, ok := score(r.meta.value("clone-max")); r.replicas == nil && ok && limit <= len(s.nodes) {
		return
	}
	for _, n := range c.nodes {
		if (r.replicas[n] || r.replicas == nil && mayRun(n)) && !slices.Contains(s.nodes, n) {
			c.add(c.at(r.element), convert.Missing, "the replica of "+r.id+" on "+n.name, n.name+" may not run service "+convert.Quote(s.name)+
				", so it gets no replica. To keep it, add "+n.name+" at the end of nodes, where the service can then also run")
		}
	}
}

// protocol returns the statement that decides the mode of a resource. Its connections do if they all set a protocol and agree on the mode.
func (d *drbdConfig) protocol(resource *drbd.Statement) *drbd.Statement {
	var first *drbd.Statement
	inherited := d.option(resource, "protocol")
	for _, link := range slices.Concat(resource.Find("connection"), resource.Find("connection-mesh")) {
		own := cmp.Or(link.Find("net", "protocol")...)
		if first = cmp.Or(first, own); own == nil || modeOf(own) != modeOf(first) {
			return inherited
		}
	}
	return cmp.Or(first, inherited)
}

func modeOf(protocol *drbd.Statement) string {
	if strings.EqualFold(protocol.Arg(1), "A") {
		return "async"
	}
	return "sync"
}

// mode converts the protocol of a DRBD resource for one of its volumes.
func (c *converter) mode(r *resource, volume string) string {
	section := c.drbdSection(r)
	protocol := c.drbd.protocol(section)
	mode := modeOf(protocol)
	for _, p := range slices.Concat([]*drbd.Statement{protocol}, section.Find("connection", "net", "protocol"), section.Find("connection-mesh", "net", "protocol")) {
		switch letter := strings.ToUpper(p.Arg(1)); {
		case !oneOf(letter, "A B C"):
			c.drbd.fates[p] = missing("the protocol must be A, B or C")
		case modeOf(p) != mode:
			c.drbd.fates[p] = missing("a volume has one mode for all of its replicas, which is " + mode + ". For a distant replica, remove its node from nodes, write a remote block, and set the mode of the local replicas")
		case letter == "A":
			c.drbd.fates[p] = fate{convert.Otherwise, `mode = "async", in which a failover needs hanode force. Use "sync" for automatic failover`}
		case letter == "B":
			c.drbd.fates[p] = fate{convert.Otherwise, `mode = "sync", in which a failover loses no acknowledged write`}
		default:
			c.drbd.fates[p] = fate{convert.Carried, `mode = "sync"`}
		}
	}
	if section == nil {
		c.tell(r.element, convert.Otherwise, "its resource file was not given, so the import assumes the mode "+mode+", a disk on every node, and no volume that the CIB does not use")
	} else {
		if !slices.Contains(r.usage.volumes, volume) {
			r.usage.volumes = append(r.usage.volumes, volume)
		}
		c.drbd.fates[section] = fate{convert.Carried, strings.Join(r.usage.volumes, " and ") + " of service " + convert.Quote(r.service.name)}
	}
	if r.why != "" { // only its options are reported
		delete(c.drbd.fates, section)
	}
	return mode
}

var unfencePeer = lazyregexp.New(`^/\S*/crm-unfence-peer(\.9)?\.sh$`)

// reportDRBD reports every statement. A section is reported through its options, unless all of it has one outcome.
func (c *converter) reportDRBD(all []*drbd.Statement) {
	for _, s := range all {
		f, decided := c.drbd.fates[s]
		descend := s.Section && oneOf(s.Name(), "global common resource on floating volume net disk options startup handlers syncer connection connection-mesh path")
		switch {
		case decided:
			descend = descend && f.kind != convert.Missing
		case descend:
			c.reportDRBD(s.Block)
			continue
		case s.Name() == "protocol":
			f = fate{convert.NotNeeded, "a volume has one mode, and no volume takes it from this line"}
		case oneOf(s.Name()+"="+s.Arg(1), "quorum=off quorum-minimum-redundancy=off quorum-minimum-redundancy=1"):
			f = notNeeded("it requires no second replica")
		case s.Name() == "after-resync-target" && unfencePeer.MatchString(s.Arg(1)):
			f = drbdOptions["unfence-peer"]
		default:
			f = cmp.Or(drbdOptions[s.Name()], missing("the import does not recognize this DRBD option"))
		}
		what := s.String()
		if !decided && f.kind == convert.Missing && s.Name() != "include" { // a handler or a misspelled option could contain a secret
			what = s.Name()
		}
		if c.add(placeOf(s), f.kind, what, f.how); descend {
			c.reportDRBD(s.Block)
		}
	}
}
