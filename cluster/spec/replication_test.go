package spec

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func TestAReplicationBlockRefusesWhatDoesNotApply(t *testing.T) {
	const service = `service "db" {
  nodes = ["a", "b"]
  replication {
    engine         = "postgres"
    data_directory = "/srv/pg"
    password_file  = "/etc/pg.password"
  }
  process "postgres" {
    start       = ["/usr/bin/postgres"]
    user        = "postgres"
    standby     = "hot"
    stop_signal = "INT"
  }
  MORE
}
`
	for _, c := range []struct{ old, new, want string }{
		{"MORE", "", ""},
		{"MORE", "rewind {}", "WAL archiving"},
		{"MORE", "drill {}", "hanode switchover"},
		{"MORE", "backup \"x\" {\n exec = [\"/bin/true\"]\n}", "pg_basebackup"},
		{"MORE", "remote \"far\" {}", "on a volume instead"},
		{"MORE", "volume \"v\" {\n path = \"/srv/v\"\n}", "another service"},
		{"MORE", "process \"p\" {\n start = [\"/bin/p\"]\n standby = \"hot\"\n}", "only one hot process"},
		{"MORE", "}\nservice \"o\" {\n nodes = [\"a\"]\n volume \"v\" {\n path = \"/srv/pg/base\"\n}", "overlaps with /srv/pg/base"},
		{`"hot"`, `"cold"`, "no hot process"},
		{`"INT"`, `"TERM"`, "fast shutdown"},
		{`user        = "postgres"`, "", "cannot run as root"},
		{`engine `, "max_lag = \"3s\"\nengine ", "async"},
	} {
		s, wrong := Parse("db.hcl", []byte(strings.Replace(strings.Replace(service, c.old, c.new, 1), "MORE", "", 1)))
		if got := fmt.Sprintf("%+v", wrong); (len(wrong) > 0) != (c.want != "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: want %q, got %s", c.new, c.want, got)
		} else if c.want == "" {
			if again, wrong := Parse("db.hcl", Render(s)); !reflect.DeepEqual(again, s) {
				t.Errorf("the rendered spec differs: %+v", wrong)
			}
		}
	}
}
