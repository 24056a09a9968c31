package pacemaker

import (
	"path"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/import/convert"
)

// The kernel's NFS server and iSCSI target are not processes, so a lease cannot fence them. For data on DRBD, the import replaces each with a
// server in user space. This file decides where that applies, and which other resources it makes redundant.

const (
	nfsHelpers   = "nfs-common nfslock nfs-lock nfs-idmapd nfs-mountd rpc-statd rpcidmapd idmapd statd"
	iscsiDaemons = "tgt tgtd target iscsitarget iscsi-target rtslib-fb-targetctl"

	attributeAgents = `pacemaker:diskd pacemaker:HealthCPU pacemaker:HealthIOWait pacemaker:HealthSMART pacemaker:ifspeed pacemaker:SysInfo heartbeat:SysInfo
		heartbeat:NodeUtilization heartbeat:ovsmonitor heartbeat:storage-mon`
)

var (
	ganeshaSuffices = notNeeded("NFS-Ganesha runs in each service that has exports, and needs no other NFS daemon")
	ganeshaHasARoot = fate{convert.Otherwise, "NFS-Ganesha has its own root for NFSv4 paths. It exports this directory only if that is on a file system of its service, and a file system below it only if that has its own export"}
	leftDisabled    = fate{convert.Otherwise, "it is disabled in Pacemaker, so the service runs without it"}
	tgtdSuffices    = notNeeded("tgtd runs in each service that has an iSCSI target")
)

// omitHelpers finds the resources that are redundant wherever they run. It precedes the constraints, which tie such clones to services.
func (c *converter) omitHelpers() {
	has := func(k kind) bool { return len(ofKind(c.primitives, k)) > 0 }
	onDRBD, exports, targets := has(kindDRBD), has(kindExport), has(kindTarget)
	for _, r := range c.primitives {
		switch {
		case r.why != "":
		case r.class == "ocf" && r.agent == "ClusterMon":
			r.omit(missing("it runs Pacemaker's crm_mon. Write an alert block, or use the console"))
		case r.class == "ocf" && r.agent == "ethmonitor":
			r.omit(missing("a service moves if the interface of one of its virtual IPs has no link. For another interface, add a check with ping"))
		case r.class == "ocf" && oneOf(r.provider+":"+r.agent, attributeAgents):
			r.omit(missing("it only sets node attributes, so no service reacts to what it measures. Add a check, for example with disk or plugin"))
		case onDRBD && r.isUnit("drbd"):
			r.omit(notNeeded("volumes do not use DRBD"))
		case !onDRBD || !r.everywhere() || r.isStopped() || r.clone().isStopped():
		case exports && (r.kind == kindNFSServer || r.isUnit(nfsHelpers)):
			r.omit(ganeshaSuffices)
			c.serverOmitted[kindExport] = true
		case r.kind == kindExport && r.isRootExport():
			c.nfsRoots = append(c.nfsRoots, r)
			r.omit(ganeshaHasARoot)
		case targets && r.isUnit(iscsiDaemons):
			r.omit(tgtdSuffices)
			c.serverOmitted[kindTarget] = true
		}
	}
}

// matchExports keeps an export or an NFS server with the one file system that contains its directory, if that is on DRBD.
func (c *converter) matchExports() {
	filesystems := slices.DeleteFunc(ofKind(c.primitives, kindFilesystem), (*resource).everywhere)
	for _, r := range slices.Concat(ofKind(c.primitives, kindExport), ofKind(c.primitives, kindNFSServer)) {
		if r.everywhere() || !c.spend(len(c.primitives)) {
			continue
		}
		found := slices.DeleteFunc(slices.Clone(filesystems), func(fs *resource) bool {
			return !contains(fs.params.value("directory"), r.params.value("directory", "nfs_shared_infodir"))
		})
		if len(found) == 1 && slices.ContainsFunc(ofKind(c.primitives, kindDRBD), func(d *resource) bool { return d.root() == found[0].root() }) {
			c.join(found[0], r)
		}
	}
}

// omitDisabled leaves out the programs at the end of a group that Pacemaker does not start, and that nothing else needs.
func (c *converter) omitDisabled(s *service) {
	for _, r := range slices.Backward(s.members[1:]) {
		needed := func(rel *relation) bool { return rel.first == r || rel.order && rel.first == r.parent }
		if r.kind != kindProcess || r.why != "" || r.parent == nil || !strings.EqualFold(r.own.value("target-role"), "stopped") ||
			!c.spend(len(c.relations)) || slices.ContainsFunc(c.relations, needed) || s.members[0].isStopped() {
			return
		}
		r.omit(leftDisabled)
	}
}

func (r *resource) isStopped() bool { return strings.EqualFold(r.meta.value("target-role"), "stopped") }

// chooseServers keeps the kinds for iSCSI and NFS only where a server in user space replaces them. Elsewhere, the agents run as processes.
func (c *converter) chooseServers(s *service) {
	iscsi := slices.ContainsFunc(ofKind(s.members, kindLUN), func(r *resource) bool { return r.replica != nil || s.filesystemOf(r.device()).isVolume() })
	nfs := slices.ContainsFunc(s.members, func(r *resource) bool {
		return r.kind == kindNFSServer && r.class == "ocf" || r.kind == kindExport && s.filesystemOf(s.unbound(r.params.value("directory"))).isVolume()
	}) || len(ofKind(s.members, kindNFSServer)) > 0 && slices.ContainsFunc(s.members, (*resource).isVolume)
	nfs = nfs && !s.members[0].everywhere()
	paired := func(r *resource) bool {
		differs := func(o *resource, name string) bool { return o.params.value(name) != r.params.value(name) }
		return slices.ContainsFunc(s.members, func(o *resource) bool {
			return o.agent == "portblock" && differs(o, "action") && !differs(o, "portno") && !differs(o, "protocol") && !differs(o, "ip")
		})
	}
	for _, r := range s.members {
		switch {
		case !iscsi && (r.kind == kindTarget || r.kind == kindLUN), !nfs && (r.kind == kindNFSServer || r.kind == kindExport):
			if c.serverOmitted[r.kind] {
				r.refuse("its data is not on DRBD, and it needs the cloned server that the import replaces for the data on DRBD")
			}
			if r.kind == kindNFSServer && r.class != "ocf" && !r.everywhere() { // the unit starts threads in the kernel
				s.needsFence = append(s.needsFence, r)
			} else if r.kind == kindNFSServer && r.everywhere() && len(ofKind(c.primitives, kindDRBD)) > 0 {
				r.refuse("a lease cannot stop the kernel's NFS server, and no exportfs resource shows which service it exports. See hanode spec example nfs")
			}
			r.kind = kindProcess
		case iscsi && r.isUnit(iscsiDaemons):
			r.omit(tgtdSuffices)
		case r.isUnit(iscsiDaemons) && len(ofKind(s.members, kindDRBD)) > 0:
			r.refuse("its LUNs are in its own configuration, so the import cannot copy them. See hanode spec example iscsi")
		case nfs && (r.isUnit(nfsHelpers) || r.isUnit("rpcbind portmap") || r.agent == "nfsnotify"):
			r.omit(ganeshaSuffices)
		case r.agent == "portblock" && paired(r):
			r.omit(fate{convert.Otherwise, "the port is not blocked, so a client that connects before the server listens is refused and has to retry"})
		}
	}
	if iscsi {
		c.targetCount++
	}
	if nfs {
		c.nfsCount++
		c.omitBindMounts(s)
	}
}

// isBindMount reports whether r makes a directory of a volume appear at another path, with no other effect.
func (r *resource) isBindMount() bool {
	options := mountOptions(r)
	return r.kind == kindFilesystem && r.why == "" && slices.Contains(options, "bind") && r.service.filesystemOf(r.device()).isVolume() &&
		!slices.ContainsFunc(options, func(o string) bool { return !oneOf(o, "bind "+neutralOptions) })
}

// unbound returns the path that a directory has without the service's bind mounts.
func (s *service) unbound(dir string) string {
	if fs := s.filesystemOf(dir); fs != nil && fs.isBindMount() {
		return path.Join(fs.device(), strings.TrimPrefix(path.Clean(dir), path.Clean(fs.params.value("directory"))))
	}
	return path.Clean(dir)
}

// omitBindMounts leaves out the bind mounts that only the NFS server uses.
func (c *converter) omitBindMounts(s *service) {
	if len(ofKind(s.members, kindProcess))+len(ofKind(s.members, kindGuest)) > 0 {
		return
	}
	for _, fs := range ofKind(s.members, kindFilesystem) {
		fs.onlyExported = c.spend(len(s.members)) && fs.isBindMount()
	}
}

// isVolume reports whether r is a file system on DRBD.
func (r *resource) isVolume() bool { return r != nil && r.kind == kindFilesystem && r.replica != nil }

// filesystemOf returns the innermost file system of the service that contains a path, or nil.
func (s *service) filesystemOf(file string) (found *resource) {
	for _, fs := range ofKind(s.members, kindFilesystem) {
		if dir := fs.params.value("directory"); contains(dir, file) && (found == nil || contains(found.params.value("directory"), dir)) {
			found = fs
		}
	}
	return found
}

// isLast reports whether r is the last member of its service that has one of the kinds and has not been refused.
func (r *resource) isLast(kinds ...kind) bool {
	later := r.service.members[slices.Index(r.service.members, r)+1:]
	return !slices.ContainsFunc(later, func(p *resource) bool { return p.why == "" && slices.Contains(kinds, p.kind) })
}

// carry reports the parameters that a generated server takes over.
func (c *converter) carry(r *resource, how string, names ...string) {
	for _, name := range names {
		c.tell(r.params[name], convert.Carried, how)
	}
}
