package web

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestNoPageShowsOutputToTheRoleRead(t *testing.T) {
	const secret = "salaries"
	f := troubled()
	f.Do(func(s *api.Status) {
		s.Alarms[0].Text = "hook h (before-start): exit status 1: " + secret
		s.Service("db").Checks = []api.Check{{Name: "sql", State: "failing", Output: secret}}
	})
	for _, role := range []string{"read", "operate"} {
		c := run(t, Config{Clusters: oneCluster(f)}, role)
		var showing []string
		for _, address := range append(c.addresses(), "/c/lab/?format=json") {
			if _, body := c.get(t, address); strings.Contains(body, secret) {
				showing = append(showing, address)
			}
		}
		if (len(showing) > 0) != (role == "operate") {
			t.Errorf("the role %s sees the output on %q", role, showing)
		}
	}
}
