package preflight

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestAUnitBelongsToOneProcess(t *testing.T) {
	service := func(name, unit string, nodes ...string) cluster.ServiceSpec {
		return cluster.ServiceSpec{Name: name, Nodes: nodes, Processes: []cluster.ProcessSpec{{Name: "p", Systemd: unit}}}
	}
	type services = []cluster.ServiceSpec
	db, alias, again := service("db", "mariadb.service", "a"), service("old", "mysql.service", "a"), service("again", "mariadb.service", "a")
	web := service("web", "nginx.service", "a")
	for name, c := range map[string]struct {
		now, next services
		want      string
	}{
		"an alias":                    {nil, services{db, alias}, `old: mysql.service is the same unit as mariadb.service, which is process "p" of service db`},
		"the same name":               {services{db}, services{again, db}, `again: mariadb.service is also process "p" of service db`},
		"on other nodes":              {nil, services{db, service("old", "mysql.service", "b")}, ""},
		"a pair that is in force":     {services{db, alias}, services{db, alias, web}, ""},
		"a unit that changes service": {services{db}, services{alias}, ""},
	} {
		got := ""
		for _, p := range sharedUnits(c.next, &cluster.Spec{Services: c.now}, "a", strings.NewReplacer("mysql", "mariadb").Replace) {
			got += p.Service + ": " + p.What
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
