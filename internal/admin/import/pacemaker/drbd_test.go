package pacemaker

import (
	"errors"
	"strings"
	"testing"
)

func TestTheModeFollowsTheProtocolOfTheConnections(t *testing.T) {
	link := func(kind, protocol string) string { return kind + " { net { protocol " + protocol + "; } } " }
	with := func(name, res string, want, not []string) meaning {
		return meaning{name: name, resources: onVolume(data(), exportfs("e", "/srv/data", "rw")), constraints: onDRBD, res: "resource r0 { device /dev/drbd0; " + res + "}", want: want, not: not}
	}
	async, sync := list(`otherwise protocol A: mode = "async"`, "with protocol A, an automatic failover"), list(`mode = "sync"`)
	requireMeanings(t, []meaning{
		with("a mesh", link("connection-mesh", "A"), async, sync),
		with("every connection", "protocol C; "+link("connection", "A")+link("connection", "A"), async, sync),
		with("an overridden protocol A", "protocol A; "+link("connection", "C"), sync, async),
		with("one distant replica", link("connection", "A")+link("connection", "C"), list("which is sync"), list(`mode = "async"`)),
		with("a connection with the default", link("connection", "A")+"connection {}", list("which is sync"), list(`mode = "async"`)),
	})
}

func TestANodeHasOneDRBDHost(t *testing.T) {
	input := func(hosts string) Input {
		return parse(t, document("", onVolume(data()), onDRBD, ""), "resource r0 { device /dev/drbd0; "+hosts+" }")
	}
	for _, hosts := range []string{"on a {} on b {} on x {}", "on x {} on a {} on b {}"} {
		in := input(hosts)
		if got := render(mustImport(t, in)); !strings.Contains(got, "--nodes x=NODE, where NODE is the host's name in Pacemaker (c)") {
			t.Errorf("want only c as a choice in:\n%s", got)
		}
		in = input(hosts)
		in.Names = map[string]string{"b": "x"}
		if got := render(mustImport(t, in)); !strings.Contains(got, comment) || !strings.Contains(got, "both match the node b") {
			t.Errorf("want a refusal in:\n%s", got)
		}
	}
	if got := render(mustImport(t, input("on a {} on b {} on c { disk none; } on x {}"))); strings.Contains(got, "--nodes") || !strings.Contains(got, "not-carried on x") {
		t.Errorf("want a lost replica and no choice in:\n%s", got)
	}
}

func TestWhatDRBDDoesNotDefineIsNamed(t *testing.T) {
	on := func(volume string) string { return onVolume(data("device=/dev/drbd/by-res/r0" + volume)) }
	const implicit = "resource r0 { device /dev/drbd0; }"
	refused := list(comment, "define no volume 5 in the resource r0")
	requireMeanings(t, []meaning{
		{name: "one implicit volume", resources: on("/5"), constraints: onDRBD, res: implicit, want: refused, not: list("mount -o")},
		{name: "two volumes", resources: on("/5"), constraints: onDRBD, res: twoVolumes, want: refused, not: list("mount -o")},
		{name: "the implicit volume", resources: on("/0"), constraints: onDRBD, res: implicit, not: list(comment)},
		{name: "a volume of a host", resources: on("/5"), constraints: onDRBD, res: "resource r0 { on a { volume 5 { device minor 1; } } }", not: list(comment)},
		{name: "another resource", resources: onVolume(data()), constraints: onDRBD, res: "resource other { device /dev/drbd0; }",
			want: list(comment, "not-carried primitive r: the given DRBD files have no resource r0")},
	})
}

func TestDRBDNamesTheNodesIfTheConfigurationDoesNot(t *testing.T) {
	const res = "resource r0 { device /dev/drbd0; on n2.example.org {} on n1.example.org {} } resource r1 { on n1.example.org {} }"
	input := func(constraints, res string) Input {
		return parse(t, "<configuration><resources>"+onVolume(data())+"</resources><constraints>"+onDRBD+constraints+"</constraints></configuration>", res)
	}
	got := render(mustImport(t, input(location("g", "n1.example.org", "5"), res)))
	if !strings.Contains(got, `["n1", "n2"]`) || !strings.Contains(got, "assumes that the hosts in DRBD's files") {
		t.Errorf("want DRBD's hosts as a reported assumption in:\n%s", got)
	}
	in := input("", res)
	in.Names = map[string]string{"n1.example.org": "a", "n2.example.org": "b"}
	if got := render(mustImport(t, in)); !strings.Contains(got, `["a", "b"]`) || strings.Contains(got, "assumes that the hosts") {
		t.Errorf("want the nodes of --nodes in:\n%s", got)
	}
	const rule = `<rsc_location rsc="g"><rule score="-INFINITY"><expression attribute="#uname" operation="eq" value="n1"/></rule></rsc_location>`
	for name, in := range map[string]Input{"no hosts": input("", ""), "a ban of another name": input(location("g", "n1", "-INFINITY"), res), "a rule with another name": input(rule, res)} {
		if _, err := Import(in); !errors.Is(err, ErrNoNodes) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
