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
	readers := func(nodes, database, more string) string {
		return fmt.Sprintf("}\nservice \"r\" {\n nodes = %s\n vip \"10.0.0.9/24\" {}\n readers {\n database = %q\n }\n %s", nodes, database, more)
	}
	second := func(changes ...string) string {
		return "}\n" + strings.NewReplacer(append(changes, `"db"`, `"o"`, "/srv/pg", "/srv/o", "  MORE\n}", "")...).Replace(service)
	}
	for _, c := range []struct{ old, new, want string }{
		{"MORE", "", ""},
		{"MORE", second(), "db also replicates through port 5432"},
		{"MORE", second("engine ", "port = 5433\nengine "), ""},
		{"MORE", second(`"a", "b"`, `"c", "d"`), ""},
		{"MORE", "rewind {}", "WAL archiving"},
		{"MORE", "drill {}", "hanode switchover"},
		{"MORE", "backup \"x\" {\n exec = [\"/bin/true\"]\n}", "pg_basebackup"},
		{"MORE", "remote \"far\" {}", "on a volume instead"},
		{"MORE", "volume \"v\" {\n path = \"/srv/v\"\n}", "another service"},
		{"MORE", "process \"p\" {\n start = [\"/bin/p\"]\n standby = \"hot\"\n}", "only one hot process"},
		{"MORE", "}\nservice \"o\" {\n nodes = [\"a\"]\n volume \"v\" {\n path = \"/srv/pg/base\"\n}", "overlaps with /srv/pg/base"},
		{"MORE", readers(`["b"]`, "db", ""), ""},
		{"MORE", readers(`["b"]`, "bd", ""), `"bd" is not a service with a replication block`},
		{"MORE", readers(`["b"]`, "r", ""), `"r" is not a service with a replication block`},
		{"MORE", readers(`["b", "c"]`, "db", ""), "db has no replica on c"},
		{"MORE", readers(`["b"]`, "db", `requires = ["db"]`), "cannot be combined with requires"},
		{"MORE", readers(`["b"]`, "db", `failback = "automatic"`), "cannot be combined with failback"},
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

func TestAnEngineRefusesWhatItCannotGuarantee(t *testing.T) {
	const mariadb, redis = `"--read-only", "--skip-slave-start"`, `"--appendonly", "yes", "--replicaof", "127.0.0.1", "0"`
	for _, c := range []struct{ nodes, keys, options, want string }{
		{"", `engine = "mariadb"`, mariadb, "3306"},
		{"", "engine = \"redis\"\nmode = \"async\"", redis, "6379"},
		{"", "engine = \"script\"\nscript = \"/bin/s\"\nport = 99", "", "99"},
		{`"c"`, `engine = "mariadb"`, mariadb, "list two nodes"},
		{"", `engine = "mariadb"`, `"--read-only=0", "--skip-slave-start"`, "must contain --read-only"},
		{"", `engine = "redis"`, redis, "can lose writes"},
		{"", "engine = \"redis\"\nmode = \"async\"", `"--appendonly", "yes"`, "must contain --replicaof"},
		{"", `engine = "script"`, "", "needs the key script"},
		{"", "engine = \"mariadb\"\nscript = \"/bin/s\"", mariadb, "script"},
	} {
		s, wrong := Parse("db.hcl", fmt.Appendf(nil, `service "db" {
  nodes = ["a", "b", %s]
  replication {
    %s
    data_directory = "/srv/db"
    password_file  = "/etc/db.password"
  }
  process "db" {
    start   = ["/bin/db", %s]
    user    = "db"
    standby = "hot"
  }
}`, c.nodes, c.keys, c.options))
		got := fmt.Sprintf("%+v", wrong)
		if len(wrong) == 0 {
			got = fmt.Sprint(s.Services[0].Replication.Port)
			if again, wrong := Parse("db.hcl", Render(s)); !reflect.DeepEqual(again, s) {
				t.Errorf("the rendered spec differs: %+v", wrong)
			}
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: want %q, got %s", c.keys, c.want, got)
		}
	}
}
