package pacemaker

import (
	"strings"
	"testing"
)

func withOperations(primitive, ops string) string {
	return strings.Replace(primitive, "</primitive>", "<operations>"+ops+"</operations></primitive>", 1)
}

func TestNoPolicyIsDroppedAsNotNeeded(t *testing.T) {
	options := func(text string) string { return "resource r0 { device /dev/drbd0; options { " + text + " } }" }
	const stop = `<op id="halt" name="stop" interval="0" on-fail="block"/>`
	ip := strings.Replace(address("ip", "192.0.2.5"), "</primitive>", meta("migration-threshold=1", "failure-timeout=60")+"</primitive>", 1)
	requireMeanings(t, []meaning{
		{name: "a minimum of replicas", resources: onVolume(data()), constraints: onDRBD, res: options("quorum majority; quorum-minimum-redundancy 2; on-no-quorum io-error;"),
			want: list("not-carried quorum-minimum-redundancy", "otherwise quorum majority", "otherwise on-no-quorum")},
		{name: "no minimum", resources: onVolume(data()), constraints: onDRBD, res: options("quorum off; quorum-minimum-redundancy 1;"), not: list("not-carried", "otherwise quorum")},
		{name: "the threshold of an address", resources: wrap("group", "g", ip, unit("x")), want: list("otherwise migration-threshold=1", "otherwise failure-timeout=60")},
		{name: "on-fail of a volume", resources: onVolume(withOperations(data(), stop)), constraints: onDRBD, want: list("does not apply on-fail=block")},
		{name: "on-fail of a disk", resources: allFenced + withOperations(data("device=/dev/sdb"), stop), want: list("does not apply on-fail=block")},
		{name: "the monitor of a role", resources: withOperations(ocf("x", "heartbeat:Dummy"), `<op name="monitor" interval="60" timeout="90"/><op name="monitor" interval="5" timeout="5" role="Master"/>`),
			want: list(`monitor_every = "60s"`), not: list("not-carried")},
		{name: "require-all without a set", resources: unit("x") + unit("y"), constraints: `<rsc_order first="x" then="y" require-all="false"/>`, not: list("not-carried")},
		{name: "fsid=root", resources: onVolume(data(), script("nfsd", "nfs-kernel-server")), constraints: onDRBD, exports: "/srv/data host(rw,fsid=root)", want: list(`Pseudo = "/"`)},
	})
}

func TestNoStepTouchesARefusedPath(t *testing.T) {
	second := func(dir string) string {
		return ocf("fs2", "heartbeat:Filesystem", "device=/dev/drbd1", "directory="+dir)
	}
	requireMeanings(t, []meaning{
		{name: "a system directory", resources: onVolume(data("directory=/var/lib")), constraints: onDRBD, want: list(comment, "/var/lib is a system directory"), not: list("mv -T", "rsync", "volume adopt")},
		{name: "below another", resources: onVolume(data(), second("/srv/data/log")), constraints: onDRBD, res: twoVolumes, want: list(comment, "overlaps with the volume at /srv/data"), not: list("--from /srv/data/log")},
		{name: "above another", resources: onVolume(second("/srv/data/log"), data()), constraints: onDRBD, res: twoVolumes, want: list(comment), not: list("mv -T /srv/data ")},
		{name: "in another service", resources: onVolume(data()) + wrap("master", "ms2", ocf("r2", "linbit:drbd", "drbd_resource=r1")) + second("/srv/data/log"), constraints: onDRBD,
			res: "resource r0 { device /dev/drbd0; } resource r1 { device /dev/drbd1; }", want: list(comment+`"g"`, comment+`"fs2"`)},
		{name: "next to another", resources: onVolume(data(), second("/srv/data2")), constraints: onDRBD, res: twoVolumes, not: list(comment)},
	})
}

func TestTheReportGivesEachTrueCause(t *testing.T) {
	requireMeanings(t, []meaning{
		{name: "two causes", resources: strings.Replace(ocf("x", "acme:thing"), "</primitive>", meta("target-role=Stopped")+"</primitive>", 1), want: list("is disabled in Pacemaker", "needs power fencing")},
		{name: "a dependent service has steps", resources: unit("x", meta("is-managed=false")) + unit("y"), constraints: `<rsc_order first="x" then="y"/>`, want: list("later: pcs resource disable --wait y")},
		{name: "a cycle", resources: wrap("group", "g", unit("x"), unit("y")), constraints: `<rsc_order first="y" then="x"/>`, want: list("y starts both before and after x")},
		{name: "a group with one reference", resources: unit("x") + wrap("group", "g", unit("y"), `<primitive_ref id="x"/>`), want: list(comment+`"g"`, comment+`"x"`)},
		{name: "other hosts", resources: onVolume(data()), constraints: onDRBD, res: "resource r0 { device /dev/drbd0; on p {} on q {} }",
			want: list("--nodes p=NODE,q=NODE"), not: list("no node is allowed", "fewer than two")},
	})
}

func TestNodeNames(t *testing.T) {
	input := func(first, second, res string) Input {
		return parse(t, `<configuration><nodes><node uname="`+first+`"/><node uname="`+second+`"/></nodes><resources>`+onVolume(data())+
			"</resources><constraints>"+onDRBD+"</constraints></configuration>", res)
	}
	const long = "idc1-prd-cluster-nas-node-"
	requireOutput(t, input(long+"02", long+"01", ""), `nodes = ["`+long+`02", "`+long+`01"]`)
	requireOutput(t, input("europe-"+long+"02", "europe-"+long+"01", ""), `nodes = ["ope-`+long+`02", "ope-`+long+`01"]`)
	requireOutput(t, input("db.fra", "DB.ams", ""), `nodes = ["db-fra", "db-ams"]`)

	const hosts = "resource r0 { device /dev/drbd0; on p { address 192.0.2.1:7788; } on Q.example.org { address ipv4 192.0.2.2:7788; } }"
	requireOutput(t, input("192.0.2.1", "192.0.2.2", hosts), `nodes = ["192-0-2-1", "192-0-2-2"]`)
	in := input("ring1", "ring2", hosts)
	in.Names = map[string]string{"ring1": "p", "ring2": "q"}
	requireOutput(t, in, `nodes = ["p", "q"]`)
}
