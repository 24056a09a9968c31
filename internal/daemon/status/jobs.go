package status

import (
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/schedule"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

// Job is a drill or backup block with what the log knows about it.
type Job struct {
	cluster.Job
	Service *cluster.ServiceSpec
	Record  state.JobRecord
	Nodes   []string  // of this site that may run it
	Ours    bool      // this site runs it on schedule
	Due     time.Time // zero: never
	Overdue bool
}

// retryAfter is how long a job waits after a run that was interrupted by accident.
const retryAfter = time.Minute

// Jobs returns the jobs of a service. It does no I/O.
func Jobs(st *state.State, v *state.Service, now time.Time) (out []Job) {
	sv := st.Compiled().Service(v.Name)
	if sv == nil {
		return nil
	}
	for _, spec := range sv.Jobs() {
		record := v.Job(spec.Kind, spec.Name)
		if record == nil {
			continue
		}
		j := Job{Job: spec, Service: sv, Record: *record, Nodes: JobNodes(sv, spec.Nodes)}
		since := time.UnixMilli(record.Since)
		j.Ours = len(j.Nodes) > 0
		if len(spec.Nodes) == 0 {
			j.Ours = !v.Lock.Ticket.Elsewhere()
			if arrived := st.Decision(v.SiteMove.Decision); arrived != nil { // until then, the other site ran the job
				since = time.UnixMilli(max(record.Since, arrived.At))
			}
		}
		if plan, err := schedule.New(spec.Every, spec.At, zoneNamed(spec.Timezone)); err == nil && j.Ours {
			j.Due, j.Overdue = plan.Due(since, startOf(record.Last), now), plan.Overdue(since, startOf(record.LastSuccess), now)
			if last := record.Last; last != nil && last.Retry {
				if retry := time.UnixMilli(last.Ended).Add(retryAfter); retry.Before(j.Due) {
					j.Due = retry
				}
			}
		}
		out = append(out, j)
	}
	return out
}

// JobNodes returns the nodes of this site that a job's nodes key allows, and that can have a snapshot.
func JobNodes(sv *cluster.ServiceSpec, listed []string) []string {
	return slices.DeleteFunc(slices.Clone(sv.Nodes), func(n string) bool {
		return len(listed) > 0 && !slices.Contains(listed, n) || len(sv.Volumes) > 0 && !sv.ArchivesOn(n)
	})
}

func startOf(r *state.JobRun) time.Time {
	if r == nil {
		return time.Time{}
	}
	return time.UnixMilli(r.Started)
}

var zones sync.Map

// LoadZone reads a time zone for Jobs, which uses the node's own zone until then. It must not be called on the loop.
func LoadZone(name string) (loaded bool) {
	if _, known := zones.Load(name); known || name == "" {
		return false
	}
	zone, err := time.LoadLocation(name)
	if err != nil { // apply has verified the name, so the database was removed since
		zone = time.Local
	}
	zones.Store(name, zone)
	return true
}

func zoneNamed(name string) *time.Location {
	if zone, ok := zones.Load(name); ok {
		return zone.(*time.Location)
	}
	return time.Local
}

// Status is the job as the status shows it.
func (j *Job) Status() api.Job {
	r := &j.Record
	return api.Job{Kind: string(j.Kind), Name: j.Name, EveryMs: api.Ms(j.Every), Next: api.At(j.Due), Overdue: j.Overdue, Failing: r.LastFailure != nil, Elsewhere: !j.Ours,
		Running: runOf(r.Running), Last: runOf(r.Last), LastSuccess: runOf(r.LastSuccess)}
}

func runOf(r *state.JobRun) *api.JobRun {
	if r == nil {
		return nil
	}
	out := &api.JobRun{ID: r.ID, Node: r.Node, By: r.Who, Started: api.Stamp(r.Started), Ended: api.Stamp(r.Ended), Result: string(r.Result), Reason: r.Reason, Point: api.Stamp(r.Point)}
	if r.Result == "" {
		out.Result = api.JobRunning
	}
	return out
}

func addJobs(out *api.Service, st *state.State, v *state.Service, now time.Time) {
	for _, j := range Jobs(st, v, now) {
		out.Jobs = append(out.Jobs, j.Status())
	}
}
