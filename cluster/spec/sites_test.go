package spec

import (
	"reflect"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

const twoSites = `service "db" {
  nodes         = ["a", "b"]
  site_failover = "automatic"
  max_loss      = "10s"
  vip "10.1.0.50/24" { sites = ["paris"] }
  vip "10.2.0.50/24" { sites = ["lyon"] }
  volume "data" { path = "/srv/data" }
  remote "lyon" { nodes = ["c"] }
}
`

func TestTheOtherSiteRunsTheMirrorOfAService(t *testing.T) {
	paris := mustParse(t, twoSites, AtSite("paris")).Services[0]
	const own = "# of lyon\nservice \"web\" { nodes = [\"c\"] }\n"
	text := WithBlocks(own, ServiceText{"db", `service "db" {}`})
	text = WithBlocks(text, ServiceText{"db", Blocks(own + twoSites)["db"]})
	if text != own+"\n"+twoSites || Blocks(WithBlocks(text, ServiceText{Service: "db"}))["db"] != "" {
		t.Errorf("the site's own text has changed:\n%s", text)
	}
	members := WithMembers(Member{Name: "c", Role: cluster.RoleNode},
		Member{Name: "a", Role: cluster.RoleGuest, Site: "paris"})
	lyon := mustParse(t, text, members, AtSite("lyon")).Service("db")
	if len(paris.VIPs) != 1 || paris.VIPs[0].Sites[0] != "paris" || !reflect.DeepEqual(paris.VIPs, lyon.FarVIPs) || !reflect.DeepEqual(lyon.VIPs, paris.FarVIPs) {
		t.Errorf("paris takes %v, lyon %v", paris.VIPs, lyon.VIPs)
	}
	if paris.Home != "" || lyon.Home != "paris" || !reflect.DeepEqual(lyon.Nodes, []string{"c"}) || lyon.RemoteOf("b", "paris") == nil {
		t.Errorf("at lyon: %+v", lyon)
	}
}

func TestAnAutomaticSiteFailoverNeedsAnArbiter(t *testing.T) {
	_, ds := Parse("x.hcl", []byte(twoSites), WithArbiter(false))
	if len(ds) != 1 || ds[0].Line != 3 || !strings.Contains(ds[0].What, "requires an arbiter") {
		t.Errorf("%v", ds)
	}
}

func TestSeveralBlocksAreReplacedAtOnce(t *testing.T) {
	const src = "service \"a\" {}\n# kept\nservice \"b\" {}\nservice \"c\" {}\n"
	edits := []ServiceText{{"d", "D"}, {"c", "C"}, {"b", ""}, {"a", "A"}, {"missing", ""}}
	for _, bom := range []string{"", "\ufeff"} {
		if got, want := WithBlocks(bom+src, edits...), bom+"A\n# kept\n\nC\n\nD\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for i := range src {
		if got := WithBlocks(src[:i]+src[i+1:], edits...); !strings.Contains(got, "D") {
			t.Errorf("without byte %d: %q", i, got)
		}
	}
}

func TestSingleBlockFunctions(t *testing.T) {
	src := []byte(`service "a" {}`)
	if got := BlockOf(src, "b"); got != nil {
		t.Errorf("a missing service has the block %q", got)
	}
	if got := WithBlock(nil, "a", BlockOf(src, "a")); string(got) != string(src)+"\n" {
		t.Errorf("the copy is %q", got)
	}
	if got := WithBlock(src, "a", nil); len(got) > 0 {
		t.Errorf("%q remains after the removal", got)
	}
}

func TestBlocksDoesNotParseWhatCouldOverflowTheStack(t *testing.T) {
	nested := strings.Repeat("(", maxDepth) + "1" + strings.Repeat(")", maxDepth)
	if got := Blocks(`service "db" { load = ` + nested + " }\n"); len(got) > 0 {
		t.Error(got)
	}
}
