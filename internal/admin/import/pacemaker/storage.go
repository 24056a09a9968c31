package pacemaker

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/admin/import/drbd"
	"github.com/hanode/hanode/internal/admin/import/keepalived"
)

// drbdConfig is what DRBD's files say.
type drbdConfig struct {
	common    *drbd.Statement
	resources map[string]*drbd.Statement
	devices   map[string]string // resource names by device path
	fates     map[*drbd.Statement]fate
}

func placeOf(s *drbd.Statement) keepalived.Place { return keepalived.Place{File: s.File, Line: s.Line} }

func (c *converter) readDRBD(all []*drbd.Statement) {
	d := drbdConfig{resources: map[string]*drbd.Statement{}, devices: map[string]string{}, fates: map[*drbd.Statement]fate{}}
	for _, s := range all {
		switch {
		case s.Name() == "common" && d.common == nil:
			d.common = s
		case s.Name() == "common", s.Name() == "resource" && d.resources[s.Arg(1)] != nil:
			d.fates[s] = missing("an earlier section has the same name. Give the files of only one node")
		case s.Name() == "resource":
			d.resources[s.Arg(1)], d.fates[s] = s, missing("no converted file system in the CIB uses this resource")
			for _, device := range slices.Concat(s.Find("device"), s.Find("volume", "device"), s.Find("on", "device"), s.Find("on", "volume", "device")) {
				if i := slices.Index(device.Words, "minor"); i > 0 {
					d.devices["/dev/drbd"+device.Arg(i+1)] = s.Arg(1)
				}
				d.devices[device.Arg(1)] = s.Arg(1)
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

func (c *converter) drbdSection(r *resource) *drbd.Statement {
	return c.drbd.resources[r.params.value("drbd_resource")]
}

// matchDevices finds the DRBD resource of each file system whose device names it, and keeps the two together.
func (c *converter) matchDevices() {
	byName := map[string]*resource{}
	for _, r := range c.primitives {
		if r.kind == kindDRBD {
			byName[r.params.value("drbd_resource")] = r
		}
	}
	delete(byName, "")
	for _, fs := range c.primitives {
		if fs.kind != kindFilesystem || fs.everywhere() {
			continue
		}
		device := fs.params.value("device")
		name := c.drbd.devices[device]
		if rest, ok := strings.CutPrefix(device, "/dev/drbd/by-res/"); ok {
			name, _, _ = strings.Cut(rest, "/")
		}
		if fs.replica = byName[name]; fs.replica != nil {
			together(fs.replica, fs)
		}
	}
}

// storage decides which file systems of a service become volumes.
func (c *converter) storage(s *service) {
	replicas := slices.DeleteFunc(slices.Clone(s.members), func(r *resource) bool { return r.kind != kindDRBD })
	for _, fs := range s.members {
		if fs.kind != kindFilesystem {
			continue
		}
		device, fstype := fs.params.value("device"), fs.params.value("fstype")
		if oneOf(fstype, "ocfs2 gfs2 gfs") {
			fs.refuse("hanode has one active node, and cannot run a cluster file system such as OCFS2 or GFS2")
			continue
		}
		earlier := fs.earlier()
		groups := slices.DeleteFunc(slices.Clone(earlier), func(r *resource) bool { return r.kind != kindVolumeGroup || !r.contains(device) })
		switch below := slices.DeleteFunc(earlier, func(r *resource) bool { return r.kind != kindDRBD }); {
		case fs.replica != nil:
		case len(below) > 0 && (len(groups) > 0 || strings.HasPrefix(device, "/dev/drbd")):
			fs.replica = below[0]
		case len(replicas) == 1 && strings.HasPrefix(device, "/dev/drbd"):
			fs.replica = replicas[0]
		case strings.HasPrefix(device, "/dev/drbd"):
			fs.refuse("its device belongs to no colocated DRBD resource. Add DRBD's resource files to the command line")
		case len(replicas) > 0 && devicePath(device) != "":
			fs.refuse("the import cannot determine whether its device is on DRBD or on a shared disk. Write a volume or a disk block")
		}
		for _, vg := range groups {
			vg.replica = fs.replica
		}
	}
	for _, r := range replicas {
		section := c.drbdSection(r)
		switch n, _ := score(r.meta.value("promoted-max", "master-max")); {
		case n > 1:
			r.refuse("hanode has one active node, and cannot replace DRBD in dual-primary mode")
		case !slices.ContainsFunc(s.members, func(fs *resource) bool { return fs.kind == kindFilesystem && fs.replica == r }):
			r.refuse("hanode replicates directories, not block devices, and no Filesystem resource mounts this device")
		case len(section.Find("stacked-on-top-of")) > 0:
			r.refuse("it is a stacked DRBD resource. For a second site, write a remote block")
		}
		var hosts []string
		for _, on := range section.Find("on") {
			c.drbd.fates[on] = missing("the host is not a node in the CIB, so it gets no replica")
			for _, host := range on.Words[1:] {
				if n := c.host(host); n != nil {
					hosts, c.drbd.fates[on] = append(hosts, n.name), fate{convert.Carried, "the service runs only on nodes that have the DRBD resource"}
				}
			}
		}
		for _, n := range c.nodes {
			if len(section.Find("on")) > 0 && !slices.Contains(hosts, n.name) {
				s.withoutReplica = append(s.withoutReplica, n)
			}
		}
	}
}

// host finds a node by the name that DRBD uses, which may have a domain where Pacemaker's has none, or the reverse.
func (c *converter) host(name string) *node {
	short := func(s string) string { return strings.ToLower(strings.Split(s, ".")[0]) }
	if n := c.node(name); n != nil {
		return n
	}
	if i := slices.IndexFunc(c.nodes, func(n *node) bool { return short(n.uname) == short(name) }); i >= 0 {
		return c.nodes[i]
	}
	return nil
}

// contains reports whether a device is a logical volume of the volume group r.
func (r *resource) contains(device string) bool {
	name := r.params.value("volgrpname", "vgname")
	return name != "" && (strings.HasPrefix(device, "/dev/"+name+"/") || strings.HasPrefix(device, "/dev/mapper/"+strings.ReplaceAll(name, "-", "--")+"-"))
}

// devicePath returns the path of a block device, or "" for another source such as an NFS export or a directory.
func devicePath(device string) string {
	for prefix, dir := range map[string]string{"UUID=": "by-uuid", "-U": "by-uuid", "--uuid": "by-uuid", "LABEL=": "by-label", "-L": "by-label", "--label": "by-label"} {
		if id, ok := strings.CutPrefix(device, prefix); ok {
			return "/dev/disk/" + dir + "/" + strings.Trim(id, ` "'=`)
		}
	}
	if strings.HasPrefix(device, "/dev/") {
		return device
	}
	return ""
}

func mountOptions(fs *resource) []string {
	return strings.FieldsFunc(fs.params.value("options"), func(r rune) bool { return r == ',' || r == ' ' })
}

func (c *converter) volume(s *service, fs *resource) {
	if slices.ContainsFunc(mountOptions(fs), func(o string) bool { return o == "ro" || o == "noexec" }) {
		fs.refuse("it is mounted with ro or noexec, and a volume would allow more than that")
		return
	}
	dir := path.Clean(fs.params.value("directory"))
	fs.name = s.label("volume", path.Base(dir))
	volume := "volume " + convert.Quote(fs.name)
	section := c.drbdSection(fs.replica)
	protocol, mode := c.drbd.option(section, "protocol"), "sync"
	switch f := (fate{convert.Carried, `mode = "sync"`}); strings.ToUpper(protocol.Arg(1)) {
	case "A":
		mode, c.drbd.fates[protocol] = "async", fate{convert.Otherwise, `mode = "async", in which a failover needs hanode force. Use "sync" for automatic failover`}
	case "B":
		c.drbd.fates[protocol] = fate{convert.Otherwise, f.how + ", in which a failover loses no acknowledged write"}
	case "C":
		c.drbd.fates[protocol] = f
	default:
		c.drbd.fates[protocol] = missing("the protocol must be A, B or C")
	}
	if section == nil {
		c.tell(fs.replica.element, convert.Otherwise, `its resource file was not given, so the import assumes protocol C and a replica on every node`)
	} else {
		c.drbd.fates[section] = fate{convert.Carried, volume + " of service " + convert.Quote(s.name)}
	}
	s.write(fs, fmt.Sprintf("%s {\npath = %s\nmode = %q\n}", volume, convert.Quote(dir), mode))
	c.tell(fs.element, convert.Otherwise, volume+", which replicates files and is mounted with nosuid and nodev. Copy the data once, as the steps below show")
	c.tell(fs.params["directory"], convert.Carried, "path of "+volume)
	for _, name := range []string{"device", "fstype", "options", "run_fsck"} {
		c.tell(fs.params[name], convert.NotNeeded, "a volume stores plain files on the file system of its parent directory")
	}
	c.parameterFates(fs, filesystemParameters)
	c.skipOperations(fs, "hanode mounts and monitors volumes itself")
}

// disk converts a file system on a shared disk. It returns false if the Filesystem agent has to mount it.
func (c *converter) disk(s *service, fs *resource) bool {
	device, fstype, options := devicePath(fs.params.value("device")), fs.params.value("fstype"), mountOptions(fs)
	afterProcess := slices.ContainsFunc(fs.earlier(), func(r *resource) bool { return s.processes[r] })
	if device == "" || !oneOf(fstype, "ext3 ext4 xfs btrfs") || afterProcess || fs.everywhere() || fs.params["run_fsck"] != nil {
		return false
	}
	dir := path.Clean(fs.params.value("directory"))
	fs.name = s.label("disk", path.Base(dir))
	disk := "disk " + convert.Quote(fs.name)
	text := fmt.Sprintf("%s {\ndevice = %s\npath = %s\ntype = %q\n", disk, convert.Quote(device), convert.Quote(dir), fstype)
	if len(options) > 0 {
		text += "options = " + convert.QuoteList(options) + "\n"
	}
	s.write(fs, text+"}")
	s.needsFence = cmp.Or(s.needsFence, fs)
	c.tell(fs.element, convert.Carried, disk)
	for _, name := range []string{"device", "directory", "fstype", "options"} {
		c.tell(fs.params[name], convert.Carried, "a key of "+disk)
	}
	c.parameterFates(fs, filesystemParameters)
	for _, o := range c.operations(fs) {
		f := fate{convert.NotNeeded, "hanode mounts and unmounts disks itself, within the timeout of the disk block"}
		if o.monitors() {
			f = missing("hanode does not notice I/O errors on a shared disk. Add a check that uses the disk")
			if onFail, _ := o.setting("on-fail"); onFail != "" {
				f.how += ", and use on_failure instead of on-fail=" + onFail
			}
		}
		c.tellAll(o.element, f.kind, f.how)
	}
	return true
}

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

// migrationSteps describes how to hand each service over, and how to copy the data of its volumes.
func (c *converter) migrationSteps() {
	var wait []string
	for _, s := range c.services {
		if s.blocked != "" {
			continue
		}
		var applications, storage, copying []string
		for _, r := range s.members {
			switch id := shellWord(cmp.Or(r.clone(), r).id); {
			case r.kind == kindDRBD || r.kind == kindVolumeGroup && r.replica != nil:
				storage = append(storage, id)
			case !slices.Contains(applications, id):
				applications = append(applications, id)
			}
			if r.kind == kindFilesystem && r.replica != nil {
				old, dir := "/mnt/drbd-"+s.name+"-"+r.name, path.Clean(r.params.value("directory"))
				copying = append(copying, "mkdir -p "+old, "mount -o ro "+shellWord(r.params.value("device"))+" "+old,
					"rsync -aHAXS --numeric-ids --exclude=/lost+found "+old+"/ "+shellWord(dir+"/"), "umount "+old)
			}
		}
		disable := func(ids []string) string { return "pcs resource disable --wait " + strings.Join(ids, " ") }
		if len(copying) == 0 {
			c.steps = append(c.steps, Step{"Stop " + s.name + " in Pacemaker.", []string{disable(applications)}})
			continue
		}
		commands := slices.Concat([]string{disable(applications)}, copying, []string{disable(storage)})
		for _, r := range s.members {
			if r.kind == kindFilesystem && r.replica != nil {
				commands = append(commands, "hanode volume adopt "+s.name+"/"+r.name+" --from "+shellWord(path.Clean(r.params.value("directory"))))
			}
		}
		c.steps = append(c.steps, Step{fmt.Sprintf("Stop %s in Pacemaker, and copy its data once. Run this on %s, where DRBD must be Primary and UpToDate. Each node needs space for the data outside DRBD.",
			s.name, s.nodes[0].name), commands})
		wait = append(wait, "hanode wait "+s.name+" --for protected")
	}
	if slices.ContainsFunc(c.services, func(s *service) bool { return s.blocked == "" }) {
		c.steps = append(c.steps, Step{"Apply the spec.", append([]string{"hanode apply FILE"}, wait...)})
	}
}
