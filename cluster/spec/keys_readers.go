package spec

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
)

func readersBlock() *Block {
	type (
		S = cluster.ServiceSpec
		R = cluster.ReadersSpec
	)
	return &Block{
		Name: "readers", Level: 6, Class: NeedsStop,
		Doc:  "Keeps this service, usually a virtual IP for read-only queries, on a current standby of a database. If there is none, it runs on the primary's node.",
		make: func(any) any { return new(R) },
		put:  func(parent any, _ string, v any) { parent.(*S).Readers = v.(*R) },
		each: func(parent any, f func(any)) {
			if r := parent.(*S).Readers; r != nil {
				f(r)
			}
		},
		Keys: []Key{
			{Name: "database", Type: String, Required: true, Class: NeedsStop, Example: `"db"`, syntax: nameSyntax,
				Doc:   "The service with the `replication` block.",
				Level: 6, Scope: PerBlock, field: at(func(r *R) any { return &r.Database })},
			{Name: "max_lag", Type: Duration, Default: 5 * time.Second, Min: 1000 * ms, Max: hour, Class: Live,
				Doc:   "The service leaves a standby that takes longer than this to replay what it has received.",
				Level: 6, Scope: PerBlock, field: at(func(r *R) any { return &r.MaxLag })},
		},
	}
}

// readers refuses a readers block without a database, and other rules that would place its service.
func (d *decoder) readers(s *cluster.Spec, sv *cluster.ServiceSpec) {
	if sv.Readers == nil || sv.Readers.Database == "" {
		return
	}
	db := s.Service(sv.Readers.Database)
	if db == nil || db.Replication == nil {
		d.refer(sv, "/readers/database", fmt.Sprintf("%q is not a service with a replication block", sv.Readers.Database), "name the database's service, or remove this service")
		return
	}
	if i := slices.IndexFunc(sv.Nodes, func(n string) bool { return !slices.Contains(db.Nodes, n) }); i >= 0 {
		d.refer(sv, "/nodes", fmt.Sprintf("%s has no replica on %s", db.Name, sv.Nodes[i]), "list only these nodes: "+strings.Join(db.Nodes, ", "))
	}
	const placed = "remove it, because the readers block decides where the service runs"
	for _, c := range []struct {
		used     bool
		what, do string
	}{
		{sv.HasData() || len(sv.Disks) > 0, "a replication, volume, memory or disk block", "put the readers block into a separate service with its own virtual IP"},
		{len(sv.Remotes) > 0, "a second site", placed},
		{len(sv.Requires) > 0, "requires", placed},
		{slices.Contains(sv.Apart, db.Name) || slices.Contains(db.Apart, sv.Name), "apart for its database", placed},
		{sv.Failback == "automatic", `failback = "automatic"`, placed},
		{sv.Run == "everywhere", `run = "everywhere"`, placed},
	} {
		if c.used {
			d.refer(sv, "/readers", "a readers block cannot be combined with "+c.what, c.do)
		}
	}
}
