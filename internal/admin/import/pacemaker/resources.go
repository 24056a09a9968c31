package pacemaker

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/internal/admin/import/convert"
)

// resource is a primitive, a group, a clone or a bundle.
type resource struct {
	*element
	id       string
	parent   *resource
	leaves   []*resource // its primitives, in order
	own      options     // meta attributes, without inherited ones
	meta     options
	params   options
	template *element
	confined bool // of a clone: Pacemaker runs one instance

	// Of a primitive:
	class, provider, agent string
	kind                   kind
	why                    string // why it cannot be converted
	after                  []*resource
	afterProcess           bool // a process of its service must start before it
	service                *service
	leader                 *resource         // see together
	replica                *resource         // of a file system, LUN or volume group: the DRBD resource below it
	usage                  usage             // of a DRBD resource or volume group
	replicas               map[*node]bool    // of a DRBD resource; nil: unknown
	addedParams            map[string]string // of a fence device whose agent is replaced
	routes                 []string          // of an address
	instead                fate              // of kindRedundant
	name                   string            // of its block
	mountPath              string            // of an export next to one with fsid=0: how the report states its path
	onlyExported           bool              // of a bind mount: no program but the NFS server uses it
	checked                bool              // of a ping resource: it has become a check
}

// kind is what a primitive becomes.
type kind int

const (
	kindProcess kind = iota
	kindAddress
	kindRoute // it is added and removed with an address
	kindFilesystem
	kindVolumeGroup
	kindDRBD
	kindFence
	kindPing
	kindGuest // a virtual machine
	kindTarget
	kindLUN
	kindNFSServer
	kindExport
	kindDatabase  // PostgreSQL with streaming replication
	kindRedundant // it has no counterpart, and its service works without one
)

// agentKinds has the OCF agents that do not simply become a process.
var agentKinds = map[string]kind{
	"heartbeat:IPaddr2": kindAddress, "heartbeat:IPaddr": kindAddress, "heartbeat:IPv6addr": kindAddress,
	"heartbeat:Filesystem": kindFilesystem, "heartbeat:LVM": kindVolumeGroup, "heartbeat:LVM-activate": kindVolumeGroup,
	"linbit:drbd": kindDRBD, "heartbeat:drbd": kindDRBD,
	"pacemaker:ping": kindPing, "pacemaker:pingd": kindPing, "heartbeat:pingd": kindPing,
	"heartbeat:VirtualDomain": kindGuest, "heartbeat:Xen": kindGuest,
	"heartbeat:iSCSITarget": kindTarget, "heartbeat:iSCSILogicalUnit": kindLUN,
	"heartbeat:nfsserver": kindNFSServer, "heartbeat:exportfs": kindExport,
}

// legacyArguments names the numbered parameters of the scripts in the class heartbeat.
var legacyArguments = map[string][]string{
	"drbddisk": {"drbd_resource"}, "Filesystem": {"device", "directory", "fstype", "options"}, "LVM": {"volgrpname"}, "IPaddr": {"ip"}, "IPaddr2": {"ip"},
}

func (r *resource) isClone() bool { return r.Name == "clone" || r.Name == "master" }

// clone returns the clone that r is or belongs to, or nil.
func (r *resource) clone() *resource {
	for ; r != nil && !r.isClone(); r = r.parent {
	}
	return r
}

// outermost returns the highest of r and its parents that contains no other primitive.
func (r *resource) outermost() *resource {
	for r.parent != nil && len(r.parent.leaves) == 1 {
		r = r.parent
	}
	return r
}

func (r *resource) promotable() bool {
	k := r.clone()
	return k != nil && (k.Name == "master" || isTrue(k.own.value("promotable")))
}

// replicates reports whether a primitive has a replica on each node, and a promoted role on one.
func (r *resource) replicates() bool { return r.kind == kindDRBD || r.kind == kindDatabase }

// everywhere reports whether a primitive is active on several nodes.
func (r *resource) everywhere() bool {
	return r.clone() != nil && !r.clone().confined && !r.replicates()
}

// placed reports whether a primitive belongs in a service.
func (r *resource) placed() bool {
	return r.kind != kindFence && r.kind != kindPing && (r.kind != kindRedundant || !r.everywhere())
}

// isUnit reports whether a primitive is one of the given init scripts or systemd units.
func (r *resource) isUnit(names string) bool {
	return oneOf(r.class, "lsb systemd service upstart") && oneOf(strings.TrimSuffix(r.agent, ".service"), names)
}

// omit marks a primitive as redundant.
func (r *resource) omit(f fate) { r.kind, r.instead = kindRedundant, f }

func (r *resource) refuse(why string) { r.why = cmp.Or(r.why, why) }

const metaAsParameters = "target-role is-managed clone-max clone-node-max master-max master-node-max globally-unique"

func (c *converter) readResources(in *element, parent *resource) {
	for _, e := range in.All("primitive", "group", "clone", "master", "bundle") {
		r := &resource{element: e, id: e.Get("id"), parent: parent, own: options{}, params: options{}, usage: usage{named: map[string]bool{}}}
		if r.id == "" || c.resources[r.id] != nil {
			c.tellAll(e, convert.Missing, "the resource has no ID, or the ID of another resource")
			continue
		}
		c.resources[r.id] = r
		if e.Name != "bundle" {
			r.own, r.params = c.options("meta_attributes", e), c.options("instance_attributes", e)
		}
		if id := e.Get("template"); id != "" {
			if t := c.ids[id]; t == nil || t.Name != "template" {
				r.refuse("its template " + id + " does not exist")
			} else {
				r.template = t
				r.own, r.params = r.own.inherit(c.options("meta_attributes", t)), r.params.inherit(c.options("instance_attributes", t))
				c.tell(t, convert.Carried, "its settings apply to each resource that uses it")
			}
		}
		for _, name := range strings.Fields(metaAsParameters) { // Pacemaker 1 also reads them among the parameters
			if pair := r.params[name]; pair != nil {
				r.own[name] = cmp.Or(r.own[name], pair)
				delete(r.params, name)
			}
		}
		inherited := c.defaults
		if parent != nil {
			inherited, r.params = parent.meta, r.params.inherit(parent.params)
		}
		if !c.spend(len(inherited) + len(r.params)) {
			return
		}
		r.meta = r.own.inherit(inherited)
		if e.Name != "primitive" && e.Name != "bundle" {
			c.readResources(e, r)
			continue
		}
		c.classify(r)
		c.primitives = append(c.primitives, r)
		for p := r; p != nil; p = p.parent {
			p.leaves = append(p.leaves, r)
		}
	}
}

// refuseReferences refuses the resources that a group names in an element that Pacemaker does not have. They would run without the group.
func (c *converter) refuseReferences() {
	for _, id := range keys(c.resources) {
		for _, e := range c.resources[id].Children {
			if g, r := c.resources[id], c.resources[e.Get("id")]; r != nil && g.Name == "group" && strings.HasSuffix(e.Name, "_ref") {
				r.refuse("the group " + id + " names it in " + e.Name + ", which is not valid in a CIB. Move the primitive into the group")
				if len(g.leaves) > 0 {
					g.leaves[0].refuse("its group has a " + e.Name + ", which is not valid in a CIB. Move that primitive into the group")
				}
			}
		}
	}
}

func (c *converter) classify(r *resource) {
	get := func(name string) string { return cmp.Or(r.template.Get(name), r.Get(name)) }
	r.class, r.provider, r.agent, r.leader = strings.ToLower(get("class")), get("provider"), get("type"), r
	switch name := r.provider + ":" + r.agent; {
	case r.Name == "bundle":
		r.refuse(otherElements["bundle"].how)
	case r.class == "stonith":
		r.kind = kindFence
	case r.class == "heartbeat" && legacyArguments[r.agent] != nil:
		r.kind = agentKinds["heartbeat:"+strings.TrimSuffix(r.agent, "disk")] // drbddisk is DRBD
		for i, name := range legacyArguments[r.agent] {
			if position := strconv.Itoa(i + 1); r.params[position] != nil {
				r.params[name] = r.params[position]
				delete(r.params, position)
			}
		}
	case r.isUnit("nfs nfs-server nfs-kernel-server nfsserver"):
		r.kind = kindNFSServer
	case r.class != "ocf":
	case oneOf(name, "heartbeat:pgsql heartbeat:pgsqlms") && r.promotable():
		r.kind = kindDatabase
	default:
		r.kind = agentKinds[name]
	}
	if r.own["remote-node"] != nil {
		r.refuse("hanode has no equivalent of nodes that run inside a resource (remote-node)")
	}
	if r.promotable() && !r.replicates() {
		r.refuse("hanode does not call the promote action of an agent. Keep the data on a volume, or write a process with standby = \"hot\" and promote")
	}
	for _, owner := range []*element{r.element, r.template} {
		if slices.ContainsFunc(owner.All("instance_attributes"), func(set *element) bool { return c.covered[set] }) {
			r.refuse("some of its parameters depend on a rule, or refer to an element that does not exist")
		}
	}
}

// together puts two primitives into one service.
func together(a, b *resource) { b.root().leader = a.root() }

func (r *resource) root() *resource {
	for r.leader != r {
		r.leader = r.leader.leader
		r = r.leader
	}
	return r
}

// members returns the primitives of r that belong in a service.
func (r *resource) members() []*resource {
	return slices.DeleteFunc(slices.Clone(r.leaves), func(p *resource) bool { return !p.placed() })
}

// confineClones finds the clones of which Pacemaker runs one instance: because of clone-max, or because they must run with a single resource.
func (c *converter) confineClones() {
	confine := func(k *resource) bool {
		limit, limited := score(k.meta.value("clone-max"))
		perNode, _ := score(k.meta.value("clone-node-max"))
		if !k.isClone() || k.confined || k.promotable() || limited && limit < 1 || perNode > 1 || isTrue(k.meta.value("globally-unique")) ||
			slices.ContainsFunc(k.leaves, func(r *resource) bool { return !r.placed() || r.replicates() }) {
			return false
		}
		k.confined = true
		c.tell(k.element, convert.Otherwise, "Pacemaker can run only one instance of this clone, so it becomes an ordinary part of a service")
		return true
	}
	for _, r := range c.primitives {
		if k := r.clone(); k != nil && k.own.value("clone-max") == "1" && r == k.leaves[0] {
			confine(k)
		}
	}
	for again := true; again && c.spend(len(c.relations)); {
		again = false
		for _, rel := range c.relations {
			several := func(r *resource) bool {
				primaries, _ := score(r.meta.value("promoted-max", "master-max"))
				return r.everywhere() || r.clone() != nil && r.replicates() && (!rel.promoted || primaries > 1)
			}
			if rel.binds() && len(rel.first.members()) > 0 && !slices.ContainsFunc(rel.first.leaves, several) && confine(rel.then) {
				again = true
			}
		}
	}
}

// formServices combines the primitives that must run on one node, and orders them.
func (c *converter) formServices() {
	var groups []*resource
	for _, id := range keys(c.resources) {
		if g := c.resources[id]; g.Name == "group" {
			groups = append(groups, g)
		}
	}
	for _, g := range groups {
		members := g.members()
		for i := 1; i < len(members); i++ {
			if !isFalse(g.own.value("collocated")) {
				together(members[0], members[i])
			}
			if !isFalse(g.own.value("ordered")) {
				members[i].after = append(members[i].after, members[i-1])
			}
		}
	}
	for _, rel := range c.relations {
		a, b := rel.first.members(), rel.then.members()
		switch {
		case len(a) == 0 || len(b) == 0:
		case rel.merges():
			together(a[0], b[0])
		case rel.order && rel.unsupported == "" && !rel.stopsOnly:
			b[0].after = append(b[0].after, a[len(a)-1])
		}
	}
	c.matchDevices()
	c.matchExports()
	byRoot, used := map[*resource]*service{}, map[string]bool{}
	for _, r := range c.primitives {
		if !r.placed() {
			continue
		}
		if byRoot[r.root()] == nil {
			byRoot[r.root()] = &service{scores: map[*node]int{}, labels: map[string]bool{}}
			c.services = append(c.services, byRoot[r.root()])
		}
		r.service = byRoot[r.root()]
		r.service.members = append(r.service.members, r)
	}
	for _, s := range c.services {
		s.sortMembers()
		s.origin = s.namesake()
		s.name = convert.Name(s.origin.id, "service", func(name string) bool { return used[name] })
		used[s.name] = true
	}
}

// sortMembers puts each member after those that must start before it, and otherwise keeps the order of the file.
func (s *service) sortMembers() {
	var sorted []*resource
	const visiting, done = 1, 2
	state := map[*resource]int{}
	var visit func(r *resource)
	visit = func(r *resource) {
		if state[r] != 0 || r.service != s {
			return
		}
		state[r] = visiting
		for _, earlier := range r.after {
			if state[earlier] == visiting {
				s.block(r.element, "its groups and order constraints form a cycle, in which "+r.id+" starts both before and after "+earlier.id)
			}
			visit(earlier)
		}
		state[r], sorted = done, append(sorted, r)
	}
	for _, r := range s.members {
		visit(r)
	}
	s.members = sorted
}

// namesake returns the resource that names the service: its first group, or else its first program.
func (s *service) namesake() *resource {
	for _, r := range s.members {
		if r.parent != nil && r.parent.Name == "group" && r.kind != kindDRBD {
			return r.parent
		}
	}
	for _, r := range s.members {
		if !slices.Contains([]kind{kindDRBD, kindVolumeGroup, kindFilesystem, kindAddress, kindRedundant}, r.kind) && !oneOf(r.agent, "portblock Route") {
			return r
		}
	}
	return s.members[len(s.members)-1]
}

// follows reports whether r is p, or must start after it.
func (r *resource) follows(p *resource) bool {
	inOrder := r.parent != nil && r.parent == p.parent && r.parent.leaves[0] == p && r.service == p.service && !isFalse(r.parent.own.value("ordered"))
	return r == p || inOrder || slices.Contains(r.earlier(), p)
}

// earlier returns the members of r's service that must start before r.
func (r *resource) earlier() (out []*resource) {
	seen := map[*resource]bool{r: true}
	for queue := slices.Clone(r.after); len(queue) > 0; queue = queue[1:] {
		if p := queue[0]; !seen[p] && p.service == r.service {
			seen[p], out, queue = true, append(out, p), append(queue, p.after...)
		}
	}
	return out
}
