package spec

import (
	"cmp"
	"fmt"
	"strings"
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
		done: func(v any) {
			r := v.(*R)
			r.Port = cmp.Or(r.Port, map[string]int{cluster.EnginePostgres: 5432, cluster.EngineMariaDB: 3306, cluster.EngineRedis: 6379}[r.Engine])
		},
		each: func(parent any, f func(any)) {
			if r := parent.(*S).Replication; r != nil {
				f(r)
			}
		},
		Keys: []Key{
			{Name: "engine", Type: Word, Required: true, Class: NeedsStop, Example: `"postgres"`,
				Values: []string{cluster.EnginePostgres, cluster.EngineMariaDB, cluster.EngineRedis, cluster.EngineScript},
				Doc:    "The database: PostgreSQL 15 or later, MariaDB 10.11, Redis 7, or any other that `script` controls.",
				Level:  6, Scope: PerBlock, field: at(func(r *R) any { return &r.Engine })},
			{Name: "script", Type: String, Class: NeedsStop, Example: `"/usr/local/lib/app/replication"`, syntax: pathSyntax,
				Only:  &Cond{"engine", []string{cluster.EngineScript}},
				Doc:   "Program on each node that reports the database's position and changes its role.",
				Level: 6, Scope: PerBlock, field: at(func(r *R) any { return &r.Script })},
			{Name: "data_directory", Type: String, Required: true, Class: NeedsStop, Example: `"/var/lib/postgresql/15/main"`, syntax: mountSyntax,
				Doc:   "The data directory on each node. hanode also uses the same path with `.hanode` appended.",
				Level: 6, Scope: PerBlock, field: at(func(r *R) any { return &r.DataDirectory })},
			{Name: "password_file", Type: String, Required: true, Class: Live, Example: `"/etc/postgresql/replication.password"`, syntax: pathSyntax,
				Doc:   "File on each node whose first line is the password with which standbys connect. In PostgreSQL and MariaDB, hanode creates the user `hanode_replication` with it.",
				Level: 6, Scope: PerBlock, field: at(func(r *R) any { return &r.PasswordFile })},
			{Name: "mode", Type: Word, Default: cluster.ReplicationSync, Class: NeedsStop,
				Values: []string{cluster.ReplicationSync, cluster.ReplicationStrict, cluster.ReplicationAsync},
				Doc:    "With sync, a commit waits for every standby that is in sync. With strict, it also waits while there is none. With async, it does not wait.",
				Level:  6, Scope: PerBlock, field: at(func(r *R) any { return &r.Mode })},
			{Name: "max_lag", Type: Duration, Default: 5 * time.Second, Min: 1000 * ms, Max: 300_000 * ms, Class: NeedsStop,
				Only:  &Cond{"mode", []string{cluster.ReplicationAsync}},
				Doc:   "A standby with more replication lag is not promoted automatically.",
				Level: 6, Scope: PerBlock, field: at(func(r *R) any { return &r.MaxLag })},
			{Name: "port", Type: Int, Min: 1, Max: 65535, Class: NeedsStop, Example: "5433",
				Doc:   "The port on which the database listens at each node's own address. Defaults to 5432 for postgres, 3306 for mariadb and 6379 for redis.",
				Level: 6, Scope: PerBlock, field: at(func(r *R) any { return &r.Port })},
			{Name: "max_retained_wal", Type: Size, Default: int64(4 << 30), Min: 64 << 20, Max: 1 << 40, Class: NeedsStop,
				Only:  &Cond{"engine", []string{cluster.EnginePostgres}},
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
	volume, archiving, backup := "keep the database on a volume instead", "the database's own tools", "the database's own tools"
	if engine := sv.Replication.Engine; engine != cluster.EngineScript {
		volume += " (hanode spec example " + engine + ")"
	}
	if sv.Replication.Engine == cluster.EnginePostgres {
		archiving, backup = "WAL archiving", "pg_basebackup or a similar tool"
	}
	for _, c := range []struct {
		used     bool
		what, do string
	}{
		{len(sv.Volumes)+len(sv.Memories)+len(sv.Disks) > 0, "a volume, memory or disk block", "move that block to another service, and connect the two with requires"},
		{sv.Rewind != nil, "a rewind block", "use " + archiving + " for point-in-time recovery, or " + volume},
		{sv.Drill != nil, "a drill block", "test a failover with hanode switchover, or " + volume},
		{len(sv.Backups) > 0, "a backup block", "back up with " + backup + ", or " + volume},
		{len(sv.Remotes) > 0, "a second site", volume},
		{sv.Run == "everywhere", `run = "everywhere"`, "remove the run key, because the database has one primary"},
	} {
		if c.used {
			d.refer(sv, "/replication", "a replication block cannot be combined with "+c.what, c.do)
		}
	}
	d.database(sv)
	d.engine(sv)
	d.dataDirectory(s, sv)
	d.replicationPort(s, sv)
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
		d.refer(sv, at, "the database must have a start command", "set start to the command that runs its server in the foreground")
	case len(db.Promote) > 0:
		d.refer(sv, at+"/promote", "hanode promotes the database itself", "remove this key")
	case db.User == "" || db.User == "root":
		d.refer(sv, at, "the database cannot run as root", "set user to the owner of the data directory")
	case sv.Replication.Engine == cluster.EnginePostgres && db.StopSignal != "INT" && len(db.Stop) == 0:
		d.refer(sv, at, "a switchover needs PostgreSQL's fast shutdown", `set stop_signal = "INT"`)
	}
}

// startOptions make a server start in the state that its built-in script expects, and keep its data across a restart.
var startOptions = map[string][]string{
	cluster.EngineMariaDB: {"--read-only", "--skip-slave-start"},
	cluster.EngineRedis:   {"--appendonly yes", "--replicaof 127.0.0.1 0"},
}

// engine refuses what a database cannot guarantee.
func (d *decoder) engine(sv *cluster.ServiceSpec) {
	switch r := sv.Replication; {
	case r.Engine == cluster.EngineScript && r.Script == "":
		d.refer(sv, "/replication", `engine = "script" needs the key script`, "set script to the program's path")
	case r.Engine == cluster.EngineRedis && !r.Async():
		d.refer(sv, "/replication", "Redis cannot make a write wait for a standby, so a failover can lose writes",
			`set mode = "async", or keep Redis on a volume to lose none (hanode spec example redis)`)
	case r.Engine == cluster.EngineMariaDB && len(sv.Nodes) > 2:
		d.refer(sv, "/nodes", "MariaDB cannot wait for a particular standby, so it can have only one", "list two nodes, or keep MariaDB on a volume (hanode spec example mariadb)")
	}
	for _, option := range startOptions[sv.Replication.Engine] {
		if db := sv.Database(); db != nil && !strings.Contains(strings.Join(db.Start, " ")+" ", " "+option+" ") {
			d.refer(sv, "/process/"+db.Name, "the start command must contain "+option, "see hanode spec example "+sv.Replication.Engine+"-replication")
		}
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

// replicationPort refuses a port that an earlier database has on the same node. Its standbys would connect to the wrong server.
func (d *decoder) replicationPort(s *cluster.Spec, sv *cluster.ServiceSpec) {
	for i := 0; &s.Services[i] != sv; i++ {
		if o, port := &s.Services[i], sv.Replication.Port; o.Replication != nil && port != 0 && o.Replication.Port == port && meet(o.Nodes, sv.Nodes) {
			d.refer(sv, "/replication", fmt.Sprintf("service %s also replicates through port %d", o.Name, port), "set port to the one on which this database listens")
			return
		}
	}
}

func (c *inspection) replication(sv *cluster.ServiceSpec) {
	if sv.Replication == nil {
		return
	}
	if db := sv.Database(); db != nil && sv.Replication.Script != "" {
		c.executable("replication script", []string{sv.Replication.Script}, db.User)
	}
	if c.env.File == nil {
		return
	}
	if _, err := c.env.File(sv.Replication.PasswordFile); err != nil {
		c.say("replication password_file", fmt.Sprintf("cannot read %s: %v", sv.Replication.PasswordFile, err), "create it with the same password on every node")
	}
}
