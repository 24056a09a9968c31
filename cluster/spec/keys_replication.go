package spec

import (
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
)

func replicationBlock() *Block {
	type (
		S = cluster.ServiceSpec
		R = cluster.ReplicationSpec
	)
	return &Block{
		Name: "replication", Level: 6, Class: NeedsStop,
		Doc:  "Uses the database's own replication instead of a volume. The database is the service's one hot process. hanode clones, promotes and rewinds it, and selects its synchronous standbys.",
		make: func(any) any { return new(R) },
		put:  func(parent any, _ string, v any) { parent.(*S).Replication = v.(*R) },
		each: func(parent any, f func(any)) {
			if r := parent.(*S).Replication; r != nil {
				f(r)
			}
		},
		Keys: []Key{
			{Name: "engine", Type: Word, Required: true, Values: []string{"postgres"}, Class: NeedsStop, Example: `"postgres"`,
				Doc:   "The database. With postgres, it is PostgreSQL 15 or later.",
				Level: 6, Scope: PerBlock, field: at(func(r *R) any { return &r.Engine })},
			{Name: "data_directory", Type: String, Required: true, Class: NeedsStop, Example: `"/var/lib/postgresql/15/main"`, syntax: mountSyntax,
				Doc:   "The data directory on each node. hanode also uses the same path with `.hanode` appended.",
				Level: 6, Scope: PerBlock, field: at(func(r *R) any { return &r.DataDirectory })},
			{Name: "password_file", Type: String, Required: true, Class: Live, Example: `"/etc/postgresql/replication.password"`, syntax: pathSyntax,
				Doc:   "File on each node whose first line is the password of the role `hanode_replication`. hanode creates that role.",
				Level: 6, Scope: PerBlock, field: at(func(r *R) any { return &r.PasswordFile })},
			{Name: "mode", Type: Word, Default: cluster.ReplicationSync, Class: NeedsStop,
				Values: []string{cluster.ReplicationSync, cluster.ReplicationStrict, cluster.ReplicationAsync},
				Doc:    "With sync, a commit waits for every standby that is in sync. With strict, it also waits while there is none. With async, it does not wait.",
				Level:  6, Scope: PerBlock, field: at(func(r *R) any { return &r.Mode })},
			{Name: "max_lag", Type: Duration, Default: 5 * time.Second, Min: 1000 * ms, Max: 300_000 * ms, Class: NeedsStop,
				Only:  &Cond{"mode", []string{cluster.ReplicationAsync}},
				Doc:   "A standby with more replication lag is not promoted automatically.",
				Level: 6, Scope: PerBlock, field: at(func(r *R) any { return &r.MaxLag })},
			{Name: "port", Type: Int, Default: 5432, Min: 1, Max: 65535, Class: NeedsStop,
				Doc:   "The port on which the database listens at each node's own address.",
				Level: 6, Scope: PerBlock, field: at(func(r *R) any { return &r.Port })},
			{Name: "max_retained_wal", Type: Size, Default: int64(4 << 30), Min: 64 << 20, Max: 1 << 40, Class: NeedsStop,
				Doc:   "Maximum WAL that the primary keeps for a replication slot. A standby that is further behind is cloned again.",
				Level: 6, Scope: PerBlock, field: at(func(r *R) any { return &r.MaxRetainedWAL })},
		},
	}
}

// replication refuses what cannot be combined with a replication block, and checks the database's process.
func (d *decoder) replication(s *cluster.Spec, sv *cluster.ServiceSpec) {
	if sv.Replication == nil {
		return
	}
	const volume = "keep the database on a volume instead (hanode spec example postgres)"
	for _, c := range []struct {
		used     bool
		what, do string
	}{
		{len(sv.Volumes)+len(sv.Memories)+len(sv.Disks) > 0, "a volume, memory or disk block", "move that block to another service, and connect the two with requires"},
		{sv.Rewind != nil, "a rewind block", "use PostgreSQL's WAL archiving for point-in-time recovery, or " + volume},
		{sv.Drill != nil, "a drill block", "test a failover with hanode switchover, or " + volume},
		{len(sv.Backups) > 0, "a backup block", "back up with pg_basebackup or a similar tool, or " + volume},
		{len(sv.Remotes) > 0, "a second site", volume},
		{sv.Run == "everywhere", `run = "everywhere"`, "remove the run key, because the database has one primary"},
	} {
		if c.used {
			d.refer(sv, "/replication", "a replication block cannot be combined with "+c.what, c.do)
		}
	}
	d.database(sv)
	d.dataDirectory(s, sv)
}

func (d *decoder) database(sv *cluster.ServiceSpec) {
	db := sv.Database()
	if db == nil {
		d.refer(sv, "/replication", "the service has no hot process to replicate", `set standby = "hot" in the process block of the database`)
		return
	}
	for i := range sv.Processes {
		if p := &sv.Processes[i]; p != db && p.Standby == "hot" {
			d.refer(sv, "/process/"+p.Name+"/standby", "a service with a replication block can have only one hot process", "remove this key, or move the process to another service")
		}
	}
	switch at := "/process/" + db.Name; {
	case len(db.Start) == 0:
		d.refer(sv, at, "the database must have a start command", `write start = ["/usr/lib/postgresql/15/bin/postgres", ...]`)
	case len(db.Promote) > 0:
		d.refer(sv, at+"/promote", "hanode promotes the database itself", "remove this key")
	case db.User == "" || db.User == "root":
		d.refer(sv, at, "PostgreSQL cannot run as root", `set user = "postgres"`)
	case db.StopSignal != "INT" && len(db.Stop) == 0:
		d.refer(sv, at, "a switchover needs PostgreSQL's fast shutdown", `set stop_signal = "INT"`)
	}
}

// dataDirectory refuses a directory that another service also manages. A standby's directory can be replaced by a clone.
func (d *decoder) dataDirectory(s *cluster.Spec, sv *cluster.ServiceSpec) {
	dir := sv.Replication.DataDirectory
	for i := range s.Services {
		o := &s.Services[i]
		if o == sv || dir == "" || !meet(o.Nodes, sv.Nodes) {
			continue
		}
		paths := []string{o.RewindDir()}
		for _, v := range o.Volumes {
			paths = append(paths, v.Path, v.Backing)
		}
		if o.Replication != nil {
			paths = append(paths, o.Replication.DataDirectory)
		}
		for _, other := range paths {
			if other != "" && (within(dir, other) || within(other, dir)) {
				d.refer(sv, "/replication/data_directory", fmt.Sprintf("the data directory overlaps with %s of service %s", other, o.Name), "choose a separate directory")
				return
			}
		}
	}
}

func (c *inspection) replication(sv *cluster.ServiceSpec) {
	if sv.Replication == nil || c.env.File == nil {
		return
	}
	if _, err := c.env.File(sv.Replication.PasswordFile); err != nil {
		c.say("replication password_file", fmt.Sprintf("cannot read %s: %v", sv.Replication.PasswordFile, err), "create it with the same password on every node")
	}
}
