package cluster

import (
	"time"
)

// JobKind distinguishes the jobs that run on a snapshot of a service.
type JobKind string

const (
	JobBackup JobKind = "backup"
	JobDrill  JobKind = "drill"
)

// FromDrill is the value of a check's from key that runs it in drills.
const FromDrill = "drill"

// Limits of jobs.
const (
	MaxBackups    = 16  // backup blocks of one service
	MaxJobReports = 100 // that a node keeps for each job

	DefaultDrillTimeout = 15 * time.Minute
	DefaultDrillMemory  = int64(2) << 30
)

// JobSpec holds the keys that drill and backup blocks have in common.
type JobSpec struct {
	Every    time.Duration `json:"every"`              // 0: only on request
	At       string        `json:"at,omitempty"`       // "03:30" or "Sun 03:30"
	Timezone string        `json:"timezone,omitempty"` // of At; "": the node's
	Timeout  time.Duration `json:"timeout"`
	Nodes    []string      `json:"nodes,omitempty"` // none: the service's nodes at the site that serves it
}

// DrillSpec is a drill block.
type DrillSpec struct {
	JobSpec
	MemoryMax int64 `json:"memory_max"`
}

// BackupSpec is a backup block.
type BackupSpec struct {
	Name string   `json:"name"`
	Exec []string `json:"exec"`
	JobSpec
	Account
	Env     map[string]string `json:"env,omitempty"`
	EnvFile string            `json:"environment_file,omitempty"`
}

// Job is a drill or backup of a service.
type Job struct {
	Kind JobKind
	Name string // of a backup
	JobSpec
}

// Title names the job in a sentence: "drill" or "backup offsite".
func (k JobKind) Title(name string) string {
	if name == "" {
		return string(k)
	}
	return string(k) + " " + name
}

// Jobs lists the drill and the backups of the service.
func (s *ServiceSpec) Jobs() []Job {
	var out []Job
	if s.Drill != nil {
		out = append(out, Job{Kind: JobDrill, JobSpec: s.Drill.JobSpec})
	}
	for i := range s.Backups {
		out = append(out, Job{Kind: JobBackup, Name: s.Backups[i].Name, JobSpec: s.Backups[i].JobSpec})
	}
	return out
}

// Backup returns the named backup block, or nil.
func (s *ServiceSpec) Backup(name string) *BackupSpec {
	for i := range s.Backups {
		if s.Backups[i].Name == name {
			return &s.Backups[i]
		}
	}
	return nil
}

// WhyNoDrill says why the service cannot be started in a sandbox with its data, or returns "".
func (s *ServiceSpec) WhyNoDrill() string {
	if s.Replication != nil {
		return "a drill cannot run " + s.Name + ", whose database has no snapshot; test a failover with hanode switchover"
	}
	if len(s.Disks) > 0 {
		return "a drill cannot use the shared disk " + s.Disks[0].Name + " of " + s.Name + ", which has no snapshot"
	}
	if all := s.PersistentProcesses(); len(all) > 0 {
		return "a drill cannot run the OCF agent " + all[0].OCF + " of " + s.Name + ", which manages something outside the sandbox"
	}
	return ""
}

// OnlyInDrills reports whether the check never runs against the real service.
func (c *CheckSpec) OnlyInDrills() bool { return len(c.From) == 1 && c.From[0] == FromDrill }
