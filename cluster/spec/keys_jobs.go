package spec

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/schedule"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

func drillBlock() *Block {
	type D = cluster.DrillSpec
	return &Block{
		Name: "drill", Level: 5, Class: Live, Doc: "A recovery test. A standby starts the service on a snapshot in a sandbox, runs its checks and keeps a report.",
		Keys: append(jobKeys("drill", cluster.DefaultDrillTimeout, func(d *D) *cluster.JobSpec { return &d.JobSpec }),
			Key{Name: "memory_max", Type: Size, Default: cluster.DefaultDrillMemory, Min: 128 << 20, Max: 1 << 50, Class: Live,
				Doc:   "Memory limit of the whole sandbox. Files that the service writes outside its volumes count toward it.",
				Level: 5, Scope: PerBlock, field: at(func(d *D) any { return &d.MemoryMax })}),
		make: func(any) any { return new(D) },
		put:  func(parent any, _ string, v any) { parent.(*cluster.ServiceSpec).Drill = v.(*D) },
		each: func(parent any, f func(any)) {
			if d := parent.(*cluster.ServiceSpec).Drill; d != nil {
				f(d)
			}
		},
	}
}

func backupBlock() *Block {
	type B = cluster.BackupSpec
	return listed(&Block{
		Name: "backup", Label: NameLabel, Level: 5, Class: Live, Doc: "A backup program that runs on a standby, where it sees a read-only snapshot at the paths of the volumes.",
		Keys: slices.Concat(
			[]Key{{Name: "exec", Type: Argv, Required: true, Class: Live, Example: `["/usr/bin/restic", "backup", "--host", "db", "/var/lib/app"]`,
				Doc:   "Command that takes the backup. Exit status 0 means success.",
				Level: 5, Scope: PerBlock, field: at(func(b *B) any { return &b.Exec })}},
			jobKeys("backup", 12*time.Hour, func(b *B) *cluster.JobSpec { return &b.JobSpec }),
			accountKeys(nil, func(b *B) *cluster.Account { return &b.Account }),
			[]Key{
				{Name: "env", Type: Map, Class: Live, Example: `{ RESTIC_REPOSITORY = "/mnt/backup" }`, Doc: "Additional environment variables.", syntax: textSyntax,
					Level: 5, Scope: PerBlock, field: at(func(b *B) any { return &b.Env })},
				{Name: "environment_file", Type: String, Class: Live, Example: `"/etc/restic.env"`, syntax: pathSyntax,
					Doc:   "File of NAME=value lines that is read at each run. Use it for passwords. Variables in `env` take precedence.",
					Level: 5, Scope: PerBlock, field: at(func(b *B) any { return &b.EnvFile })},
			}),
	}, func(s *cluster.ServiceSpec) *[]B { return &s.Backups }, func(b *B) *string { return &b.Name })
}

// jobKeys are the keys that drill and backup blocks have in common.
func jobKeys[B any](job string, timeout time.Duration, of func(*B) *cluster.JobSpec) []Key {
	return []Key{
		{Name: "every", Type: Duration, Default: 24 * time.Hour, Max: 366 * day, Class: Live, Doc: "Interval between runs. With 0s, the " + job + " runs only on request.",
			Level: 5, Scope: PerBlock, field: at(func(b *B) any { return &of(b).Every })},
		{Name: "at", Type: String, Class: Live, Example: `"03:30"`, syntax: timeOfDaySyntax,
			Doc:   "Time of day of a run. If `every` is a whole number of weeks, it can start with a day, as in Sun 03:30. Without this key, the first run starts immediately.",
			Level: 5, Scope: PerBlock, field: at(func(b *B) any { return &of(b).At })},
		{Name: "timezone", Type: String, Class: Live, Example: `"Europe/Paris"`, Only: &Cond{"at", nil}, syntax: zoneSyntax,
			Doc:   "Time zone of `at`. Defaults to that of the node. Set it if the nodes are in different time zones.",
			Level: 5, Scope: PerBlock, field: at(func(b *B) any { return &of(b).Timezone })},
		{Name: "timeout", Type: Duration, Default: timeout, Min: 1000 * ms, Max: 7 * day, Class: Live, Doc: "Time limit for one run.",
			Level: 5, Scope: PerBlock, field: at(func(b *B) any { return &of(b).Timeout })},
		{Name: "nodes", Type: List, Class: Live, Example: `["b"]`, syntax: nameSyntax,
			Doc:   "Nodes that can run the " + job + ", at either site. Defaults to the service's nodes at the site where it is active.",
			Level: 5, Scope: PerBlock, field: at(func(b *B) any { return &of(b).Nodes })},
	}
}

func timeOfDaySyntax(s string) (string, *wrong) {
	canonical, err := schedule.CanonicalAt(s)
	if err != nil {
		return "", &wrong{err.Error(), `use the 24-hour clock, as in "03:30" or "Sun 22:00"`}
	}
	return canonical, nil
}

var zoneRE = lazyregexp.New(`^[A-Za-z][A-Za-z0-9_+-]{0,30}(/[A-Za-z0-9_+-]{1,30}){0,2}$`)

func zoneSyntax(s string) (string, *wrong) {
	if !zoneRE.MatchString(s) {
		return "", &wrong{fmt.Sprintf("%q is not the name of a time zone", short(s)), `use a name such as "UTC" or "Europe/Paris" (see timedatectl list-timezones)`}
	}
	return s, nil
}

// minJobInterval keeps a schedule from flooding the log.
const minJobInterval = 10 * time.Second

// jobs checks the drill and backup blocks of a service against the rest of it.
func (d *decoder) jobs(sv *cluster.ServiceSpec) {
	if n := len(sv.Backups); n > cluster.MaxBackups {
		d.refer(sv, "/backup/"+sv.Backups[cluster.MaxBackups].Name, fmt.Sprintf("too many backup blocks: %d", n), fmt.Sprintf("a service can have at most %d", cluster.MaxBackups))
	}
	for i := range sv.Backups {
		b := &sv.Backups[i]
		d.arguments(sv, "/backup/"+b.Name, "backup "+b.Name, b.Exec)
		for _, name := range sortedKeys(b.Env) {
			d.fits(sv, "/backup/"+b.Name, fmt.Sprintf("backup %s: the variable %s", b.Name, name), len(name)+1+len(b.Env[name]))
		}
	}
	for _, j := range sv.Jobs() {
		path := "/" + string(j.Kind)
		if j.Name != "" {
			path += "/" + j.Name
		}
		if j.Every > 0 && j.Every < minJobInterval {
			d.refer(sv, path+"/every", fmt.Sprintf("every = %q is too short", cluster.FormatDuration(j.Every)), fmt.Sprintf(`use at least %q, or "0s" to run it only on request`, minJobInterval))
		} else if _, err := schedule.New(j.Every, j.At, time.UTC); err != nil {
			d.refer(sv, path+"/at", err.Error(), "change every, or remove at")
		}
		if j.Kind == cluster.JobBackup && len(sv.Volumes) == 0 {
			d.refer(sv, path, "the service has no volume to back up", "add a volume, or remove the backup block")
		}
		if slices.ContainsFunc(sv.Volumes, cluster.VolumeSpec.Image) {
			d.refer(sv, path, fmt.Sprintf(`a %s runs on a snapshot, and a volume with layout = "image" has none`, j.Kind), fmt.Sprintf("remove the %s block, or use the default layout", j.Kind))
		} else if len(sv.Volumes) > 0 && sv.Rewind == nil {
			d.refer(sv, path, fmt.Sprintf("a %s runs on a snapshot, which requires a rewind block", j.Kind), `add rewind {}, or rewind { keep = "0s" } to keep no history`)
		}
		if why := sv.WhyNoDrill(); j.Kind == cluster.JobDrill && why != "" {
			d.refer(sv, path, why, "remove the drill block")
		}
		for i, n := range j.Nodes {
			if !d.mayHaveReplica(sv, n) {
				d.refer(sv, path+"/nodes/"+strconv.Itoa(i), n+" is not a node of this service", "list nodes of the service, or of the site in its remote block")
			} else if sv.Rewind != nil && len(sv.Rewind.Nodes) > 0 && !contains(sv.Rewind.Nodes, n) {
				d.refer(sv, path+"/nodes/"+strconv.Itoa(i), n+" keeps no archive, so it has no snapshot", "add it to nodes in the rewind block, or remove it here")
			}
		}
	}
	live := slices.DeleteFunc(slices.Clone(sv.Checks), func(c cluster.CheckSpec) bool { return c.OnlyInDrills() })
	if n, err := strconv.Atoi(sv.Healthy); err == nil && n > len(live) && n <= len(sv.Checks) {
		d.refer(sv, "/healthy", fmt.Sprintf("healthy = %d, but only %d checks run outside drills", n, len(live)), "add checks, or use a lower number, all or any")
	}
}

func (d *decoder) mayHaveReplica(sv *cluster.ServiceSpec, node string) bool {
	m := d.member(node)
	return contains(sv.Nodes, node) || slices.ContainsFunc(sv.Remotes, func(r cluster.RemoteSpec) bool {
		return contains(r.Nodes, node) || len(r.Nodes) == 0 && (!d.knowsMembers || m != nil && m.Site == r.Site)
	})
}

// jobs checks that this node can run the jobs of a service that it may be asked to run.
func (c *inspection) jobs(sv *cluster.ServiceSpec) {
	for _, j := range sv.Jobs() {
		if len(j.Nodes) > 0 && !contains(j.Nodes, c.env.Name) {
			continue
		}
		where := string(j.Kind)
		if b := sv.Backup(j.Name); b != nil {
			where += " " + quote(b.Name)
			if c.account(where, b.User, b.Group) && len(b.Exec) > 0 && !inVolume(b.Exec[0], sv.Volumes) {
				c.executable(where+" exec", b.Exec, b.User)
			}
		}
		if j.Timezone != "" && c.env.Timezone != nil {
			if err := c.env.Timezone(j.Timezone); err != nil {
				c.say(where+" timezone", err.Error(), "correct the name, or install the time zone database on that node (Debian package: tzdata)")
			}
		}
	}
}
