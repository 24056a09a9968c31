package pacemaker

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func colocate(rsc, with, role string) string {
	return fmt.Sprintf(`<rsc_colocation rsc="%s" with-rsc="%s" with-rsc-role="%s" score="INFINITY"/>`, rsc, with, role)
}

func TestAClonePacemakerRunsOnce(t *testing.T) {
	const everywhere = `run = "everywhere"`
	clone := func(id string, list ...string) string { return wrap("clone", "k"+id, unit(id), meta(list...)) }
	requireMeanings(t, []meaning{
		{name: "with the primary", resources: onVolume(data()) + wrap("clone", "k", address("ip", "192.0.2.5")), constraints: onDRBD + colocate("k", "ms", "Master"),
			want: list("only one instance", `vip "192.0.2.5/24"`), not: list(comment, everywhere)},
		{name: "through another clone", resources: unit("x") + clone("y") + clone("z"), constraints: colocate("kz", "ky", "Started") + colocate("ky", "x", "Started"), not: list(comment, everywhere, `service "z"`)},
		{name: "clone-max", resources: clone("y", "clone-max=1"), not: list(comment, everywhere)},
		{name: "clone-max among the parameters", resources: wrap("clone", "k", params("clone-max=1"), ocf("y", "heartbeat:Dummy")), not: list(comment, everywhere)},
		{name: "with every replica", resources: onVolume(data()) + clone("y"), constraints: onDRBD + colocate("ky", "ms", "Started"), want: list(comment + `"y"`)},
		{name: "with two primaries", resources: replica("master-max=2") + clone("y"), constraints: colocate("ky", "ms", "Master"), not: list("only one instance")},
		{name: "without instances", resources: unit("x") + clone("y", "clone-max=0"), constraints: colocate("ky", "x", "Started"), want: list(comment + `"y"`)},
		{name: "with two on a node", resources: unit("x") + clone("y", "clone-node-max=2"), constraints: colocate("ky", "x", "Started"), want: list(comment + `"y"`)},
		{name: "a resource that follows a clone", resources: unit("x") + clone("y"), constraints: colocate("x", "ky", "Started"), want: list(everywhere)},
	})
}

func TestRoutesAndClonedMounts(t *testing.T) {
	route := func(list ...string) string {
		return ocf("route", "heartbeat:Route", append(list, "destination=198.51.100.0/24", "gateway=192.0.2.1")...)
	}
	mount := func(list ...string) string {
		return ocf("m", "heartbeat:Filesystem", append(list, "device=h:/www", "directory=/www", "fstype=nfs")...)
	}
	ip := address("ip", "192.0.2.5")
	requireMeanings(t, []meaning{
		{name: "a route", resources: wrap("group", "g", ip, route("table=7", "source=192.0.2.5"), unit("x")),
			want: list(`routes = ["198.51.100.0/24 via 192.0.2.1 src 192.0.2.5 table 7"]`), not: list(comment, "not-carried", "fence =")},
		{name: "without an address of its family", resources: wrap("group", "g", address("ip", "2001:db8::5"), route()), want: list(comment), not: list("routes =")},
		{name: "through the interface of a program", resources: wrap("group", "g", ip, unit("vpn"), route("device=tun0")), want: list(comment), not: list("routes =")},
		{name: "one that the spec cannot express", resources: allFenced + wrap("group", "g", ip, route("table=office")), want: list(`ocf = "heartbeat:Route"`), not: list(comment)},
		{name: "a cloned mount", resources: wrap("clone", "k", wrap("group", "g", mount(), unit("x"))), want: list(`heartbeat/Filesystem", "start"]`, `timeout = "20s"`, "is not monitored"), not: list(comment)},
		{name: "a cloned route", resources: wrap("clone", "k", route()), want: list(`heartbeat/Route", "stop"]`), not: list(comment)},
		{name: "a mount on one node", resources: wrap("group", "g", mount(), unit("x")), want: list(comment)},
		{name: "a cloned disk", resources: wrap("clone", "k", mount("device=/dev/sdb", "fstype=ext4")), want: list(comment)},
		{name: "a mount after a program", resources: wrap("clone", "k", wrap("group", "g", unit("x"), mount())), want: list(comment)},
		{name: "a mount with a password", resources: wrap("clone", "k", mount("fstype=cifs", "options=password=SECRET")), want: list(comment), not: list("SECRET")},
	})
}

func TestADeviceThatDoesNotNameDRBD(t *testing.T) {
	const unknown = "cannot determine"
	second := func(device string) string {
		return ocf("fs2", "heartbeat:Filesystem", "device="+device, "directory=/srv/two")
	}
	legacy := func(agent string, list ...string) string {
		return `<primitive id="` + agent + `" class="heartbeat" type="` + agent + `">` + params(list...) + "</primitive>"
	}
	requireMeanings(t, []meaning{
		{name: "a label", resources: onVolume(data("device=-L data")), constraints: onDRBD,
			want: list("lsblk -snro NAME /dev/disk/by-label/data | grep -x 'drbd[0-9]*'\n pcs", "mount -o ro /dev/disk/by-label/data "), not: list(comment)},
		{name: "two logical volumes", resources: onVolume(data("device=/dev/v/a"), second("/dev/v/b")), constraints: onDRBD, want: list(`volume "two"`), not: list(comment)},
		{name: "they fill one volume", resources: onVolume(data("device=/dev/v/a"), second("/dev/v/b")), constraints: onDRBD, res: twoVolumes, want: list("not-carried volume 1")},
		{name: "two labels", resources: onVolume(data("device=LABEL=a"), second("LABEL=b")), constraints: onDRBD, want: list(unknown)},
		{name: "DRBD has another user", resources: onVolume(second("UUID=1"), data()), constraints: onDRBD, want: list(unknown)},
		{name: "a program may decrypt it", resources: onVolume(unit("luks"), data("device=LABEL=a")), constraints: onDRBD, want: list(unknown)},
		{name: "a mapped device", resources: onVolume(data("device=/dev/mapper/plain")), constraints: onDRBD, want: list(unknown)},
		{name: "a disk", resources: onVolume(data("device=/dev/sdb")), constraints: onDRBD, want: list(unknown)},
		{name: "the class heartbeat", resources: wrap("group", "g", legacy("drbddisk", "1=r0"), legacy("LVM", "1=v"), legacy("Filesystem", "1=/dev/v/l", "2=/srv/x", "3=ext3"), legacy("IPaddr", "1=192.0.2.5")),
			want: list(`path = "/srv/x"`, `vip "192.0.2.5/24"`), not: list(comment, "not-carried primitive")},
	})
}

func TestTheExportTableAndBindMounts(t *testing.T) {
	server := script("nfsd", "nfs-kernel-server")
	bind := func(options string) string {
		return ocf("b", "heartbeat:Filesystem", "device=/srv/data/files", "directory=/export/files", "fstype=none", "options="+options)
	}
	requireMeanings(t, []meaning{
		{name: "a table", resources: onVolume(data(), server), constraints: onDRBD, exports: "/srv *(fsid=0)\n/srv/data/x *(ro) host(rw,no_root_squash)",
			want: list(`Pseudo = "/data/x"`, "Clients = host; Access_Type = RW;", "exports:2 otherwise /srv/data/x host"), not: list(comment, "not-carried")},
		{name: "another directory", resources: onVolume(data(), server), constraints: onDRBD, exports: "/home *\n/srv/data *", want: list("exports:1 not-carried /home"), not: list(comment, `"/home"`)},
		{name: "no server", resources: onVolume(data()), constraints: onDRBD, exports: "/srv/data *", want: list("exports:1 not-carried")},
		{name: "Kerberos", resources: onVolume(data(), server), constraints: onDRBD, exports: "/srv/data *(sec=krb5)", want: list(comment, "exports:1 not-carried")},
		{name: "a bind mount", resources: onVolume(data(), bind("bind"), server), constraints: onDRBD, exports: "/export *(fsid=0)\n/export/files/x *",
			want: list(`Path = "/srv/data/files/x"; Pseudo = "/files/x"`, "there is no bind mount"), not: list(comment, "not-carried")},
		{name: "one that a program may use", resources: onVolume(data(), bind("bind"), server, unit("x")), constraints: onDRBD, exports: "/export/files *",
			want: list(`Path = "/srv/data/files"; Pseudo = "/export/files"`, "mount --bind"), not: list(comment)},
		{name: "a read-only one", resources: onVolume(data(), bind("bind,ro"), server), constraints: onDRBD, exports: "/export/files *(rw)", want: list(comment)},
	})
}

func TestPingThresholds(t *testing.T) {
	var cases []meaning
	for rule, converted := range map[string]bool{"or not_defined lt 100": true, "and defined lte 99": true, "and defined lt 101": false, "or not_defined lte 100": false,
		"or defined lt 1": false, "and not_defined lt 1": false, "or not_defined lt 0": false} {
		w := strings.Fields(rule)
		cases = append(cases, meaning{name: rule, resources: unit("x") + wrap("clone", "k", ocf("p", "pacemaker:ping", "host_list=192.0.2.1", "multiplier=100")),
			constraints: fmt.Sprintf(`<rsc_location rsc="x"><rule id="n" score="-INFINITY" boolean-op="%s"><expression attribute="pingd" operation="%s"/>
				<expression attribute="pingd" operation="%s" value="%s"/></rule></rsc_location>`, w[0], w[1], w[2], w[3]),
			want: list(map[bool]string{true: `ping = "192.0.2.1"`, false: "not-carried rule n"}[converted])})
	}
	requireMeanings(t, cases)
}

func TestSettingsWithoutACounterpart(t *testing.T) {
	ip := func(broadcast string) string {
		return ocf("ip", "heartbeat:IPaddr2", "ip=192.0.2.5", "cidr_netmask=25", "broadcast="+broadcast)
	}
	depth := func(n string) string {
		return unit("x", `<operations><op name="monitor" interval="5">`+params("depth="+n)+"</op></operations>")
	}
	handler := func(command string) string {
		return `resource r0 { device /dev/drbd0; handlers { after-resync-target "` + command + `"; } }`
	}
	requireMeanings(t, []meaning{
		{name: "an agent that sets attributes", resources: unit("x") + wrap("clone", "k", ocf("d", "pacemaker:HealthSMART")), constraints: colocate("x", "k", "Started"), want: list("not-carried clone k"), not: list(comment)},
		{name: "defaults", resources: ip("192.0.2.127") + depth("0"), not: list("not-carried")},
		{name: "other values", resources: ip("192.0.2.255") + depth("10"), want: list("not-carried broadcast", "not-carried depth")},
		{name: "the handler that unfences", resources: onVolume(data()), constraints: onDRBD, res: handler("/usr/lib/drbd/crm-unfence-peer.9.sh"), not: list("not-carried")},
		{name: "with another command", resources: onVolume(data()), constraints: onDRBD, res: handler("/bin/notify; /usr/lib/drbd/crm-unfence-peer.sh"), want: list("not-carried after-resync-target")},
	})
}

func TestNodesCanComeFromTheCommandLine(t *testing.T) {
	in := parse(t, "<configuration><resources>"+unit("x")+"</resources><constraints>"+location("x", "db2", "5")+"</constraints></configuration>", "")
	if _, err := Import(in); !errors.Is(err, ErrNoNodes) {
		t.Errorf("got %v", err)
	}
	in.Names = map[string]string{"db1": "a", "db2": "b"}
	requireOutput(t, in, `nodes = ["b", "a"]`)
}
