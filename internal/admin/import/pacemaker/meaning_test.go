package pacemaker

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/admin/import/cib"
	"github.com/hanode/hanode/internal/admin/import/drbd"
	"github.com/hanode/hanode/internal/admin/import/exports"
)

// pairs writes a set of name=value pairs.
func pairs(kind string, list ...string) string {
	text := "<" + kind + ">"
	for _, p := range list {
		name, value, _ := strings.Cut(p, "=")
		text += fmt.Sprintf(`<nvpair name="%s" value="%s"/>`, name, value)
	}
	return text + "</" + kind + ">"
}

func meta(list ...string) string   { return pairs("meta_attributes", list...) }
func params(list ...string) string { return pairs("instance_attributes", list...) }

func unit(id string, inside ...string) string {
	return fmt.Sprintf(`<primitive id="%s" class="systemd" type="%[1]s">%s</primitive>`, id, strings.Join(inside, ""))
}

func ocf(id, agent string, list ...string) string {
	provider, name, _ := strings.Cut(agent, ":")
	return fmt.Sprintf(`<primitive id="%s" class="ocf" provider="%s" type="%s">%s</primitive>`, id, provider, name, params(list...))
}

func stonith(id string, list ...string) string {
	return fmt.Sprintf(`<primitive id="%s" class="stonith" type="fence_ipmilan">%s</primitive>`, id, params(list...))
}

func wrap(kind, id string, inside ...string) string {
	return fmt.Sprintf(`<%s id="%s">%s</%[1]s>`, kind, id, strings.Join(inside, ""))
}

func location(rsc, node, score string) string {
	return fmt.Sprintf(`<rsc_location rsc="%s" node="%s" score="%s"/>`, rsc, node, score)
}

func document(property, resources, constraints, more string) string {
	return `<cib><configuration><crm_config>` + pairs("cluster_property_set", strings.Fields(property)...) + `</crm_config>
<nodes><node uname="a"/><node uname="b"/><node uname="c"/></nodes>
<resources>` + resources + "</resources>\n<constraints>" + constraints + "</constraints>" + more + "</configuration></cib>"
}

func replica(list ...string) string {
	return wrap("master", "ms", ocf("r", "linbit:drbd", "drbd_resource=r0"), meta(list...))
}

const (
	onDRBD  = `<rsc_colocation rsc="g" with-rsc="ms" with-rsc-role="Master" score="INFINITY"/><rsc_order first="ms" first-action="promote" then="g" then-action="start"/>`
	comment = "\n# service "
)

var allFenced = stonith("f", "pcmk_host_list=a b c")

// meaning is a configuration, and what its import must and must not print.
type meaning struct {
	name, property, resources, constraints, more, res, exports string
	want, not                                                  []string // with runs of spaces reduced to one
}

func TestMeaning(t *testing.T) {
	mount := func(list ...string) string {
		return ocf("fs", "heartbeat:Filesystem", append(list, "directory=/srv/it's")...)
	}
	requireMeanings(t, []meaning{
		{name: "a negative score bans", resources: unit("x"), constraints: location("x", "a", "-1") + location("x", "c", "5"), want: []string{`nodes = ["c", "b"]`, `failback = "automatic"`}},
		{name: "a ban overrides INFINITY", resources: unit("x"), constraints: location("x", "a", "INFINITY") + location("x", "a", "-INFINITY"), want: []string{`nodes = ["b", "c"]`}},
		{name: "a forgotten ban", resources: unit("x"), constraints: `<rsc_location id="cli-ban-x" rsc="x" node="a" score="-INFINITY"/>`,
			want: []string{"# Review nodes: a is excluded by cli-ban-x", `nodes = ["b", "c"]`}},
		{name: "the monitor of a shared disk", resources: allFenced + strings.Replace(mount("device=/dev/sdb", "fstype=xfs"), "</primitive>",
			`<operations><op id="fm" name="monitor" interval="20" on-fail="fence"/></operations></primitive>`, 1), want: []string{"not-carried op fm: hanode does not notice I/O errors", "on-fail=fence"}},
		{name: "opt-in", property: "symmetric-cluster=false", resources: unit("x"), constraints: location("x", "c", "0") + location("x", "b", "0"), want: []string{`nodes = ["b", "c"]`}},
		{name: "stickiness adds up in a group", resources: wrap("group", "g", meta("resource-stickiness=60"), unit("x"), unit("y")), constraints: location("g", "b", "100"), not: []string{`"automatic"`}},
		{name: "too little stickiness", resources: unit("x", meta("resource-stickiness=60")), constraints: location("x", "b", "100"), want: []string{`failback = "automatic"`}},
		{name: "inverted pattern", resources: unit("x") + unit("y"), constraints: `<rsc_location rsc-pattern="!^x" node="a" score="-INFINITY"/>`, want: []string{"\"x\" {\n nodes = [\"a\",", "\"y\" {\n nodes = [\"b\","}},
		{name: "a rule by time", resources: unit("x"), constraints: `<rsc_location rsc="x"><rule id="night" score="-INFINITY"><date_expression/></rule></rsc_location>`, want: []string{"not-carried rule night", `["a", "b", "c"]`}},
		{name: "ordered set", resources: unit("x") + unit("y"), constraints: `<rsc_colocation rsc="x" with-rsc="y" score="INFINITY"/>
			<rsc_order><resource_set><resource_ref id="y"/><resource_ref id="x"/></resource_set></rsc_order>`, want: []string{"\n }\n\n # x\n process \"x\""}},
		{name: "colocated sets depend on the next set", resources: unit("x") + wrap("clone", "k", unit("y")), constraints: `<rsc_colocation score="INFINITY">
			<resource_set><resource_ref id="x"/></resource_set><resource_set><resource_ref id="k"/></resource_set></rsc_colocation>`, want: []string{`requires = ["y"]`}, not: []string{comment}},
		{name: "advisory colocation", resources: unit("x") + unit("y"), constraints: `<rsc_colocation id="near" rsc="x" with-rsc="y" score="500"/>`, want: []string{"not-carried rsc_colocation near"}, not: []string{"requires ="}},
		{name: "the set with the higher score applies", resources: unit("x", meta("migration-threshold=5"), strings.Replace(meta("migration-threshold=1"), ">", ` score="2">`, 1)), want: []string{"restarts = 0"}},
		{name: "default timeout", resources: unit("x"), want: []string{`start_timeout = "20s"`, `stop_timeout = "20s"`}},
		{name: "a disabled resource is not started", resources: unit("x"), more: "<rsc_defaults>" + meta("target-role=Stopped") + "</rsc_defaults>", want: []string{comment}},
		{name: "nor is what depends on it", resources: unit("x", meta("is-managed=false")) + unit("y"), constraints: `<rsc_order first="x" then="y"/>`, want: []string{comment + `"y"`}},
		{name: "a ticket", resources: unit("x"), constraints: `<rsc_ticket rsc="x" ticket="t"/>`, want: []string{comment, "two sites at once"}},
		{name: "two primaries", resources: replica("master-max=2") + wrap("group", "g", mount("device=/dev/drbd0"), unit("x")), constraints: onDRBD, want: []string{comment, "dual-primary"}},
		{name: "a raw DRBD device", resources: replica() + wrap("group", "g", unit("x")), constraints: onDRBD, want: []string{comment, "cannot convert its data"}},
		{name: "a read-only mount", resources: replica() + wrap("group", "g", mount("device=/dev/drbd0", "options=ro")), constraints: onDRBD, want: []string{comment}},
		{name: "protocol A", resources: replica() + wrap("group", "g", mount("device=/dev/drbd0")), constraints: onDRBD, res: "common { protocol C; } resource r0 { net { protocol A; } }",
			want: []string{"\n mode = \"async\"", "loses acknowledged writes", `'/srv/it'\''s/'`}, not: []string{"is not ordered", "is not colocated"}},
		{name: "LVM on DRBD", resources: replica() + wrap("group", "g", ocf("vg", "heartbeat:LVM", "volgrpname=v"), mount("device=/dev/v/l")), constraints: onDRBD, want: []string{"\n volume ", "--wait ms vg"}, not: []string{comment}},
		{name: "missing DRBD constraints", resources: replica() + mount("device=/dev/drbd/by-res/r0/0"), want: []string{"is not ordered", "is not colocated", "\n volume "}},
		{name: "a shared disk without fencing", resources: mount("device=/dev/sdb", "fstype=xfs"), want: []string{comment, "no fence device was converted for any of its nodes"}},
		{name: "a mount after an agent", resources: allFenced + wrap("group", "g", ocf("vg", "heartbeat:LVM-activate", "vgname=v"), mount("device=/dev/v/l", "fstype=xfs")),
			want: []string{`ocf = "heartbeat:Filesystem"`, `fence = "required"`}, not: []string{comment}},
		{name: "disabled fencing grants no power", property: "stonith-enabled=false", resources: allFenced + unit("x"), not: []string{"fence_device \"", "fence ="}},
		{name: "a device without hosts", resources: stonith("f", "ip=192.0.2.1") + unit("x"), want: []string{"cannot know which machine"}, not: []string{"fence_device \""}},
		{name: "two devices are alternatives", resources: allFenced + stonith("g", "pcmk_host_list=a") + unit("x"), want: []string{"level = 2", `action = "reboot"`, `fence = "try"`}},
		{name: "a level needs all of its devices", resources: allFenced + stonith("g") + unit("x"), more: `<fencing-topology><fencing-level target="a" index="1" devices="f,g"/></fencing-topology>`,
			want: []string{`nodes = ["b", "c"]`}, not: []string{"fence ="}},
		{name: "passwords", resources: stonith("f", "pcmk_host_list=a", "password=SECRET", "snmp_priv_passwd=SECRET", "api_url=https://u:SECRET@h/", "ipmitool_path=ipmitool -P SECRET") +
			stonith("g", "password=SECRET") + ocf("db", "heartbeat:mysql", "test_passwd=SECRET", "replication_passwd=SECRET"), res: "resource r { net { sharedsecret SECRET; shared_secrte SECRET; cram-hmac-alg sha1 shared-secret SECRET; } }",
			want: []string{"secrets_file", comment + `"db"`}, not: []string{"SECRET"}},
		{name: "an agent that needs Pacemaker", resources: ocf("db", "heartbeat:galera"), want: []string{comment, "crm_attribute"}},
		{name: "a host address without an interface", resources: ocf("x", "heartbeat:IPaddr2", "ip=192.0.2.5", "cidr_netmask=32"), want: []string{`vip "192.0.2.5/24"`, "is a guess"}, not: []string{comment}},
		{name: "one address twice", resources: ocf("x", "heartbeat:IPaddr2", "ip=192.0.2.5") + ocf("y", "heartbeat:IPaddr2", "ip=192.0.2.5"), want: []string{"\nservice \"x\"", comment + `"y"`}},
		{name: "text stays text", resources: ocf("x&#10;y", "heartbeat:Dummy", "state=${a}&quot;&#10;}"), want: []string{`"$${a}\"\n}"`}},
	})
}

func requireMeanings(t *testing.T, cases []meaning) {
	for _, tc := range cases {
		t.Run(tc.name, func(t *testing.T) {
			s := sample{tc.name, document(tc.property, tc.resources, tc.constraints, tc.more), tc.res}
			in, err := parse(t, s.xml, s.res), error(nil)
			if in.Exports, err = exports.Read("exports", tc.exports); err != nil {
				t.Fatal(err)
			}
			got := "\n" + render(mustImport(t, in))
			for strings.Contains(got, "  ") {
				got = strings.ReplaceAll(got, "  ", " ")
			}
			for _, want := range tc.want {
				if !strings.Contains(got, want) {
					t.Errorf("missing %q in:%s", want, got)
				}
			}
			for _, not := range tc.not {
				if strings.Contains(got, not) {
					t.Errorf("unexpected %q in:%s", not, got)
				}
			}
			requireAccounted(t, s)
		})
	}
}

func TestBadFilesAreRefusedWithoutQuotingThem(t *testing.T) {
	for _, xml := range []string{"", "<resources/>", `<cib><configuration a="&SECRET;"/></cib>`, "<cib><configuration>", `<cib a="1" a="2"/>`, strings.Repeat("<cib>", 100),
		"<configuration/><configuration/>", "<configuration>" + strings.Repeat("<a/>", cib.MaxElements) + "</configuration>"} {
		if _, err := cib.Read([]byte(xml)); err == nil || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%.40s: %v", xml, err)
		}
	}
	for _, res := range []string{"resource r {", "}", "{", `shared-secret "SECRET;`, "net { shared-secret SECRET }", strings.Repeat("a {", 100)} {
		if _, err := drbd.Read("r.res", res); err == nil || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%.40s: %v", res, err)
		}
	}
	set := `<resource_set sequential="false">` + strings.Repeat(`<resource_ref id="x"/>`, 5000) + "</resource_set>"
	if _, err := Import(parse(t, document("", unit("x"), "<rsc_order>"+set+set+"</rsc_order>", ""), "")); err != errTooComplex {
		t.Errorf("25 million pairs: %v", err)
	}
}

func TestADeviceRebootsOnlyIfItsAgentPermitsIt(t *testing.T) {
	device := stonith("f", "pcmk_host_list=a")
	for why, c := range map[string]struct {
		device string
		ask    func(string) error
	}{
		"it only disconnects": {device, func(string) error { return errors.New("it only disconnects") }},
		"is not available":    {device, nil},
		"provides unfencing":  {strings.Replace(device, "</primitive>", meta("provides=unfencing")+"</primitive>", 1), func(string) error { return nil }},
	} {
		in := parse(t, document("stonith-action=reboot", c.device+unit("x"), "", ""), "")
		in.MaySwitchOn = c.ask
		if got := render(mustImport(t, in)); strings.Contains(got, `= "reboot"`) || !strings.Contains(got, why) {
			t.Errorf("want the action off and %q in:\n%s", why, got)
		}
	}
}
