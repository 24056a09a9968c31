package pacemaker

import (
	"cmp"
	"slices"
	"strings"
)

// diagnose finds problems in the setup as Pacemaker and DRBD run it today.
func (c *converter) diagnose() {
	c.diagnoseFencing()
	if e := c.properties["maintenance-mode"]; isTrue(e.Get("value")) {
		c.find(c.at(e), broken, "the cluster is in maintenance mode, so nothing is monitored or fails over", "pcs property set maintenance-mode=false")
	}
	for _, n := range c.nodes {
		if e := n.attributes["standby"]; isTrue(e.Get("value")) {
			c.find(c.at(e), risky, n.uname+" is in standby, so it cannot take over", "pcs node unstandby "+shellWord(n.uname))
		}
	}
	for _, e := range c.config.Child("constraints").All("rsc_location") {
		switch id := e.Get("id"); {
		case strings.HasPrefix(id, "cli-"):
			c.find(c.at(e), risky, id+" is left over from a manual move or ban, and still decides where the resource runs", "pcs resource clear "+shellWord(e.Get("rsc")))
		case strings.HasPrefix(id, "drbd-fence-by-handler"):
			c.find(c.at(e), broken, "DRBD has marked a replica as outdated with "+id+", so the service cannot fail over", "reconnect the replica, and check it with drbdadm status")
		}
	}
	for _, s := range c.services {
		if len(s.nodes) < min(2, len(c.nodes)) && !s.unknownHost && !s.members[0].everywhere() && s.members[0].Name != "bundle" {
			c.find(c.at(s.origin.element), risky, s.origin.id+" may run on fewer than two cluster nodes, so it cannot fail over", "review its location constraints and DRBD hosts")
		}
		for _, r := range s.members {
			if r.Name == "primitive" && !slices.ContainsFunc(c.operations(r), operation.monitors) {
				c.find(c.at(r.element), risky, r.id+" has no recurring monitor, so Pacemaker does not notice when it fails", "pcs resource op add "+shellWord(r.id)+" monitor interval=30s")
			}
			if isFalse(r.meta.value("is-managed")) {
				c.find(c.at(r.meta["is-managed"]), risky, "resources with is-managed=false are not restarted and do not fail over", "pcs resource manage RESOURCE")
			}
			switch {
			case r.kind == kindDRBD:
				c.diagnoseDRBD(r)
			case r.kind == kindFilesystem && r.replica != nil && r.replica.class == "ocf":
				c.diagnoseMount(r)
			}
		}
	}
}

func (c *converter) diagnoseFencing() {
	if !c.fencingEnabled() {
		what := "fencing is disabled, so a node that is only unreachable keeps running its resources while another starts them (split brain)"
		if e := c.properties["no-quorum-policy"]; e.Get("value") == "ignore" {
			c.find(c.at(e), broken, "quorum is ignored and fencing is disabled, so one network partition starts every resource on both sides (split brain)", "add a quorum device and fencing, or migrate to hanode")
		}
		c.find(c.at(c.fencingSwitch()), broken, what, "configure and enable fencing, or migrate to hanode")
		return
	}
	devices := slices.DeleteFunc(slices.Clone(c.primitives), func(r *resource) bool { return r.kind != kindFence })
	if len(devices) == 0 {
		if !isTrue(c.properties.value("have-watchdog")) {
			c.find(c.at(c.config), broken, "fencing is enabled, but there is no fence device, so Pacemaker cannot recover from the loss of a node", "add a fence device for each node")
		}
		return
	}
	lists := func(r *resource) string {
		return r.params.value("pcmk_host_list") + " " + r.params.value("pcmk_host_map")
	}
	for _, n := range c.nodes {
		if !slices.ContainsFunc(devices, func(r *resource) bool {
			hosts := strings.FieldsFunc(lists(r), func(r rune) bool { return strings.ContainsRune(" ,;:=\t\n", r) })
			return len(hosts) == 0 || slices.ContainsFunc(hosts, func(host string) bool { return strings.EqualFold(host, n.uname) })
		}) {
			c.find(c.at(devices[0].element), broken, "no fence device lists "+n.uname+", so its resources cannot fail over", "add it to pcmk_host_list or pcmk_host_map")
		}
	}
	delayed := slices.ContainsFunc(devices, func(r *resource) bool { return r.params.get("delay", "pcmk_delay_base", "pcmk_delay_max") != nil })
	if len(c.nodes) == 2 && !delayed && c.properties["priority-fencing-delay"] == nil {
		c.find(c.at(devices[0].element), risky, "no fence device has a delay, so without a quorum device the two nodes can power each other off in a network partition", "set pcmk_delay_max or priority-fencing-delay")
	}
}

func (c *converter) diagnoseDRBD(r *resource) {
	if r.class == "heartbeat" {
		return
	} else if !r.promotable() {
		c.find(c.at(r.element), broken, r.id+" is not in a promotable clone, so Pacemaker never makes it Primary", "pcs resource promotable "+shellWord(r.id)+" notify=true")
	} else if !isTrue(r.meta.value("notify")) {
		c.find(c.at(r.clone().element), risky, r.clone().id+" does not set notify=true, which the DRBD agent requires", "pcs resource meta "+shellWord(r.clone().id)+" notify=true")
	}
	section := c.drbdSection(r)
	if section == nil {
		if len(c.drbd.resources) > 0 {
			c.find(c.at(r.element), broken, "the DRBD files have no resource "+r.params.value("drbd_resource"), "correct drbd_resource, or add its file to the command line")
		}
		return
	}
	if cmp.Or(c.drbd.option(section, "fencing").Arg(1), "dont-care") == "dont-care" && cmp.Or(c.drbd.option(section, "quorum").Arg(1), "off") == "off" {
		c.find(placeOf(section), risky, section.Arg(1)+" has neither a fencing policy nor quorum, so a replica that missed writes can become Primary", "set fencing with the crm-fence-peer handler, or enable quorum")
	}
	if s := c.drbd.protocol(section); strings.EqualFold(s.Arg(1), "A") {
		c.find(placeOf(s), risky, "with protocol A, an automatic failover loses acknowledged writes", "use protocol C within one site")
	}
	for _, name := range []string{"after-sb-0pri", "after-sb-1pri"} {
		if s := c.drbd.option(section, name); strings.HasPrefix(s.Arg(1), "discard-") && s.Arg(1) != "discard-zero-changes" {
			c.find(placeOf(s), risky, "after a split brain, "+s.String()+" discards the writes of one node automatically", "use disconnect, and choose the surviving node yourself")
		}
	}
}

// diagnoseMount checks that a file system is tied to the promoted role of its DRBD resource.
func (c *converter) diagnoseMount(fs *resource) {
	var colocated, ordered bool
	for _, rel := range c.relations {
		if !c.spend(1) {
			return
		}
		if rel.binds() && slices.Contains(rel.then.leaves, fs.replica) && slices.Contains(rel.first.leaves, fs) {
			colocated = true // DRBD follows the file system
		}
		if !rel.promoted || rel.score != infinity || !slices.Contains(rel.first.leaves, fs.replica) || len(rel.then.leaves) == 0 {
			continue
		}
		colocated = colocated || !rel.order && rel.then.leaves[0].service == fs.service
		ordered = ordered || rel.order && fs.follows(rel.then.leaves[0])
	}
	clone := shellWord(cmp.Or(fs.replica.clone(), fs.replica).id)
	if !colocated {
		c.find(c.at(fs.element), broken, fs.id+" is not colocated with the promoted role of "+clone+", so it can start on the Secondary and fail", "pcs constraint colocation add "+shellWord(fs.id)+" with Promoted "+clone)
	}
	if !ordered {
		c.find(c.at(fs.element), broken, fs.id+" is not ordered after the promotion of "+clone+", so it can be mounted too early and fail", "pcs constraint order promote "+clone+" then start "+shellWord(fs.id))
	}
}
