package pacemaker

import "testing"

func exportfs(id, dir, options string) string {
	return ocf(id, "heartbeat:exportfs", "directory="+dir, "clientspec=*", "options="+options)
}

func TestARefusedResourceDoesNotRemoveTheServer(t *testing.T) {
	target := ocf("t", "heartbeat:iSCSITarget", "iqn=iqn.t")
	lun := func(id, n, device string) string {
		return ocf(id, "heartbeat:iSCSILogicalUnit", "target_iqn=iqn.t", "lun="+n, "path="+device)
	}
	good, bad := exportfs("good", "/srv/data/a", "rw"), exportfs("bad", "/srv/data/b", "sec=krb5")
	served, unserved := list(comment, `process "ganesha"`, `Path = "/srv/data/a"`, "not-carried primitive bad"), list(`Path = "/srv/data/b"`, "not-carried primitive good", "primitive bad: NFS-Ganesha")
	requireMeanings(t, []meaning{
		{name: "the last LUN", resources: onVolume(target, lun("good", "1", "/dev/drbd0"), lun("bad", "2", "/dev/sdc")), constraints: onDRBD,
			want: list(comment, `process "tgtd"`, `check "iscsi"`, "good.img", "later: apt install tgt"), not: list("--lun 2")},
		{name: "the last export", resources: onVolume(data(), good, bad), constraints: onDRBD, want: served, not: unserved},
		{name: "the first export", resources: onVolume(data(), bad, good), constraints: onDRBD, want: served, not: unserved},
		{name: "two servers without addresses", constraints: onDRBD, exports: "/srv/data h(fsid=0)",
			resources: onVolume(data(), good) + wrap("group", "h", ocf("nfsd", "heartbeat:nfsserver")),
			want:      list("not-carried primitive good", "exactly one address"), not: list("mounts it as", "an export of NFS-Ganesha")},
		{name: "every export", resources: onVolume(data(), script("nfsd", "nfs-kernel-server"), bad), constraints: onDRBD,
			want: list(comment, "not-carried primitive nfsd", "export option sec"), not: list("replaces the kernel's server", "an export in", "has found no export")},
	})
}

func TestClientsCannotReachTheRecoveryRecords(t *testing.T) {
	const inside, outside = `RecoveryRoot = "/srv/data/.ganesha"`, `RecoveryRoot = "/var/lib/g-nfs-state/.ganesha"`
	bind := ocf("bind", "heartbeat:Filesystem", "device=/srv/data", "directory=/exports/x", "options=bind")
	requireMeanings(t, []meaning{
		{name: "the whole volume", resources: onVolume(data(), exportfs("e", "/srv/data/", "rw")), constraints: onDRBD, res: "resource r0 { device /dev/drbd0; protocol A; }",
			want: list(outside, "path = \"/var/lib/g-nfs-state\"\n mode = \"async\"", `resource r0: volume "data"`), not: list(comment, "adopt g/nfs-state")},
		{name: "a bind mount of it", resources: onVolume(data(), bind, exportfs("e", "/exports/x", "rw")), constraints: onDRBD, want: list(outside), not: list(comment)},
		{name: "a subdirectory", resources: onVolume(data(), exportfs("e", "/srv/data/a", "rw")), constraints: onDRBD, want: list(inside), not: list("nfs-state", "inside an export")},
		{name: "a shared disk", resources: allFenced + wrap("group", "g", data("device=/dev/sdb"), ocf("nfsd", "heartbeat:nfsserver"), exportfs("e", "/srv/data", "rw")),
			want: list(inside, "inside an export"), not: list("nfs-state")},
	})
}

func TestDroppedExportOptionsAreReported(t *testing.T) {
	requireMeanings(t, []meaning{
		{name: "of a resource", resources: onVolume(data(), exportfs("e", "/srv/data/a", "rw,async,subtree_check")), constraints: onDRBD,
			want: list("otherwise options: ", "Without async", "Without subtree_check"), not: list(" carried options")},
		{name: "of the export table", resources: onVolume(data(), script("nfsd", "nfs-kernel-server")), constraints: onDRBD, exports: "/srv/data h(async,fsid=0)", want: list("Without async", "SERVER:/")},
		{name: "the defaults", resources: onVolume(data(), exportfs("e", "/srv/data/a", "rw,sync,no_subtree_check")), constraints: onDRBD, want: list(" carried options"), not: list("Without")},
	})
}

func TestAServerWithoutExportsIsNotConverted(t *testing.T) {
	resources, invented := onVolume(data(), script("nfsd", "nfs-kernel-server")), list("EXPORT {", "nfs-state", "replaces the kernel's server", "has its own root")
	requireMeanings(t, []meaning{
		{name: "no table", resources: resources, constraints: onDRBD, want: list(comment, "not-carried primitive nfsd", "Import again with the /etc/exports"), not: invented},
		{name: "a table of other directories", resources: resources, constraints: onDRBD, exports: "/opt/local h(rw)\n/opt h(fsid=0)",
			want: list(comment, "not-carried primitive nfsd", "none of the given exports"), not: append(invented, "Import again with the /etc/exports")},
	})
}

func TestAnExportNeedsItsFileSystem(t *testing.T) {
	server, want, not := ocf("nfsd", "heartbeat:nfsserver"), list("its file system fs was not converted", "not-carried primitive nfsd"), list("EXPORT {", "an export of", "an export in")
	requireMeanings(t, []meaning{
		{name: "an undefined device", resources: onVolume(data(), server), constraints: onDRBD, res: "resource r0 { device minor 7; }", exports: "/srv/data/a h(rw)", want: want, not: not},
		{name: "a read-only mount", resources: onVolume(data("options=ro"), server, exportfs("e", "/srv/data/a", "ro")), constraints: onDRBD, want: want, not: not},
	})
}

func TestEveryDroppedExportOptionIsNamed(t *testing.T) {
	var cases []meaning
	for _, o := range list("mountpoint", "mp", "nohide", "no_acl", "no_wdelay", "insecure_locks", "no_auth_nlm", "fsid=7") {
		cases = append(cases, meaning{name: o, resources: onVolume(data(), exportfs("e", "/srv/data/a", "rw,"+o)), constraints: onDRBD, want: list("Without " + o + ", "), not: list(comment)})
	}
	requireMeanings(t, append(cases, meaning{name: "more than fit on a line", resources: onVolume(data(), script("nfsd", "nfs-kernel-server")), constraints: onDRBD,
		exports: "/srv/data h(fsid=0,async,subtree_check,crossmnt,mountpoint,nohide,no_acl,no_wdelay,insecure_locks)", want: list("Without insecure_locks")}))
}

func TestALUNNeedsItsFileSystem(t *testing.T) {
	lun := ocf("l", "heartbeat:iSCSILogicalUnit", "target_iqn=iqn.t", "lun=1", "path=/srv/data/l.img")
	requireMeanings(t, []meaning{{name: "a read-only mount", resources: onVolume(data("options=ro"), ocf("t", "heartbeat:iSCSITarget", "iqn=iqn.t"), lun), constraints: onDRBD,
		want: list("not-carried primitive l: its file system fs was not converted"), not: list("l.img")}})
}

func TestTheStepsStopAClonedRootExport(t *testing.T) {
	root := wrap("clone", "k", ocf("root", "heartbeat:exportfs", "directory=/srv/data", "clientspec=*", "fsid=0"))
	requireMeanings(t, []meaning{{name: "it is replaced", resources: root + onVolume(data(), script("nfsd", "nfs")), constraints: onDRBD,
		want: list("pcs resource disable --wait k\n"), not: list(comment)}})
}
