package specs

import (
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
)

// Those of the old cluster that have yet to join are no strangers to the spec; a name that it never had is one.
func TestASpecMayNameTheMembersThatARestoredClusterAwaits(t *testing.T) {
	text := `service "db" {
  nodes = ["a", "b"]

  volume "data" {
    path = "/srv/db"
  }
}
`
	now, ds := spec.Parse("s.hcl", []byte(text))
	if len(ds) > 0 {
		t.Fatal(ds)
	}
	joined := []spec.Member{{Name: "a", Role: cluster.RoleNode}}
	for _, c := range []struct {
		was  []string
		text string
		ok   bool
	}{
		{[]string{"old"}, text, true},
		{[]string{"old"}, strings.Replace(text, `"b"`, `"c"`, 1), false},
		{nil, text, false},
	} {
		members := slices.Concat(joined, awaited(now, c.was, joined))
		if _, ds := spec.Parse("s.hcl", []byte(c.text), spec.WithMembers(members...)); (len(ds) == 0) != c.ok {
			t.Errorf("after %q, %q: %v", c.was, c.text, ds)
		}
	}
}
