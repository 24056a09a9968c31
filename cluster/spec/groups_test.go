package spec

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/hanode/hanode/cluster"
)

// settleGroup keeps the drawn group only for services with one site, and orders them after earlier members.
func (g *drawing) settleGroup(sv *cluster.ServiceSpec, earlier []cluster.ServiceSpec) {
	sv.After = nil
	if sv.Group == "" || sv.Run == "everywhere" || len(sv.Remotes) > 0 {
		sv.Group = ""
		return
	}
	sv.Group = "the-group"
	for _, o := range earlier {
		if o.Group != "" && rapid.Bool().Draw(g.t, "after") {
			sv.After = append(sv.After, o.Name)
		}
	}
}

func TestReferencesFormGroupsInStartOrder(t *testing.T) {
	const remote = "remote \"lyon\" {}\n"
	for name, x := range map[string]struct {
		web, app, db string
		group, order string
	}{
		"after":                       {`after = ["app"]`, `after = ["db"]`, "", "db", "db app web"},
		"one member names the group":  {`after = ["app"]`, `after = ["db"]`, `group = "shop"`, "shop", "db app web"},
		"requires with a second site": {remote + `requires = ["db"]`, "", remote, "db", "db web"},
		"requires within one site":    {`requires = ["db"]`, "", "", "", ""},
		"no order":                    {`group = "shop"`, `group = "shop"`, `group = "shop"`, "shop", "app db web"},
	} {
		var text strings.Builder
		for _, block := range [][2]string{{"web", x.web}, {"app", x.app}, {"db", x.db}} {
			fmt.Fprintf(&text, "service %q {\nnodes = [\"a\"]\n%s\n}\n", block[0], block[1])
		}
		s := mustParse(t, text.String())
		order := strings.Join(cluster.NamesOf(s.GroupOf("web")), " ")
		if group := s.Service("web").Group; group != x.group || order != x.order {
			t.Errorf("%s: group %q starts %q, want %q and %q", name, group, order, x.group, x.order)
		}
		needs := slices.ContainsFunc(NeedsLevel(s, cluster.LevelSites), func(n LevelNeed) bool { return n.What == "groups" })
		if needs != (x.group != "") {
			t.Errorf("%s: needs a newer feature level: %v", name, needs)
		}
	}
}
