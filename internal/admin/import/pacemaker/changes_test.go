package pacemaker

import (
	"strings"
	"testing"
)

func TestNoChangeIsSilent(t *testing.T) {
	server, group := script("nfsd", "nfs-kernel-server"), ocf("vg", "heartbeat:LVM", "volgrpname=drbd-vg")
	unknown := ocf("u", "local:unknown")
	target := ocf("t", "heartbeat:iSCSITarget", "iqn=iqn.t")
	lun := func(id, n string, more ...string) string {
		return ocf(id, "heartbeat:iSCSILogicalUnit", append(more, "target_iqn=iqn.t", "lun="+n, "path=/dev/drbd"+n)...)
	}
	export := func(id, dir, options string) string {
		return ocf(id, "heartbeat:exportfs", "directory="+dir, "clientspec=*", "options="+options)
	}
	requireMeanings(t, []meaning{
		{name: "files below the mount point", resources: onVolume(data()), constraints: onDRBD, want: list("mv -T /srv/data /srv/data.before-hanode; fi\n mkdir", "On the other nodes of g")},
		{name: "SCSI IDs with one WWID", resources: onVolume(target, lun("lun_www", "1"), lun("lun_sql", "2")), constraints: onDRBD, want: list("SCSI ID becomes"), not: list(comment, "scsi_id=lun")},
		{name: "a LUN from LIO", resources: onVolume(target, lun("lun1", "1", "implementation=lio-t")), constraints: onDRBD, want: list("SCSI ID becomes"), not: list("scsi_id=lun")},
		{name: "a server that a comment still needs", resources: onVolume(data(), export("e", "/srv/data", "rw")) + wrap("clone", "k", server) + export("other", "/home", "rw"), constraints: onDRBD,
			want: list("replaces. This also stops what was not converted and depends on it: other.")},
		{name: "a process before a file system", resources: onVolume(unit("x"), data()), constraints: onDRBD, want: list("mounted before all processes start")},
		{name: "a device that DRBD does not have", resources: onVolume(data()), constraints: onDRBD, res: "resource r0 { device /dev/drbd10; }", want: list(comment, "define only /dev/drbd10")},
		{name: "DRBD follows its group", resources: onVolume(data()), constraints: `<rsc_colocation rsc="ms" rsc-role="Master" with-rsc="g" score="INFINITY"/>`, not: list("is not colocated")},
		{name: "a timer", resources: unit("x.timer"), want: list(comment, "only units of the type service")},
		{name: "on-fail of a file system", resources: onVolume(strings.Replace(data(), "</primitive>", `<operations><op name="monitor" interval="20" on-fail="fence"/></operations></primitive>`, 1)),
			constraints: onDRBD, want: list("does not apply on-fail=fence")},
		{name: "a ban with a misprinted score", resources: unit("x"), constraints: location("x", "b", "–INFINITY"), want: list(comment)},
		{name: "a volume group whose name starts with drbd", resources: onVolume(group, data("device=/dev/drbd-vg/lv")), constraints: onDRBD,
			want: list("lsblk -snro NAME /dev/drbd-vg/lv"), not: list(comment, "heartbeat:LVM")},
		{name: "a volume group next to a mounted DRBD device", resources: onVolume(data(), group, ocf("o", "heartbeat:Filesystem", "device=/dev/drbd-vg/lv", "directory=/srv/o")),
			constraints: onDRBD, res: "resource r0 { device /dev/drbd0; }", want: list(comment, "cannot determine whether its device is on DRBD")},
		{name: "an unused volume group", resources: allFenced + onVolume(group, data()), constraints: onDRBD, want: list(comment, "is in its volume group")},
		{name: "the device of another DRBD resource", resources: onVolume(data()) + ocf("o", "heartbeat:Filesystem", "device=/dev/drbd/by-res/other/0", "directory=/srv/o"), constraints: onDRBD,
			want: list("DRBD resource other, which no resource"), not: list(`path = "/srv/o"`)},
		{name: "the kernel's NFS server", resources: server, want: list(comment, "the effect of nfsd can outlast")},
		{name: "its clone", resources: onVolume(data()) + wrap("clone", "k", server), constraints: onDRBD, want: list(comment, "a lease cannot stop the kernel's NFS server")},
		{name: "a character class", resources: onVolume(data(), server), constraints: onDRBD, exports: "/srv/data web[0-9].x(rw)", want: list(comment), not: list("web0-9")},
		{name: "an IPv6 client", resources: onVolume(data(), server), constraints: onDRBD, exports: "/srv/data [fd00::1](rw)", want: list("Clients = fd00::1;")},
		{name: "a root for each client", resources: onVolume(data(), server), constraints: onDRBD, exports: "/srv/data/a h1(fsid=0)\n/srv/data/b h2(fsid=0)",
			want: list("mounts it as SERVER:/srv/data/a\n", "mounts it as SERVER:/\n")},
		{name: "a group of references", resources: unit("x") + wrap("group", "g", `<primitive_ref id="x"/>`), want: list(comment, "not valid in a CIB")},
		{name: "steps for a comment", resources: onVolume(data(), unknown), constraints: onDRBD, want: list("later: rsync ", "later: hanode volume adopt g/data"), not: list("\n pcs ")},
		{name: "an indirect dependent", resources: unit("x") + unit("y") + unknown, constraints: `<rsc_order first="x" then="y"/><rsc_order first="y" then="u"/>`,
			want: list("Stop x in Pacemaker. This also stops what was not converted and depends on it: u.")},
	})
}

func TestNodesThatAreNamedByAddress(t *testing.T) {
	xml := strings.NewReplacer(`uname="a"`, `uname="192.0.2.1"`, `uname="b"`, `uname="192.0.2.2"`).Replace(document("", unit("x"), "", ""))
	if got := strings.Join(mustImport(t, parse(t, xml, "")).Nodes, " "); got != "192-0-2-1 192-0-2-2 c" {
		t.Errorf("the nodes are %s", got)
	}
}
