package spec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// Limits of fence devices and disks.
const (
	maxFenceDevices = 128
	maxDisks        = 32
)

func fenceDeviceBlock() *Block {
	type F = cluster.FenceDeviceSpec
	return listed(&Block{
		Name: "fence_device", Label: NameLabel, Level: 5, Class: Live, Doc: "A fence agent that can power off nodes, like a STONITH resource in Pacemaker. Services use it if they set `fence`.",
		Keys: []Key{
			{Name: "agent", Type: String, Required: true, Class: Live, Example: `"fence_ipmilan"`, Doc: "Name of a fence agent in /usr/sbin, or the absolute path of one.", syntax: fenceAgentSyntax,
				Level: 5, Scope: PerBlock, field: at(func(f *F) any { return &f.Agent })},
			{Name: "nodes", Type: List, Required: true, Class: Live, Example: `["a"]`, Doc: "Nodes that the device can power off.", syntax: nameSyntax,
				Level: 5, Scope: PerBlock, field: at(func(f *F) any { return &f.Nodes })},
			{Name: "plugs", Type: List, Class: Live, Example: `["1"]`, Doc: "The outlet or virtual machine of each node, in the order of `nodes`. It is passed to the agent as `plug`.", syntax: lineSyntax,
				Level: 5, Scope: PerBlock, field: at(func(f *F) any { return &f.Plugs })},
			{Name: "params", Type: Map, Class: Live, Example: `{ ip = "10.0.9.1" }`, Doc: "Parameters of the agent, other than passwords.", syntax: lineSyntax,
				Level: 5, Scope: PerBlock, field: at(func(f *F) any { return &f.Params })},
			{Name: "secrets_file", Type: String, Class: Live, Example: `"/etc/hanode/ipmi.secrets"`, syntax: pathSyntax,
				Doc:   "File with further parameters, such as passwords, as name=value lines. It must exist on the other nodes, and only root may have access to it.",
				Level: 5, Scope: PerBlock, field: at(func(f *F) any { return &f.SecretsFile })},
			{Name: "level", Type: Int, Default: 1, Min: 1, Max: 9, Class: Live,
				Doc:   "A node is fenced when all of its devices of one level report that it is off. Levels are tried in ascending order.",
				Level: 5, Scope: PerBlock, field: at(func(f *F) any { return &f.Level })},
			{Name: "action", Type: Word, Default: "off", Values: []string{"off", "reboot"}, Class: Live, Doc: "With off, a fenced node stays off. With reboot, it is powered on again after it was confirmed to be off, if the agent's metadata shows that it switches power.",
				Level: 5, Scope: PerBlock, field: at(func(f *F) any { return &f.Action })},
			{Name: "timeout", Type: Duration, Default: time.Minute, Min: 1000 * ms, Max: 600_000 * ms, Class: Live, Doc: "Time limit for each run of the agent.",
				Level: 5, Scope: PerBlock, field: at(func(f *F) any { return &f.Timeout })},
			{Name: "test_every", Type: Duration, Default: 10 * time.Minute, Min: 5000 * ms, Max: 7 * day, Class: Live, Doc: "Interval at which the other nodes test the device with a status query.",
				Level: 5, Scope: PerBlock, field: at(func(f *F) any { return &f.TestEvery })},
		},
	}, func(s *cluster.Spec) *[]F { return &s.FenceDevices }, func(f *F) *string { return &f.Name })
}

func diskBlock() *Block {
	type D = cluster.DiskSpec
	return listed(&Block{
		Name: "disk", Label: NameLabel, Level: 5, Class: NeedsStop, Doc: "A file system on a shared disk, which is mounted only on the active node. It needs fence = \"required\".",
		Keys: []Key{
			{Name: "device", Type: String, Required: true, Class: NeedsStop, Example: `"/dev/disk/by-id/wwn-0x6001405a1b2c3d4e"`, syntax: deviceSyntax,
				Doc:   "Block device, by a path that is the same on all nodes and after every reboot.",
				Level: 5, Scope: PerBlock, field: at(func(d *D) any { return &d.Device })},
			{Name: "path", Type: String, Required: true, Class: NeedsStop, Example: `"/srv/shared"`, Doc: "Mount point, the same on all nodes.", syntax: mountSyntax,
				Level: 5, Scope: PerBlock, field: at(func(d *D) any { return &d.Path })},
			{Name: "type", Type: Word, Default: "ext4", Values: []string{"ext4", "xfs", "btrfs", "ext3"}, Class: NeedsStop, Doc: "Type of the file system.",
				Level: 5, Scope: PerBlock, field: at(func(d *D) any { return &d.Type })},
			{Name: "options", Type: List, Class: NeedsStop, Example: `["noatime"]`, Doc: "Mount options.", syntax: mountOptionSyntax,
				Level: 5, Scope: PerBlock, field: at(func(d *D) any { return &d.Options })},
			{Name: "timeout", Type: Duration, Default: time.Minute, Min: 1000 * ms, Max: hour, Class: Live, Doc: "Time limit for mounting and for unmounting. A node that cannot unmount the disk in time is fenced.",
				Level: 5, Scope: PerBlock, field: at(func(d *D) any { return &d.Timeout })},
		},
	}, func(s *cluster.ServiceSpec) *[]D { return &s.Disks }, func(d *D) *string { return &d.Name })
}

func watchdogKeys() []Key {
	return []Key{
		{Name: "watchdog", Type: String, Class: Live, Example: `"/dev/watchdog"`, Doc: "Hardware watchdog that resets the node if its kernel or its daemon hangs. No failover depends on it.", syntax: deviceSyntax,
			Level: 5, Scope: PerBlock, field: at(func(n *namedMember) any { return &n.Watchdog })},
		{Name: "watchdog_timeout", Type: Duration, Min: 5000 * ms, Max: 600_000 * ms, Class: Live, Example: `"30s"`, Only: &Cond{"watchdog", nil}, Doc: "Time after which the watchdog resets the node. Defaults to 1m.",
			Level: 5, Scope: PerBlock, field: at(func(n *namedMember) any { return &n.WatchdogTimeout })},
	}
}

var (
	fenceAgentRE  = lazyregexp.New(`^fence_[a-z0-9_-]{1,60}$`)
	mountOptionRE = lazyregexp.New(`^[a-zA-Z][a-zA-Z0-9_.:=/+-]{0,200}$`)
)

func fenceAgentSyntax(s string) (string, *wrong) {
	if strings.HasPrefix(s, "/") {
		return pathSyntax(s)
	}
	if !fenceAgentRE.MatchString(s) {
		return "", &wrong{fmt.Sprintf("%q is not the name of a fence agent", short(s)), `write a name such as "fence_ipmilan", or an absolute path`}
	}
	return s, nil
}

// lineSyntax accepts a value that cannot add a line to an agent's input.
func lineSyntax(s string) (string, *wrong) {
	if strings.IndexFunc(s, unicode.IsControl) >= 0 {
		return "", &wrong{"the value contains a line break or another control character", "write it on one line"}
	}
	return s, nil
}

func deviceSyntax(s string) (string, *wrong) {
	c, w := pathSyntax(s)
	if w == nil && !strings.HasPrefix(c, "/dev/") {
		return "", &wrong{fmt.Sprintf("%q is not a device", short(s)), "write a path below /dev"}
	}
	return c, w
}

func mountOptionSyntax(s string) (string, *wrong) {
	if !mountOptionRE.MatchString(s) {
		return "", &wrong{fmt.Sprintf("%q is not a single mount option", short(s)), `write each option separately, as in ["noatime", "data=ordered"]`}
	}
	name, _, _ := strings.Cut(s, "=")
	if contains([]string{"bind", "rbind", "move", "remount", "loop", "offset", "nofail"}, name) || strings.HasPrefix(strings.ToLower(name), "x-") {
		return "", &wrong{fmt.Sprintf("the option %s cannot be used for a shared disk", name), "remove it"}
	}
	return s, nil
}

// fencing checks fence devices, and the services and disks that depend on them.
func (d *decoder) fencing(s *cluster.Spec) {
	for i := range s.FenceDevices {
		f := &s.FenceDevices[i]
		if i == maxFenceDevices {
			d.add(d.position("/fence_device/"+f.Name), "fence_device "+quote(f.Name), "too many fence devices", fmt.Sprintf("a cluster can have at most %d", maxFenceDevices))
			return
		}
		d.fenceDevice(f)
		d.sameOutlet(f, s.FenceDevices[:i])
	}
	for i := range s.Services {
		d.fenced(s, &s.Services[i])
		d.disks(s, i)
		d.lastingAgents(&s.Services[i])
	}
}

func (d *decoder) fenceDevice(f *cluster.FenceDeviceSpec) {
	base := "/fence_device/" + f.Name
	say := func(path, what, remedy string) {
		d.add(d.position(base+path, base), "fence_device "+quote(f.Name), what, remedy)
	}
	for i, n := range f.Nodes {
		if m := d.member(n); d.knowsMembers && (m == nil || m.Role != cluster.RoleNode) {
			say("/nodes/"+strconv.Itoa(i), n+" is not a node of this cluster", "nodes of this cluster: "+strings.Join(d.memberNames(cluster.RoleNode), ", "))
		}
	}
	complete := !slices.ContainsFunc(d.found, func(x Diagnostic) bool { return x.Where == "fence_device "+quote(f.Name) }) // a rejected item is missing from its list
	if complete && len(f.Plugs) != len(f.Nodes) && len(f.Nodes) > 0 && (len(f.Plugs) > 0 || len(f.Nodes) > 1) {
		say("/plugs", fmt.Sprintf("the numbers of nodes (%d) and plugs (%d) differ", len(f.Nodes), len(f.Plugs)), "list the outlet or virtual machine of each node in plugs, in the order of nodes")
	}
	if name := f.Agent[strings.LastIndexByte(f.Agent, '/')+1:]; contains([]string{"fence_scsi", "fence_mpath", "fence_kdump", "fence_sbd", "fence_watchdog", "fence_heuristics_ping"}, name) {
		say("/agent", name+" does not control the power of a node", "use an agent for a management controller, a power switch or a hypervisor")
	}
	for _, k := range sortedKeys(f.Params) {
		switch _, bad := lineSyntax(f.Params[k]); {
		case bad != nil:
			say("/params", k+": "+bad.what, bad.remedy)
		case cluster.IsFenceSecret(k):
			say("/params", k+" is a secret, and every user who can read the spec would see it", "move it to the file that secrets_file names, as a line "+k+"=...")
		case k == "action" || k == "option":
			say("/params", "hanode sets the parameter "+k, `remove it; to power the node on again, write action = "reboot" in the block`)
		case (k == "plug" || k == "port") && len(f.Plugs) > 0:
			say("/params", k+" conflicts with plugs", "remove it from params")
		case k == "missing_as_off":
			say("/params", "with missing_as_off, a wrong plug would count as a node that is off", "remove it")
		}
	}
}

// sameOutlet refuses a block that was copied for another node without a change of its address or plug. It would power off the wrong machine
// and report success, and no status query can detect that while both machines are running.
func (d *decoder) sameOutlet(f *cluster.FenceDeviceSpec, earlier []cluster.FenceDeviceSpec) {
	if f.Params["ip"] == "" && f.Params["ipaddr"] == "" {
		return // the agent may use nodename, or an address from its secrets file
	}
	outlets := map[string]string{}
	for _, n := range f.Nodes {
		outlets[f.Digest(n)] = n
	}
	for i := range earlier {
		for _, other := range earlier[i].Nodes {
			if n, same := outlets[earlier[i].Digest(other)]; same && n != other {
				base := "/fence_device/" + f.Name
				d.add(d.position(base+"/params", base), "fence_device "+quote(f.Name),
					fmt.Sprintf("the settings for %s are the same as those of %s for %s, so both would power off the same machine", n, earlier[i].Name, other), "correct the address or the plug")
				return
			}
		}
	}
}

func (d *decoder) fenced(s *cluster.Spec, sv *cluster.ServiceSpec) {
	switch {
	case !sv.PowerFenced():
	case sv.Run == "everywhere":
		d.refer(sv, "/fence", "a service that runs everywhere never fails over, so it cannot use fence", "remove the key")
	case !sv.RequiresFence():
	case len(sv.Remotes) > 0:
		d.refer(sv, "/fence", `fence = "required" cannot be used with a remote site, because a site failover does not run fence agents`, `write fence = "try", or remove the remote block`)
	case len(sv.Nodes) > 1:
		for _, n := range sv.Nodes {
			if len(s.FenceLevels(n)) == 0 {
				d.refer(sv, "/fence", "no fence device can power off "+n, fmt.Sprintf("add a fence_device block with nodes = [%q]", n))
			}
		}
	}
}

func (d *decoder) disks(s *cluster.Spec, at int) {
	sv := &s.Services[at]
	if len(sv.Disks) == 0 {
		return
	}
	switch first := "/disk/" + sv.Disks[0].Name; {
	case len(sv.Disks) > maxDisks:
		d.refer(sv, first, fmt.Sprintf("too many disks: %d", len(sv.Disks)), fmt.Sprintf("a service can have at most %d", maxDisks))
		return
	case !sv.RequiresFence():
		d.refer(sv, first, "a shared disk stays mounted when a lease expires, so it needs power fencing", `write fence = "required" in the service, and add a fence_device for each node`)
	case sv.Hot():
		d.refer(sv, first, "a hot standby process cannot use a shared disk, which is mounted only on the active node", `write standby = "cold"`)
	}
	for i, k := range sv.Disks {
		if other := diskConflict(s, at, i); other != "" {
			d.refer(sv, "/disk/"+k.Name, other, "give each disk its own device, and a directory that neither contains nor is inside another")
		}
	}
}

// diskConflict compares a disk with all volumes, and with the disks that precede it in the spec.
func diskConflict(s *cluster.Spec, service, disk int) string {
	sv := &s.Services[service]
	k := &sv.Disks[disk]
	for i := range s.Services {
		o := &s.Services[i]
		overlaps := func(dir string) bool {
			return dir != "" && k.Path != "" && meet(sv.Nodes, o.Nodes) && (within(dir, k.Path) || within(k.Path, dir))
		}
		for j, e := range o.Disks {
			switch {
			case i > service || i == service && j >= disk:
			case e.Device == k.Device && k.Device != "":
				return fmt.Sprintf("%s is already the device of disk %s/%s", k.Device, o.Name, e.Name)
			case overlaps(e.Path):
				return fmt.Sprintf("%s overlaps with disk %s/%s", k.Path, o.Name, e.Name)
			}
		}
		for _, v := range o.Volumes {
			if overlaps(v.Path) || overlaps(v.Backing) {
				return fmt.Sprintf("%s overlaps with volume %s/%s", k.Path, o.Name, v.Name)
			}
		}
	}
	return ""
}

// lastingAgents requires fencing for OCF agents whose effect outlives their processes, as for a shared disk.
func (d *decoder) lastingAgents(sv *cluster.ServiceSpec) {
	if sv.RequiresFence() || sv.Run == "everywhere" {
		return
	}
	for _, p := range sv.PersistentProcesses() {
		what, remedy := fmt.Sprintf("%s leaves %s behind when a lease expires, so it needs power fencing", p.OCF, p.AgentClass().Leaves), `write fence = "required" in the service, and add a fence_device for each node`
		if !p.AgentClass().Known {
			what = p.OCF + " may have effects that outlive its processes, so it needs power fencing"
			remedy += `; if killing its processes stops it completely, write effect = "processes" instead`
		}
		d.refer(sv, "/process/"+p.Name+"/ocf", what, remedy)
	}
}

// disks checks that this node could mount the shared disks of a service.
func (c *inspection) disks(sv *cluster.ServiceSpec) {
	for i := range sv.Disks {
		k := &sv.Disks[i]
		where := "disk " + quote(k.Name)
		if dir := c.env.StateDir; dir != "" && (within(k.Path, dir) || within(dir, k.Path)) {
			c.say(where, fmt.Sprintf("%s overlaps with hanode's directory %s", k.Path, dir), "choose another directory")
		} else if c.env.Disk != nil {
			if err := c.env.Disk(sv.Name, k); err != nil {
				remedy := "connect the disk to that node, unmount it there and remove it from /etc/fstab"
				if e, ok := err.(interface{ Remedy() string }); ok {
					remedy = e.Remedy()
				}
				c.say(where, err.Error(), remedy)
			}
		}
	}
}

// withDisks returns the volumes of a service and, as further volumes, its disks. What is in either is known only where it is mounted.
func withDisks(sv *cluster.ServiceSpec) []cluster.VolumeSpec {
	out := slices.Clone(sv.Volumes)
	for _, k := range sv.Disks {
		out = append(out, cluster.VolumeSpec{Name: k.Name, Path: k.Path})
	}
	return out
}
