package spec

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// settleIdentities removes the conflicts from a generated spec, in which all routes and all rules are the same.
func settleIdentities(s *cluster.Spec) {
	routed := false
	for i := range s.Services {
		sv := &s.Services[i]
		if slices.ContainsFunc(sv.Processes, func(p cluster.ProcessSpec) bool { return p.Systemd != "" }) {
			sv.Hostname = ""
		}
		for j := range sv.VIPs {
			v := &sv.VIPs[j]
			if routed {
				v.Routes, v.Rules = nil, nil
			}
			if routed = routed || v.HasRouting(); slices.Contains(v.Alternates, v.Interface) {
				v.Alternates = nil
			}
		}
	}
}

func gatewayText(name, nodes, vip, keys string) string {
	return fmt.Sprintf("service %q {\nnodes = [%s]\nvip %q {\n%s\n}\n}\n", name, nodes, vip, keys)
}

func TestIdentityKeysAreCheckedAgainstEachOther(t *testing.T) {
	one := func(keys string) string { return gatewayText("gw", `"a"`, "10.0.0.1/24", keys) }
	two := func(first, nodes, second string) string {
		return one(first) + gatewayText("other", nodes, "10.0.0.2/24", second)
	}
	var many []string
	for i := range cluster.MaxRoutes + 1 {
		many = append(many, fmt.Sprintf("10.9.%d.0/24", i))
	}
	for _, c := range []struct{ text, want string }{
		{one(`routes = ["default by 10.0.0.9"]`), `"by" is not supported`},
		{one(`rules = ["from 10.0.0.0/24 table 5"]`), "priority is missing"},
		{one(`routes = ["default via 10.0.0.8", "0.0.0.0/0 via 10.0.0.9"]`), "conflicts with"},
		{one(`routes = ["default via 10.0.0.8", "default via 10.0.0.9 metric 5"]`), ""},
		{one("routes = " + quoteList(many)), "too many routes"},
		{one("routes = " + quoteList(many[1:])), ""},
		{two(`routes = ["default via 10.0.0.8"]`, `"a"`, `routes = ["default via 10.0.0.9 metric 5"]`), "conflicts with"},
		{two(`routes = ["default via 10.0.0.8"]`, `"b"`, `routes = ["default via 10.0.0.9"]`), ""},
		{two(`rules = ["priority 5 table 5"]`, `"a"`, `rules = ["priority 5 iif eth0 table 6"]`), "conflicts with"},
		{two(`rules = ["priority 5 table 5"]`, `"a"`, `rules = ["priority 5 from ::/0 table 5"]`), ""},
		{one(`alternate_interfaces = ["eth1"]`), "no effect unless interface"},
		{one("interface = \"eth0\"\nalternate_interfaces = [\"eth0\"]"), "already the interface"},
		{one("interface = \"eth0\"\nalternate_interfaces = [\"lo\"]"), "lo never loses its link"},
		{one("interface = \"eth0\"\nalternate_interfaces = [\"e1\", \"e2\", \"e3\", \"e4\"]"), "too many alternate"},
		{"service \"s\" {\nnodes = [\"a\"]\nhostname = \"a b\"\n}", "not a valid host name"},
		{"service \"s\" {\nnodes = [\"a\"]\nhostname = \"files\"\nprocess \"p\" { systemd = \"smbd.service\" }\n}", "systemd starts it with the host name of the node"},
	} {
		s, wrong := Parse("x.hcl", []byte(c.text))
		switch {
		case c.want == "" && wrong != nil, c.want != "" && (wrong == nil || !strings.Contains(wrong[0].What, c.want)):
			t.Errorf("got %v, want %q for\n%.300s", wrong, c.want, c.text)
		case c.want == "" && len(NeedsLevel(s, cluster.LevelSites)) == 0:
			t.Errorf("an older member would ignore the keys of\n%.300s", c.text)
		}
	}
}

func TestRoutesAreCheckedAgainstTheNode(t *testing.T) {
	env := NodeEnv{Name: "a", Interfaces: func() ([]Interface, error) {
		return []Interface{{Name: "eth0", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.11/24")}}}, nil
	}}
	for keys, want := range map[string]string{
		`routes = ["default via 10.0.0.9 dev eth0 src 10.0.0.1"]`: "",
		`routes = ["default via 192.0.2.1", "192.0.2.1"]`:         "",
		`routes = ["default via 192.0.2.1 onlink"]`:               "",
		`routes = ["default via 192.0.2.1"]`:                      "the gateway of the route",
		`routes = ["default dev eth7"]`:                           "there is no interface eth7",
		`routes = ["default src 10.0.0.12"]`:                      "the source of the route",
		"interface = \"eth0\"\nalternate_interfaces = [\"eth1\"]": "there is no interface eth1",
	} {
		found := Validate(mustParse(t, gatewayText("gw", `"a"`, "10.0.0.1/24", keys)), env)
		if (want == "") != (len(found) == 0) || want != "" && !strings.Contains(found[0].What, want) {
			t.Errorf("%s: got %v, want %q", keys, found, want)
		}
	}
}
