package pacemaker

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

func list(words ...string) []string { return words }

func data(list ...string) string {
	return ocf("fs", "heartbeat:Filesystem", append(list, "device=/dev/drbd0", "directory=/srv/data", "fstype=xfs")...)
}

func address(id, ip string) string { return ocf(id, "heartbeat:IPaddr2", "ip="+ip, "cidr_netmask=24") }

func script(id, name string, inside ...string) string {
	return fmt.Sprintf(`<primitive id="%s" class="lsb" type="%s">%s</primitive>`, id, name, strings.Join(inside, ""))
}

// onVolume returns a DRBD resource and the group g.
func onVolume(members ...string) string { return replica() + wrap("group", "g", members...) }

const twoVolumes = "resource r0 { volume 0 { device /dev/drbd0; } volume 1 { device minor 1; } on a {} on b {} }"

func TestEveryVolumeAndReplicaIsAccountedFor(t *testing.T) {
	const lostReplica = "not-carried the replica of r on "
	ban := func(rsc, role string) string {
		return fmt.Sprintf(`<rsc_location rsc="%s" role="%s" node="b" score="-INFINITY"/>`, rsc, role)
	}
	second := wrap("master", "ms2", ocf("r2", "linbit:drbd", "drbd_resource=r1"))
	requireMeanings(t, []meaning{
		{name: "a banned group", resources: onVolume(data()), constraints: onDRBD + ban("g", "Started"), want: list(lostReplica + "b")},
		{name: "a banned promoted role", resources: onVolume(data()), constraints: onDRBD + ban("ms", "Master"), want: list(lostReplica + "b")},
		{name: "a banned clone has no replica", resources: onVolume(data()), constraints: onDRBD + ban("ms", "Started"), not: list(lostReplica)},
		{name: "unless DRBD's file says so", resources: onVolume(data()), constraints: onDRBD + ban("ms", "Started"), res: "resource r0 { on a {} on b {} }", want: list(lostReplica + "b")},
		{name: "a third node without an instance", resources: replica("clone-max=2") + wrap("group", "g", data()), constraints: onDRBD + ban("g", "Started"), not: list(lostReplica)},
		{name: "a diskless host", resources: onVolume(data()), constraints: onDRBD, res: "resource r0 { on a {} on b {} on c { volume 0 { disk none; } } device /dev/drbd0; }",
			want: list(`nodes = ["a", "b"]`, "a diskless host"), not: list(lostReplica, comment)},
		{name: "a distant replica", resources: onVolume(data()), constraints: onDRBD, want: list("not-carried protocol A"),
			res: "resource r0 { on a {} on b {} on c {} connection { net { protocol C; } } connection { net { protocol A; } } }"},
		{name: "an unused volume", resources: onVolume(data()), constraints: onDRBD, res: twoVolumes, want: list(comment, "not-carried volume 1")},
		{name: "a partition", resources: onVolume(data("device=/dev/drbd0p1")), constraints: onDRBD, want: list("not-carried other partitions of /dev/drbd0:"), not: list(comment)},
		{name: "a logical volume", resources: onVolume(ocf("vg", "heartbeat:LVM", "volgrpname=v"), data("device=/dev/v/l")), constraints: onDRBD,
			want: list("not-carried other logical volumes of v:"), not: list(comment)},
		{name: "one without a resource for its group", resources: onVolume(data("device=/dev/v/l")), constraints: onDRBD, want: list("not-carried other file systems next to /dev/v/l:"), not: list(comment)},
		{name: "more volumes than volume groups", resources: onVolume(ocf("vg", "heartbeat:LVM", "volgrpname=v"), data("device=/dev/v/l")), constraints: onDRBD, res: twoVolumes,
			want: list("not-carried volume 1: the CIB does not show")},
		{name: "a volume group without an order", resources: onVolume(ocf("vg", "heartbeat:LVM", "volgrpname=v"), data("device=/dev/v/l")),
			constraints: `<rsc_colocation rsc="g" with-rsc="ms" with-rsc-role="Master" score="INFINITY"/>`, want: list("assumes that the volume group is on DRBD", "is not ordered"), not: list(comment)},
		{name: "two resources without files", resources: second + onVolume(data(), ocf("fs2", "heartbeat:Filesystem", "device=/dev/drbd1", "directory=/srv/two")),
			constraints: onDRBD + strings.ReplaceAll(onDRBD, `"ms"`, `"ms2"`), want: list(`volume "two"`), not: list(comment)},
		{name: "an agent on the device", resources: allFenced + onVolume(data(), ocf("x", "heartbeat:anything", "cmdline_options=--raw /dev/drbd1")), constraints: onDRBD, want: list(comment, "uses a DRBD device directly")},
		{name: "encryption", resources: allFenced + onVolume(ocf("luks", "heartbeat:crypt", "encrypted_dev=uuid"), ocf("vg", "heartbeat:LVM", "volgrpname=v"), data("device=/dev/v/l")),
			constraints: onDRBD, want: list(comment, "no longer be encrypted")},
		{name: "quotas", resources: onVolume(data("options=noatime,usrquota,noexec")), constraints: onDRBD, want: list("not-carried options", "no longer apply: usrquota, noexec")},
		{name: "options that only tune", resources: onVolume(data("options=noatime,data=ordered")), constraints: onDRBD, not: list("not-carried")},
		{name: "drbddisk", resources: wrap("group", "g", `<primitive id="r" class="heartbeat" type="drbddisk">`+params("1=r0")+"</primitive>", data()), want: list("\n volume "), not: list(comment, "not in a promotable")},
	})
}

func TestCopyingDevicesFailsIfAnyCopyFails(t *testing.T) {
	for devices, succeeds := range map[string]bool{"first last": true, "first skipped last": true, "first missing last": false, "empty/*": false} {
		dir := t.TempDir()
		cmd := exec.Command("sh", "-c", "echo 1 >first; echo 2 >last; mkdir images; "+copyDevices(devices, "[ $d = skipped ] || ", "images")+" && cmp last images/last.img")
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); (err == nil) != succeeds {
			t.Errorf("%s: %v\n%s", devices, err, out)
		}
	}
}

func TestOrdersAndAddresses(t *testing.T) {
	ip := address("ip", "192.0.2.5")
	requireMeanings(t, []meaning{
		{name: "an address between programs", resources: wrap("group", "g", unit("x"), ip, unit("y")), want: list("added before all processes"), not: list("announce")},
		{name: "an address after all programs", resources: wrap("group", "g", unit("x"), unit("y"), ip), want: list(`announce = "ready"`)},
		{name: "one of two addresses is early", resources: wrap("group", "g", address("early", "192.0.2.6"), unit("x"), ip), not: list("announce", comment)},
		{name: "a negative set separates all pairs", resources: unit("x") + unit("y") + unit("z"),
			constraints: `<rsc_colocation score="-INFINITY"><resource_set><resource_ref id="x"/><resource_ref id="y"/><resource_ref id="z"/></resource_set></rsc_colocation>`, want: list(`apart = ["x", "y"]`)},
		{name: "an order between services", resources: unit("x") + unit("y"), constraints: `<rsc_order first="x" then="y"/>`, want: list(`after = ["x"]`), not: list("not-carried")},
		{name: "an optional one", resources: unit("x") + unit("y"), constraints: `<rsc_order id="o" first="x" then="y" kind="Optional"/>`, want: list("not-carried rsc_order o"), not: list("after =")},
		{name: "an order after a clone", resources: wrap("clone", "k", unit("x")) + unit("y"), constraints: `<rsc_order first="k" then="y"/>`, want: list(`requires = ["x"]`)},
		{name: "the first program names a service", resources: unit("pbx") + unit("jail"), constraints: `<rsc_colocation rsc="jail" with-rsc="pbx" score="INFINITY"/>`, want: list(`service "pbx" {`)},
		{name: "a PID file is no password", resources: ocf("x", "heartbeat:anything", "cmdline_options=-p /run/x.pid"), not: list(comment)},
		{name: "a password after -p is one", resources: ocf("x", "heartbeat:anything", "cmdline_options=-pSECRET"), want: list(comment), not: list("SECRET")},
		{name: "a disabled last member", resources: wrap("group", "g", unit("x"), unit("y", meta("target-role=Stopped"))), want: list("runs without it"), not: list(comment, `process "y"`)},
		{name: "a disabled member that another needs", resources: wrap("group", "g", unit("x"), unit("y", meta("target-role=Stopped"))) + unit("z"),
			constraints: `<rsc_order first="g" then="z"/>`, want: list(comment + `"z"`)},
		{name: "target-role among the parameters", resources: ocf("x", "heartbeat:Dummy", "target-role=Stopped"), want: list(comment, "disabled in Pacemaker")},
	})
}

func TestPrograms(t *testing.T) {
	ipmi := func(node string) string {
		return `<primitive id="ipmi-` + node + `" class="stonith" type="external/ipmi">` + params("hostname="+node, "ipaddr=192.0.2.9", "userid=u", "passwd=SECRET", "interface=lanplus") + "</primitive>"
	}
	guest := ocf("vm", "heartbeat:VirtualDomain", "config=/etc/libvirt/qemu/vm.xml")
	requireMeanings(t, []meaning{
		{name: "an init script", resources: script("x", "php7.4-fpm.sh"), want: list(`systemd = "php7.4-fpm.service"`, "RemainAfterExit=no"), not: list(comment)},
		{name: "a script elsewhere", resources: script("x", "/opt/x/rc"), want: list(comment, "/etc/init.d")},
		{name: "a link into a volume", resources: onVolume(data(), ocf("l", "heartbeat:symlink", "link=/etc/x", "target=/srv/data/x")), constraints: onDRBD,
			want: list(`at = "after-stop"`, "OCF_RESKEY_link=/etc/x"), not: list(comment)},
		{name: "another link", resources: onVolume(data(), ocf("l", "heartbeat:symlink", "link=/etc/x", "target=/srv/database")), constraints: onDRBD, want: list(comment)},
		{name: "the IPMI plug-in", resources: ipmi("a") + ipmi("b") + ipmi("c") + unit("x"), want: list(`agent = "fence_ipmilan"`, `lanplus = "1"`, `ip = "192.0.2.9"`, "password=...", `fence = "try"`), not: list("SECRET")},
		{name: "a guest on DRBD", resources: allFenced + replica("master-max=2") + wrap("group", "g", guest), constraints: onDRBD,
			want: list(`path = "/srv/g-images"`, "devices=$(drbdadm sh-dev r0) && ", "editor /etc/libvirt/qemu/vm.xml", `fence = "required"`), not: list(comment)},
		{name: "a guest on a second volume", resources: allFenced + onVolume(data(), guest), constraints: onDRBD, res: twoVolumes, want: list("drbdadm sh-dev r0/1)"), not: list(comment)},
		{name: "a guest on logical volumes", resources: allFenced + onVolume(ocf("vg", "heartbeat:LVM", "volgrpname=v"), guest), constraints: onDRBD, want: list("for d in /dev/v/*"), not: list(comment, "sh-dev")},
		{name: "a guest in a file", resources: allFenced + onVolume(data(), guest), constraints: onDRBD, not: list(comment, "images")},
		{name: "a guest without fencing", resources: onVolume(guest), constraints: onDRBD, want: list(comment, "spec example vm")},
	})
}

func TestISCSI(t *testing.T) {
	target := func(list ...string) string {
		return ocf("t", "heartbeat:iSCSITarget", append(list, "iqn=iqn.2020-01.org.example:t")...)
	}
	lun := func(list ...string) string {
		return ocf("a-lun-with-a-long-name", "heartbeat:iSCSILogicalUnit", append(list, "target_iqn=iqn.2020-01.org.example:t", "lun=1", "path=/dev/drbd1")...)
	}
	block := func(action string) string { return ocf(action, "heartbeat:portblock", "action="+action) }
	// The serial number is the start of: printf a-lun-with-a-long-name | md5sum
	const id, serial = "a-lun-with-a-lon", "07250b14"
	requireMeanings(t, []meaning{
		{name: "a LUN on a second volume", resources: wrap("clone", "k", script("d", "tgt")) + onVolume(data(), block("block"), target(), lun(), block("unblock")), res: twoVolumes,
			constraints: onDRBD + `<rsc_order first="k" then="g"/>`, not: list(comment, "not-carried", "portblock"),
			want: list("dd if=/dev/drbd1 of=/srv/g-images/a-lun-with-a-long-name.img", "scsi_id="+id+",scsi_sn="+serial, "--initiator-address ALL", "portal=0.0.0.0:3260", "disable --wait k")},
		{name: "access rules", resources: onVolume(target("allowed_initiators=iqn.2020-01.org.example:c 192.0.2.7", "incoming_username=u", "incoming_password=SECRET"), lun()), constraints: onDRBD,
			want: list("--initiator-name iqn.2020-01.org.example:c", "--initiator-address 192.0.2.7", "--password /etc/hanode/g-1.chap", "account --op bind"), not: list("ALL", "SECRET", comment)},
		{name: "a LUN with its own initiators", resources: onVolume(target(), lun("allowed_initiators=iqn.x")), constraints: onDRBD,
			want: list("--initiator-name iqn.x", "Other initiators can no longer log in"), not: list(comment, "ALL")},
		{name: "LUNs with different initiators", resources: onVolume(target(), lun("allowed_initiators=iqn.x"), strings.Replace(lun("lun=2"), "a-lun", "b-lun", 1)), constraints: onDRBD, want: list(comment)},
		{name: "a LUN with fewer initiators than its target", resources: onVolume(target("allowed_initiators=iqn.x iqn.y"), lun("allowed_initiators=iqn.x")), constraints: onDRBD, want: list(comment)},
		{name: "LUN 0", resources: onVolume(target(), lun("lun=0")), constraints: onDRBD, want: list("becomes LUN 1"), not: list(comment)},
		{name: "text that tgtadm would split", resources: onVolume(target(), lun("scsi_sn=x --op delete")), constraints: onDRBD, want: list(comment), not: list("--op delete")},
		{name: "a target with its own configuration", resources: onVolume(data(), script("d", "iscsi-target")), constraints: onDRBD, want: list(comment, "spec example iscsi")},
		{name: "a shared disk keeps its agents and its identity", resources: allFenced + wrap("group", "g", target(), lun("path=/dev/sdb")),
			want: list(`scsi_id = "`+id+`"`, `scsi_sn = "`+serial+`"`, `fence = "required"`), not: list("tgtd", comment)},
	})
}

func TestNFS(t *testing.T) {
	export := func(id string, list ...string) string {
		return ocf(id, "heartbeat:exportfs", append(list, "directory=/srv/data/files", "clientspec=192.0.2.7/255.255.255.0", "fsid=1")...)
	}
	server, ip := ocf("nfsd", "heartbeat:nfsserver", "nfs_shared_infodir=/srv/data/state"), address("ip", "192.0.2.5")
	other := wrap("master", "ms2", ocf("r2", "linbit:drbd", "drbd_resource=r1")) + wrap("group", "h", ocf("fs2", "heartbeat:Filesystem", "device=/dev/drbd1", "directory=/srv/two"),
		export("e2", "directory=/srv/two"), address("ip2", "192.0.2.6"))
	requireMeanings(t, []meaning{
		{name: "the defaults of an export", resources: onVolume(data(), server, export("e"), ip), constraints: onDRBD, not: list(comment, "not-carried", "announce", "fence ="),
			want: list(`Pseudo = "/srv/data/files"; Access_Type = None;`, "Clients = 192.0.2.0/24; Access_Type = RO;", "PrivilegedPort = true; Squash = Root_Squash;", `hostname = "g"`)},
		{name: "options", resources: onVolume(data(), export("e", "options=rw,insecure,all_squash,no_root_squash,anonuid=7,sync")), constraints: onDRBD,
			want: list("Access_Type = RW;", "Anonymous_uid = 7;", "PrivilegedPort = false; Squash = All_Squash;")},
		{name: "Kerberos", resources: onVolume(data(), export("e", "options=sec=krb5p"), server), constraints: onDRBD, want: list(comment, "export option sec")},
		{name: "a cloned server and root", resources: wrap("clone", "k", script("d", "nfs-kernel-server")) + wrap("clone", "k2", export("root", "fsid=0", "directory=/srv")) + onVolume(data(), export("e")),
			constraints: onDRBD + `<rsc_order first="k2" then="g"/><rsc_colocation rsc="g" with-rsc="k" score="INFINITY"/>`, want: list(`Pseudo = "/data/files"`), not: list(comment, "not-carried", `Path = "/srv"`)},
		{name: "exports outside the CIB", resources: onVolume(data(), server), constraints: onDRBD, want: list(comment, "the import has found no export of nfsd"), not: list("CLIENT {")},
		{name: "two servers", resources: onVolume(data(), export("e"), ip) + other, constraints: onDRBD + strings.NewReplacer(`"ms"`, `"ms2"`, `"g"`, `"h"`).Replace(onDRBD),
			want: list("Bind_addr = 192.0.2.5;", `tcp = "192.0.2.6:2049"`), not: list(comment)},
		{name: "text stays text", resources: onVolume(data(), export("e", "directory=/srv/data/x&quot;; Access_Type = RW")), constraints: onDRBD, want: list(comment)},
	})
}

func TestPostgreSQL(t *testing.T) {
	paf := func(list ...string) string {
		return wrap("master", "ms", ocf("db", "heartbeat:pgsqlms", append(list, "bindir=/usr/lib/postgresql/15/bin", "pgdata=/etc/postgresql/15/main", "datadir=/var/lib/postgresql/15/main")...))
	}
	ips := address("ip", "192.0.2.5") + address("ro", "192.0.2.6")
	const primary = `<rsc_colocation rsc="ip" with-rsc="ms" with-rsc-role="Master" score="INFINITY"/>
		<rsc_order first="ms" first-action="promote" then="ip" then-action="start" symmetrical="false"/><rsc_order first="ms" first-action="demote" then="ip" then-action="stop" symmetrical="false"/>`
	requireMeanings(t, []meaning{
		{name: "PAF", resources: paf() + ips, constraints: primary + `<rsc_colocation rsc="ro" with-rsc="ms" with-rsc-role="Slave" score="INFINITY"/>`, not: list(comment, "not-carried"),
			want: list(`data_directory = "/var/lib/postgresql/15/main"`, `"-D", "/etc/postgresql/15/main"]`, `database = "db"`, "Make sure that a is the primary")},
		{name: "the agent pgsql", resources: wrap("master", "ms", ocf("db", "heartbeat:pgsql", "rep_mode=async", "restore_command=cp", "primary_conninfo_opt=password=SECRET", "pgport=5433")) + ips,
			constraints: primary + `<rsc_location rsc="ro"><rule score="200"><expression attribute="db-status" operation="eq" value="HS:sync"/></rule></rsc_location>`,
			want:        list(`mode = "async"`, `"-p", "5433"]`, "port = 5433", "not-carried restore_command", `database = "db"`), not: list(comment, "SECRET")},
		{name: "an old version", resources: paf("bindir=/usr/pgsql-9.6/bin") + ips, constraints: primary, want: list(comment, "version 9")},
	})
}

func TestTheStepsKeepWhatTheyNeed(t *testing.T) {
	const follows = `<rsc_colocation rsc="ms" rsc-role="Master" with-rsc="g" score="INFINITY"/><rsc_order first="ms" first-action="promote" then="g" then-action="start"/>`
	vg := ocf("vg", "heartbeat:LVM", "volgrpname=v")
	requireMeanings(t, []meaning{
		{name: "DRBD follows its application", resources: onVolume(data()), constraints: follows, want: list("unmanage ms\n pcs resource disable --wait fs\n", "manage ms\n pcs resource disable --wait ms\n")},
		{name: "DRBD starts after an address", resources: address("ip", "192.0.2.5") + onVolume(data()), want: list("pcs constraint delete first"),
			constraints: onDRBD + `<rsc_colocation rsc="ms" rsc-role="Master" with-rsc="ip" score="INFINITY"/><rsc_order id="first" first="ip" then="ms" then-action="promote"/>`},
		{name: "a volume group after an address", resources: onVolume(address("ip", "192.0.2.5"), vg, data("device=/dev/v/l")), constraints: onDRBD, want: list("--wait ip vg fs\n vgchange -ay v\n"), not: list("unmanage")},
		{name: "a dependent that stays behind", resources: unit("x") + ocf("y", "heartbeat:galera"), constraints: `<rsc_order first="x" then="y"/>`, want: list("depends on it: y.")},
		{name: "a subvolume", resources: onVolume(data("options=subvol=@data")), constraints: onDRBD, want: list("mount -o 'ro,subvol=@data'", "not-carried other subvolumes")},
		{name: "a guest next to a file system", resources: allFenced + onVolume(vg, data("device=/dev/v/l"), ocf("vm", "heartbeat:VirtualDomain", "config=/srv/data/vm.xml")), constraints: onDRBD,
			want: list("[ $d -ef /dev/v/l ] || (umask", "editor /srv/data/vm.xml\n hanode volume adopt")},
		{name: "a service of nothing", resources: ocf("m", "pacemaker:ClusterMon"), not: list("service \"m\" {", "Stop m")},
	})
}

func TestAccessIsNeverWidened(t *testing.T) {
	export := func(id, clients, options string, more ...string) string {
		return ocf(id, "heartbeat:exportfs", append(more, "directory=/srv/data", "clientspec="+clients, "options="+options)...)
	}
	target := func(id string, list ...string) string {
		return ocf(id, "heartbeat:iSCSITarget", append(list, "iqn=iqn."+id)...) + ocf("lun-"+id, "heartbeat:iSCSILogicalUnit", "target_iqn=iqn."+id, "lun=1", "path=/dev/drbd0")
	}
	server := ocf("nfsd", "heartbeat:nfsserver")
	const hostFirst = "}' >> /etc/ganesha/g.conf\n echo 'CLIENT { Clients = 192.0.2.5; Access_Type = RO;"
	requireMeanings(t, []meaning{
		{name: "a host precedes its network", resources: onVolume(data(), export("n", "192.0.2.0/24", "rw"), export("h", "192.0.2.5", "ro")), constraints: onDRBD, want: list(hostFirst)},
		{name: "two cloned roots", resources: wrap("clone", "k", export("h", "192.0.2.5", "ro", "fsid=0")) + wrap("clone", "k2", export("n", "192.0.2.0/24", "rw", "fsid=0")) + onVolume(data(), server),
			constraints: onDRBD, want: list(hostFirst, "192.0.2.0/24")},
		{name: "a disabled root", resources: wrap("clone", "k", meta("target-role=Stopped"), export("n", "*", "rw", "fsid=0")) + onVolume(data(), server), constraints: onDRBD, not: list("Clients = *")},
		{name: "all of IPv4", resources: onVolume(data(), export("n", "0.0.0.0/0", "all_squash,no_all_squash")), constraints: onDRBD, not: list("Clients = *", "All_Squash")},
		{name: "an export outside DRBD", resources: allFenced + wrap("clone", "k", script("d", "nfs")) + onVolume(data(), export("n", "*", "ro")) + export("other", "*", "ro", "directory=/home"),
			constraints: onDRBD, want: list(comment + `"other"`)},
		{name: "one user with two passwords", resources: onVolume(target("t", "incoming_username=u", "incoming_password=1"), target("u", "incoming_username=u", "incoming_password=2")), constraints: onDRBD, want: list(comment)},
		{name: "separate portals", resources: onVolume(target("t", "portals=192.0.2.5"), target("u", "portals=192.0.2.6")), constraints: onDRBD, want: list(comment)},
		{name: "a port that stays blocked", resources: wrap("group", "g", ocf("b", "heartbeat:portblock", "action=block", "portno=3306"), ocf("u", "heartbeat:portblock", "action=unblock", "portno=80")), want: list(comment)},
		{name: "the password of a CIFS mount", resources: allFenced + ocf("m", "heartbeat:Filesystem", "device=//h/s", "options=username=u,pass=SECRET"), not: list("SECRET")},
		{name: "a rule for the primary", resources: wrap("master", "ms", ocf("db", "heartbeat:pgsql", "rep_mode=sync")) + unit("app"), want: list(comment + `"app"`), not: list("readers {"),
			constraints: `<rsc_location rsc="app"><rule score="-INFINITY"><expression attribute="db-status" operation="ne" value="PRI"/></rule></rsc_location>`},
	})
}

func TestLargeInputsEndQuickly(t *testing.T) {
	var many, users, long, parameters []string
	for i := range 1900 {
		id := fmt.Sprint("r", i)
		many, users = append(many, unit(id)), append(users, `<primitive id="`+id+`" template="t"/>`)
		long, parameters = append(long, address(id, fmt.Sprintf("10.0.%d.%d", i/200, i%200+1))), append(parameters, id+"="+strings.Repeat("x", 50))
	}
	template := `<template id="t" class="ocf" provider="heartbeat" type="Dummy">` + params(parameters[:300]...) + "</template>"
	for name, c := range map[string]struct {
		resources string
		err       error
		comments  int
	}{
		"600 services":     {resources: strings.Join(many[:600], ""), comments: 88},
		"a large template": {resources: template + strings.Join(users, ""), err: errTooLarge},
		"one long group":   {resources: wrap("group", "g", long...), comments: 1},
	} {
		in, began := parse(t, document("", c.resources, "", ""), ""), time.Now()
		r, err := Import(in)
		tier.AtMost(t, name, time.Since(began), 2*time.Second)
		if !errors.Is(err, c.err) || err == nil && strings.Count(r.Spec, comment) != c.comments {
			t.Errorf("%s: got %v, or another number of comments than %d", name, err, c.comments)
		}
	}
}
