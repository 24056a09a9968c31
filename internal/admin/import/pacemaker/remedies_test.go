package pacemaker

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

func TestMoreReplicasThanCloneMaxAreReported(t *testing.T) {
	resources := replica("clone-max=2") + wrap("group", "g", data())
	requireMeanings(t, []meaning{
		{name: "three hosts", resources: resources, constraints: onDRBD, res: "resource r0 { device /dev/drbd0; on a {} on b {} on c {} }",
			want: list("otherwise clone-max=2", "each of its 3 nodes"), not: list("not-needed clone-max")},
		{name: "two hosts", resources: resources, constraints: onDRBD, res: "resource r0 { device /dev/drbd0; on a {} on b {} }", want: list("not-needed clone-max")},
	})
}

func TestEveryResourceThatNeedsFencingIsNamed(t *testing.T) {
	members, want := list(data("device=/dev/sdb")), list("the effect of fs can outlast")
	for i := range 2 * maxCauses {
		members, want = append(members, ocf(fmt.Sprint("u", i), "acme:thing")), append(want, fmt.Sprintf("the agent of u%d,", i))
	}
	requireMeanings(t, []meaning{{name: "a disk and many agents", resources: wrap("group", "g", members...), want: want}})
}

func TestThePrintedNodesOptionWorks(t *testing.T) {
	for _, hosts := range [][2]string{{"nfs1.example.org", "NFS2.example.org"}, {"nfs_1", "nfs_2"}, {"nfs.fra", "nfs.ams"}} {
		for _, nodes := range [][2]string{{"srv1.example.net", "srv2.example.net"}, {"srv1", "srv2"}} {
			input := func() Input {
				return parse(t, `<configuration><nodes><node uname="srv1.example.net"/><node uname="srv2.example.net"/></nodes><resources>`+onVolume(data())+
					"</resources><constraints>"+onDRBD+"</constraints></configuration>", "resource r0 { device /dev/drbd0; on "+hosts[0]+" {} on "+hosts[1]+" {} }")
			}
			report := render(mustImport(t, input()))
			m := regexp.MustCompile(`--nodes ([a-z0-9-]+)=NODE,([a-z0-9-]+)=NODE, .*srv1.example.net, srv2.example.net`).FindStringSubmatch(report)
			if m == nil {
				t.Fatalf("no usable --nodes in:\n%s", report)
			}
			in := input()
			in.Names = map[string]string{nodes[0]: m[1], nodes[1]: m[2]}
			if got := render(mustImport(t, in)); strings.Contains(got, "not-carried") {
				t.Errorf("%v:\n%s", in.Names, got)
			}
		}
	}
}

func TestAReasonIsTrueAndHasARemedy(t *testing.T) {
	mesh := func(common, own string) string {
		return "resource r0 { device /dev/drbd0; " + common + " connection-mesh { net { protocol " + own + "; } } }"
	}
	ping := func(hosts string) string { return wrap("clone", "k", ocf("p", "pacemaker:ping", "host_list="+hosts)) }
	requireMeanings(t, []meaning{
		{name: "an agent that controls no power", resources: `<primitive id="f" class="stonith" type="fence_sbd"/>`, want: list("does not control the power"), not: list("pcmk_host_list")},
		{name: "protocol C in a mesh", resources: onVolume(data()), constraints: onDRBD, res: mesh("", "C"), want: list(" carried protocol C"), not: list("distant replica")},
		{name: "another protocol in a mesh", resources: onVolume(data()), constraints: onDRBD, res: mesh("protocol A; connection {}", "C"), want: list("not-carried protocol C", "which is async")},
		{name: "another device", resources: onVolume(data()), constraints: onDRBD, res: "resource r0 { device minor 7; }", want: list("its device is /dev/drbd0", "only /dev/drbd7", "import again")},
		{name: "an unused volume", resources: onVolume(data()), constraints: onDRBD, res: twoVolumes, want: list(comment, "uses its volume 1. Add"), not: list("carried resource r0")},
		{name: "a ping without a rule", resources: ping("192.0.2.1"), want: list("no rule bans"), not: list("several hosts")},
		{name: "a ping of two hosts", resources: ping("192.0.2.1 192.0.2.2"), want: list("several hosts"), not: list("no rule bans")},
	})
}

func TestThePostgreSQLUnitIsCheckedBeforeAnythingStops(t *testing.T) {
	for _, db := range []string{script("db", "postgresql"), unit("postgresql")} {
		r := mustImport(t, parse(t, document("", unit("first")+onVolume(data(), db), onDRBD, ""), ""))
		if first := r.Steps[0]; !strings.Contains(first.What, "postgresql@15-main") || !strings.Contains(first.Commands[0], "Type=oneshot") {
			t.Errorf("the first step is %v", first)
		}
	}
	requireMeanings(t, []meaning{
		{name: "the wrapper", resources: unit("postgresql"), want: list("otherwise primitive postgresql: on Debian")},
		{name: "an instance", resources: unit("postgresql@15-main"), not: list("Debian", "oneshot")},
	})
}

func TestTheReportNamesWhatTheSpecHas(t *testing.T) {
	second := ocf("fs2", "heartbeat:Filesystem", "device=/dev/drbd1", "directory=/srv/logs")
	requireMeanings(t, []meaning{
		{name: "failures that never expire", resources: unit("x", meta("migration-threshold=2")), want: list(`otherwise primitive x: within = "2592000s"`, "never expire")},
		{name: "a failure-timeout", resources: unit("x", meta("migration-threshold=2", "failure-timeout=60")), not: list("never expire")},
		{name: "two volumes", resources: onVolume(data(), second), constraints: onDRBD, res: twoVolumes, want: list(`resource r0: volume "data" and volume "logs" of service`)},
	})
}

func TestAReasonCoversTheWholeCause(t *testing.T) {
	const banAll = `<rsc_location rsc="x"><rule score="-INFINITY"><expression attribute="pingd" operation="lt" value="200"/></rule></rsc_location>`
	disk := data("device=/dev/sdb")
	requireMeanings(t, []meaning{
		{name: "a ping rule that bans every node", resources: unit("x") + wrap("clone", "k", ocf("p", "pacemaker:ping", "host_list=192.0.2.1", "multiplier=100")), constraints: banAll,
			want: list("no rule bans exactly the nodes without connectivity")},
		{name: "no fence device", resources: disk, want: list("no fence device was converted for any of its nodes")},
		{name: "one fence device", resources: disk + stonith("f", "pcmk_host_list=b"), want: list("no fence device was converted for node a or c")},
	})
}
