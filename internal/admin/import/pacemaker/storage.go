package pacemaker

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/admin/import/drbd"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// device returns the block device of a file system or an iSCSI LUN.
func (r *resource) device() string {
	switch r.kind {
	case kindFilesystem:
		return r.params.value("device")
	case kindLUN:
		return r.params.value("path")
	}
	return ""
}

var (
	drbdDevice     = lazyregexp.New(`^/dev/drbd(/|[^/]*$)`) // not a logical volume such as /dev/drbd-vg/data
	numberedDevice = lazyregexp.New(`^/dev/drbd\d+$`)
	drbdPartition  = lazyregexp.New(`^(/dev/drbd\d+)p\d+$|^(/dev/drbd/.+)-part\d+$`)
)

// matchDevices finds the DRBD resource of each device that names it, and keeps the two together.
func (c *converter) matchDevices() {
	byName, replicas := map[string]*resource{}, ofKind(c.primitives, kindDRBD)
	for _, r := range replicas {
		byName[r.drbdName().Get("value")] = r
	}
	delete(byName, "")
	for _, r := range c.primitives {
		if v := c.drbd.volumeAt(r.device()); byName[v.resource] != nil && r.device() != "" && !r.everywhere() {
			if c.join(byName[v.resource], r); !numberedDevice.MatchString(r.device()) && c.drbd.lacks(v) {
				r.refuse("DRBD's files define no volume " + v.number + " in the resource " + v.resource + ". Correct the exported CIB or DRBD's file, and import again")
				continue
			}
			r.replica = byName[v.resource]
			r.replica.usage.named[v.number] = true
		} else if v.resource != "" && r.device() != "" && !r.everywhere() {
			r.refuse("its device belongs to the DRBD resource " + v.resource + ", which no resource in the CIB manages. Write a volume block, and copy the data yourself")
		} else if len(replicas) == 1 && len(c.drbd.resources) == 0 && drbdDevice.MatchString(r.device()) && !r.everywhere() {
			c.join(replicas[0], r)
		}
	}
}

// join puts r into the service of the resource that has its data, and reports that unless a constraint has done so.
func (c *converter) join(data, r *resource) {
	if data.root() != r.root() {
		c.tell(r.element, convert.Otherwise, "no mandatory colocation keeps it with "+data.id+", but the import assumes that it needs that resource's data. Both are in one service, and move together")
		together(data, r)
	}
}

// ofKind returns the resources of one kind.
func ofKind(list []*resource, k kind) (out []*resource) {
	for _, r := range list {
		if r.kind == k {
			out = append(out, r)
		}
	}
	return out
}

// storage decides which DRBD resource is below each file system, LUN and virtual machine of a service.
func (c *converter) storage(s *service) {
	replicas, guests := ofKind(s.members, kindDRBD), ofKind(s.members, kindGuest)
	// The CIB does not say which of several resources has a device. That does not matter, because they fail over together.
	use := func(user *resource, candidates []*resource) {
		user.replica = candidates[max(0, slices.IndexFunc(candidates, func(r *resource) bool { return !r.usage.any() }))]
		user.replica.usage.unnamed++
	}
	hasUnknownDevices := func(r *resource) bool { return !c.drbd.hasDevice[r.drbdName().Get("value")] }
	var unknown []*resource
	for _, r := range s.members {
		device := r.device()
		if oneOf(r.params.value("fstype"), "ocfs2 gfs2 gfs") && r.kind == kindFilesystem {
			r.refuse("hanode has one active node, and cannot run a cluster file system such as OCFS2 or GFS2")
		}
		if r.why != "" || r.replica != nil || devicePath(device) == "" || len(replicas) == 0 && !drbdDevice.MatchString(device) {
			continue
		}
		if len(replicas) > 0 && numberedDevice.MatchString(device) && !slices.ContainsFunc(replicas, hasUnknownDevices) {
			if !c.spend(len(c.drbd.devices) * len(replicas)) {
				return
			}
			defined := slices.DeleteFunc(keys(c.drbd.devices), func(d string) bool {
				return !drbdDevice.MatchString(d) || !slices.ContainsFunc(replicas, func(o *resource) bool { return o.drbdName().Get("value") == c.drbd.devices[d].resource })
			})
			r.refuse("its device is " + device + ", but DRBD's files define only " + strings.Join(defined, ", ") + " for its service. Correct the exported CIB or DRBD's file, and import again")
			continue
		}
		if len(replicas) == 1 && drbdDevice.MatchString(device) {
			use(r, replicas)
			continue
		}
		earlier := r.earlier()
		below := ofKind(earlier, kindDRBD)
		group := slices.IndexFunc(earlier, func(vg *resource) bool { return vg.kind == kindVolumeGroup && vg.contains(device) })
		if len(below) == 0 { // the order is missing, so only a resource without another user can be below
			below = slices.DeleteFunc(slices.Clone(replicas), func(d *resource) bool { return d.usage.any() || len(d.earlier()) > 0 })
		}
		switch free := slices.DeleteFunc(slices.Clone(below), c.isFull); {
		case group >= 0 && earlier[group].replica != nil:
			r.replica = earlier[group].replica
		case group >= 0 && len(free) > 0:
			use(earlier[group], free)
			r.replica = earlier[group].replica
			s.verifyOnDRBD(r)
		case drbdDevice.MatchString(device) && len(replicas) > 0:
			use(r, append(below, replicas...))
		case drbdDevice.MatchString(device) && len(c.drbd.resources) > 0:
			r.refuse("its device belongs to no colocated DRBD resource, and is in none of the given DRBD files")
		case drbdDevice.MatchString(device):
			r.refuse("its device belongs to no colocated DRBD resource. Add DRBD's resource files to the command line")
		default:
			unknown = append(unknown, r)
		}
	}
	// A label, a UUID or a logical volume does not show what is below it. It is DRBD if that has no other use, and no program sets up the device.
	idle := slices.DeleteFunc(slices.Clone(replicas), func(d *resource) bool { return d.usage.any() })
	var sources []string
	for _, r := range unknown {
		if !slices.Contains(sources, r.source()) {
			sources = append(sources, r.source())
		}
	}
	for _, r := range unknown {
		if slices.Contains(sources, "") || len(sources) != len(idle) || len(guests) > 0 || !c.spend(len(s.members)) || len(ofKind(r.earlier(), kindProcess)) > 0 {
			r.refuse("the import cannot determine whether its device is on DRBD or on a shared disk. Write a volume or a disk block")
			continue
		}
		r.replica = idle[slices.Index(sources, r.source())]
		if !r.replica.usage.any() {
			c.reportOthers(r, "file systems next to "+oneLine(r.device()), "lsblk")
		}
		r.replica.usage.unnamed = 1
		s.verifyOnDRBD(r)
		c.tell(r.params["device"], convert.Otherwise, "the import assumes that this device is on DRBD, which nothing else uses. The first step verifies that")
	}
	for _, guest := range guests {
		for _, r := range slices.Backward(guest.earlier()) {
			if below := ofKind(r.earlier(), kindDRBD); r.kind == kindVolumeGroup && r.replica == nil && len(below) > 0 {
				use(r, below)
			}
			if r.kind == kindVolumeGroup && r.replica != nil {
				r.usage.whole = true
			}
		}
	}
	for _, r := range replicas {
		if len(guests) > 0 && (!r.usage.any() || r.usage.unnamed == 0 && len(c.drbdSection(r).Find("volume")) > len(r.usage.named)) {
			r.usage.whole = true
		}
		c.findReplicas(s, r)
		c.accountVolumes(r)
	}
	for _, r := range s.members {
		c.refuseRawUse(r, len(replicas) > 0)
		if m := drbdPartition.FindStringSubmatch(r.device()); m != nil && r.replica != nil {
			c.reportOthers(r, "partitions of "+oneLine(m[1]+m[2]), "lsblk")
		}
	}
}

// reportOthers reports that r may use only a part of a DRBD device. command lists all parts.
func (c *converter) reportOthers(r *resource, parts, command string) {
	c.add(c.at(r.element), convert.Missing, "other "+parts, "the steps copy only those that the CIB names. List all of them with "+command+", and copy any others yourself")
}

func (s *service) verifyOnDRBD(r *resource) {
	s.checks = append(s.checks, "lsblk -snro NAME "+shellWord(devicePath(r.device()))+" | grep -x 'drbd[0-9]*'")
}

// isFull reports whether DRBD's files show that the CIB names every volume of a resource directly.
func (c *converter) isFull(r *resource) bool {
	section := c.drbdSection(r)
	return section != nil && len(r.usage.named) > 0 &&
		!slices.ContainsFunc(slices.Concat(section.Find("volume"), section.Find("on", "volume")), func(v *drbd.Statement) bool { return !r.usage.named[v.Arg(1)] })
}

var indirectDevice = lazyregexp.New(`^/dev/(disk/by-(?:label|uuid)/[^/]+)$|^/dev/([^/]+)/[^/]+$`)

// source returns the label, UUID or volume group by which a file system is mounted, or "".
func (r *resource) source() string {
	if m := indirectDevice.FindStringSubmatch(devicePath(r.device())); m != nil && r.kind == kindFilesystem && !r.everywhere() && !oneOf(m[2], "mapper md mpath cciss") {
		return m[1] + m[2]
	}
	return ""
}

// refuseRawUse refuses an agent that needs a DRBD device itself, because a volume has none.
func (c *converter) refuseRawUse(r *resource, onDRBD bool) {
	switch {
	case r.kind == kindDRBD || r.replica != nil:
	case r.kind == kindVolumeGroup && len(ofKind(r.earlier(), kindDRBD)) > 0:
		r.refuse("it starts after DRBD, but no file system, LUN or virtual machine that the import converts is in its volume group")
	case onDRBD && r.provider+":"+r.agent == "heartbeat:crypt":
		r.refuse("a volume stores plain files, so the data would no longer be encrypted. Encrypt the file system that contains the volume's path on each node, and remove this resource")
	case onDRBD && r.provider == "heartbeat" && oneOf(r.agent, "ZFS Raid1 mdraid vdo-vol"):
		r.refuse("it builds on block devices, and a volume has none")
	case slices.ContainsFunc(keys(r.params), func(name string) bool { return strings.Contains(r.params.value(name), "/dev/drbd") }):
		r.refuse("it uses a DRBD device directly, and a volume has no block device")
	}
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

// volume is a volume block, with the commands that fill it.
type volume struct {
	name, dir string
	copying   []string
}

func (v *volume) String() string { return "volume " + convert.Quote(v.name) }

func (v *volume) block(mode string) string {
	return fmt.Sprintf("%s {\npath = %s\nmode = %q\n}", v, convert.Quote(v.dir), mode)
}

// contains reports whether a path is in a directory or is that directory.
func contains(dir, file string) bool {
	return strings.HasPrefix(path.Clean(file)+"/", strings.TrimSuffix(path.Clean(dir), "/")+"/")
}

// addVolume writes a volume for data that r has on the DRBD resource replica.
func (c *converter) addVolume(s *service, r, replica *resource, name, dir string) *volume {
	v := &volume{name: s.label("volume", name), dir: dir}
	s.volumes = append(s.volumes, v)
	s.write(r, v.block(c.mode(replica, v.String())))
	return v
}

// images returns the volume for the files that replace the block devices of a service.
func (c *converter) images(s *service, r, replica *resource) *volume {
	if s.images == nil {
		s.images = c.addVolume(s, r, replica, "images", "/srv/"+s.name+"-images")
		s.images.copying = []string{"mkdir -m 711 " + s.images.dir}
	} else if c.mode(replica, s.images.String()) == "async" {
		c.tell(replica.element, convert.Otherwise, "all images of a service are in one volume, which has the mode of the first")
	}
	return s.images
}

// copyDevice returns the command that copies a block device to a sparse file. Both arguments are words of the shell.
func copyDevice(device, file string) string {
	return "(umask 077; dd if=" + device + " of=" + file + " bs=1M conv=sparse,excl,fsync status=progress)"
}

// copyDevices returns a command that copies each device $d in a list, and fails at the first error. unless is empty, or tests that end with ||.
func copyDevices(list, unless, dir string) string {
	return "(for d in " + list + "; do " + unless + copyDevice("$d", dir+"/${d##*/}.img") + " || exit; done)"
}

// neutralOptions are the mount options that only tune a local file system, or that describe what a volume does anyway.
const neutralOptions = `defaults rw async auto noauto _netdev nofail atime noatime diratime nodiratime relatime norelatime strictatime lazytime nosuid nodev exec acl
	user_xattr barrier nobarrier data commit errors discard nodiscard stripe journal_checksum dioread_nolock delalloc nodelalloc nouuid inode32 inode64 attr2 logbufs
	logbsize allocsize largeio sunit swidth noquota ssd space_cache`

// claim is the path of a volume, and its Filesystem resource.
type claim struct {
	dir string
	fs  *resource
}

// claimPath records the path of a volume, or returns why it cannot be one. The service of an overlapping volume becomes a comment too,
// because its steps would move a directory with the other mount in it.
func (c *converter) claimPath(fs *resource, dir string) string {
	if why := spec.WhyNotMountPoint(dir); why != "" {
		return why
	}
	other := c.volumeBelow[dir]
	for p := dir; p != "/"; p = path.Dir(p) {
		if c.volumeBelow[p].dir == p {
			other = c.volumeBelow[p]
		}
	}
	if other.fs != nil {
		other.fs.service.block(other.fs.element, "its volume at "+other.dir+" overlaps with "+fs.id+". Choose separate directories, change them in the exported CIB, and import again")
		return dir + " overlaps with the volume at " + other.dir
	}
	for p := dir; p != "/"; p = path.Dir(p) {
		c.volumeBelow[p] = claim{dir, fs}
	}
	return ""
}

func (c *converter) filesystem(s *service, fs *resource) {
	var lost []string
	source := "ro"
	for _, o := range mountOptions(fs) {
		if name, _, _ := strings.Cut(o, "="); name == "ro" {
			fs.refuse("it is mounted read-only, and a volume would allow writes")
			return
		} else if oneOf(name, "subvol subvolid") {
			source += "," + o
			c.reportOthers(fs, "subvolumes of "+oneLine(fs.device()), "btrfs subvolume list")
		} else if !oneOf(name, neutralOptions) {
			lost = append(lost, name)
		}
	}
	dir := path.Clean(fs.params.value("directory"))
	if why := c.claimPath(fs, dir); why != "" { // the steps would move that directory
		fs.refuse("it cannot become a volume, because " + why + ". Choose a directory that only this application uses, change its paths in the exported CIB, and import again")
		return
	}
	v := c.addVolume(s, fs, fs.replica, path.Base(dir), dir)
	old := "/mnt/drbd-" + s.name + "-" + v.name
	// The mount may have hidden older files. mv fails if the directory is still mounted.
	aside := fmt.Sprintf(`if [ -n "$(ls -A %s 2>/dev/null)" ]; then mv -T %[1]s %s; fi`, shellWord(dir), shellWord(dir+".before-hanode"))
	s.setup = append(s.setup, Step{"On the other nodes of " + s.name + ", move any old files out of the mount point, which must be empty.", []string{aside}})
	if fs.afterProcess {
		c.tell(fs.element, convert.Otherwise, "a volume is mounted before all processes start, including those that Pacemaker starts before this file system")
	}
	v.copying = []string{aside, "mkdir -p " + old, "mount -o " + shellWord(source) + " " + shellWord(devicePath(fs.device())) + " " + old,
		"rsync -aHAXS --numeric-ids --exclude=/lost+found " + old + "/ " + shellWord(dir+"/"), "umount " + old}
	c.tell(fs.element, convert.Otherwise, v.String()+", which replicates files and is mounted with nosuid and nodev. Copy the data once, as the steps below show")
	c.tell(fs.params["directory"], convert.Carried, "path of "+v.String())
	if len(lost) > 0 {
		c.tell(fs.params["options"], convert.Missing, "a volume has no quotas or other mount options, so these no longer apply: "+strings.Join(lost, ", "))
	}
	for _, name := range []string{"device", "fstype", "options", "run_fsck"} {
		if !c.handled[fs.params[name]] {
			c.tell(fs.params[name], convert.NotNeeded, "a volume stores plain files on the file system of its parent directory")
		}
	}
	c.parameterFates(fs, filesystemParameters)
	c.skipOperations(fs, "hanode mounts and monitors volumes itself")
}

// replication reports a DRBD resource. It copies the devices of a virtual machine, which the CIB does not name.
func (c *converter) replication(s *service, r *resource) {
	c.tell(r.element, convert.Carried, "hanode replicates the volumes of service "+convert.Quote(s.name))
	c.tell(r.drbdName(), convert.Carried, "it selects the DRBD resource")
	for _, name := range keys(r.params) {
		if r.params[name] != r.drbdName() {
			c.tell(r.params[name], convert.NotNeeded, "it configures the DRBD agent")
		}
	}
	c.skipOperations(r, "hanode promotes and monitors replicas itself")
	if !r.usage.whole {
		return
	}
	v, name := c.images(s, r, r), r.drbdName().Get("value")
	var targets []string
	for _, volume := range c.drbdSection(r).Find("volume") {
		if !r.usage.named[volume.Arg(1)] {
			targets = append(targets, shellWord(name+"/"+volume.Arg(1)))
		}
	}
	v.copying = append(v.copying, "(devices=$(drbdadm sh-dev "+cmp.Or(strings.Join(targets, " "), shellWord(name))+") && "+copyDevices("$devices", "", v.dir)+")")
	c.tell(r.element, convert.Otherwise, "each of its devices becomes a file such as drbd0.img in "+v.String()+". Point the virtual machine to it, as the steps below show")
}

// volumeGroup reports LVM on DRBD.
func (c *converter) volumeGroup(s *service, r *resource) {
	if !r.usage.whole {
		c.tellAll(r.element, convert.Otherwise, "the import assumes that the volume group is on DRBD. Its mounted file systems and LUNs are copied")
		c.reportOthers(r, "logical volumes of "+oneLine(r.params.value("volgrpname", "vgname")), "lvs")
		return
	}
	v := c.images(s, r, r.replica)
	var mounted string
	for _, fs := range ofKind(s.members, kindFilesystem) {
		if r.contains(fs.device()) {
			mounted += "[ $d -ef " + shellWord(fs.device()) + " ] || "
		}
	}
	v.copying = append(v.copying, copyDevices(shellWord("/dev/"+r.params.value("volgrpname", "vgname"))+"/*", mounted, v.dir))
	c.tellAll(r.element, convert.Otherwise, "the import assumes that the volume group is on DRBD. Each logical volume without a Filesystem resource becomes a file NAME.img in "+v.String())
}

// disk converts a file system on a shared disk. It returns false if the Filesystem agent has to mount it.
func (c *converter) disk(s *service, fs *resource) bool {
	device, fstype, options := devicePath(fs.device()), fs.params.value("fstype"), mountOptions(fs)
	if device == "" || !oneOf(fstype, "ext3 ext4 xfs btrfs") || fs.afterProcess || fs.everywhere() || fs.params["run_fsck"] != nil {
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
	s.needsFence = append(s.needsFence, fs)
	c.tell(fs.element, convert.Carried, disk)
	for _, name := range []string{"device", "directory", "fstype", "options"} {
		c.tell(fs.params[name], convert.Carried, "a key of "+disk)
	}
	c.parameterFates(fs, filesystemParameters)
	for _, o := range c.operations(fs) {
		f := fate{convert.NotNeeded, "hanode mounts and unmounts disks itself, within the timeout of the disk block"}
		if o.monitors() {
			f = missing("hanode does not notice I/O errors on a shared disk. Add a check that uses the disk")
		}
		if onFail, _ := o.setting("on-fail"); onFail != "" && o.monitors() {
			f.how += ", and use on_failure instead of on-fail=" + onFail
		} else if onFail != "" && onFail != "restart" {
			f = fate{convert.Otherwise, f.how + ", and does not apply on-fail=" + onFail}
		}
		c.tellAll(o.element, f.kind, f.how)
	}
	return true
}
