package cluster

import (
	"fmt"
	"strings"
	"testing"
)

func TestDeferJoins(t *testing.T) {
	for deferred, want := range map[string]string{
		"":           "db:db/[][] app:db/[db][] web:db/[app][db] other:/[][]",
		"app other":  "db:db/[][] app:/db[][] web:db/[db][db] other:/[][]",
		"db":         "db:/app[][] app:app/[][] web:app/[app][] other:/[][]",
		"db app web": "db:/db[][] app:/db[][] web:/db[][] other:/[][]",
	} {
		s := Spec{Services: []ServiceSpec{{Name: "db", Group: "db"}, {Name: "app", Group: "db", After: []string{"db"}},
			{Name: "web", Group: "db", After: []string{"app"}, Requires: []string{"db"}}, {Name: "other"}}}
		s.DeferJoins(strings.Fields(deferred))
		var all []string
		for _, v := range s.Services {
			all = append(all, fmt.Sprintf("%s:%s/%s%v%v", v.Name, v.Group, v.Joins, v.After, v.Requires))
		}
		if got := strings.Join(all, " "); got != want {
			t.Errorf("%q: got %s, want %s", deferred, got, want)
		}
	}
}
