package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// JobResult is how a run of a drill or backup ended. The values are those of the API.
type JobResult string

const (
	JobSucceeded   JobResult = "succeeded"
	JobFailed      JobResult = "failed"
	JobInterrupted JobResult = "interrupted" // by a takeover, an operator or the loss of the node. It proves nothing either way.
)

// maxJobReason bounds JobRun.Reason, in bytes.
const maxJobReason = 512

// ShortJobReason shortens a reason to what the log keeps of it. The report has the whole text.
func ShortJobReason(reason string) string {
	const more = " ..."
	if len(reason) <= maxJobReason {
		return reason
	}
	return strings.ToValidUTF8(reason[:maxJobReason-len(more)], "") + more
}

// JobRun is one run of a job. Times are wall-clock times in ms.
type JobRun struct {
	ID      string    `pb:"1"` // names the report on Node
	Node    string    `pb:"2"`
	Who     string    `pb:"3"` // the operator; "": the schedule
	Started int64     `pb:"4"`
	Ended   int64     `pb:"5"`
	Result  JobResult `pb:"6"`
	Reason  string    `pb:"7"` // why it did not succeed
	Point   int64     `pb:"8"` // time of the restore point; 0: none was opened

	// Historic marks a run on an earlier restore point or on restored files. It says nothing about the current data, so it
	// counts neither for the schedule nor as the last result.
	Historic bool `pb:"9"`
	// Retry marks a run that was interrupted by accident, so the schedule repeats it without waiting for the next interval.
	Retry bool `pb:"10"`
}

// JobRecord is what the log knows about one job of a service.
type JobRecord struct {
	Kind        cluster.JobKind `pb:"1"`
	Name        string          `pb:"2"`
	Rev         uint64          `pb:"3"` // log index of the last change
	Since       int64           `pb:"4"` // when the job was added to the spec
	Running     *JobRun         `pb:"5"`
	Last        *JobRun         `pb:"6"`
	LastSuccess *JobRun         `pb:"7"`
	LastFailure *JobRun         `pb:"8"` // cleared by a success
}

// Job claims a job for a node, or reports the result of a run. A run without a Result is a claim.
//
// A claim is a compare-and-set on the record's revision, so only one of the nodes that find a job due runs it. It replaces a run
// that is still recorded as running; the proposer decides when that run counts as lost. A result is accepted only for the current claim.
type Job struct {
	Service string          `pb:"1"`
	Kind    cluster.JobKind `pb:"2"`
	Name    string          `pb:"3"`
	Rev     uint64          `pb:"4"` // of a claim
	Run     JobRun          `pb:"5"`
}

// Job returns the record of a job, or nil if the spec has no such job.
func (v *Service) Job(kind cluster.JobKind, name string) *JobRecord {
	for i := range v.Jobs {
		if v.Jobs[i].Kind == kind && v.Jobs[i].Name == name {
			return &v.Jobs[i]
		}
	}
	return nil
}

// defineJobs gives a service one record for each job of its block.
func (s *State) defineJobs(index uint64, at int64, v *Service, spec *cluster.ServiceSpec) {
	var records []JobRecord
	for _, j := range spec.Jobs() {
		if have := v.Job(j.Kind, j.Name); have != nil {
			records = append(records, *have)
		} else if s.FeatureLevel >= KnowsMachines {
			records = append(records, JobRecord{Kind: j.Kind, Name: j.Name, Rev: index, Since: at})
		}
	}
	v.Jobs = records
}

func (s *State) job(index uint64, c *Command) Outcome {
	j, run := c.Job, c.Job.Run
	title := j.Kind.Title(j.Name) + " of " + j.Service
	v := s.ServiceByName(j.Service)
	if v == nil || v.Job(j.Kind, j.Name) == nil {
		return Outcome{Result: lock.Unknown, Text: "the spec has no " + title}
	}
	r := v.Job(j.Kind, j.Name)
	switch {
	case run.Result == "" && j.Rev != r.Rev:
		return Outcome{Result: lock.Conflict, Text: "another node has claimed or finished the " + title + " in the meantime"}
	case run.Result == "":
		if r.Running != nil {
			lost := *r.Running
			lost.Ended, lost.Result, lost.Reason = c.At, JobInterrupted, lost.Node+" did not report a result"
			s.endJob(index, c, r, lost, title)
		}
		r.Running = &run
	case !slices.Contains([]JobResult{JobSucceeded, JobFailed, JobInterrupted}, run.Result):
		return Outcome{Result: lock.Unknown, Text: fmt.Sprintf("unknown job result %.40q", run.Result)}
	case r.Running == nil || r.Running.ID != run.ID || r.Running.Node != run.Node:
		return Outcome{Result: lock.Conflict, Text: fmt.Sprintf("run %s of the %s is no longer the current one", run.ID, title)}
	default:
		s.endJob(index, c, r, run, title)
	}
	r.Rev = index
	return Outcome{Service: v.No}
}

func (s *State) endJob(index uint64, c *Command, r *JobRecord, run JobRun, title string) {
	run.Reason, r.Running = ShortJobReason(run.Reason), nil
	severity, text := "info", fmt.Sprintf("the %s succeeded on %s", title, run.Node)
	switch run.Result {
	case JobFailed:
		severity, text = "warn", fmt.Sprintf("the %s failed on %s: %s", title, run.Node, run.Reason)
	case JobInterrupted:
		text = fmt.Sprintf("the %s was interrupted on %s: %s", title, run.Node, run.Reason)
	}
	// Frequent jobs would otherwise push everything else out of the event log.
	if run.Who != "" || r.Last == nil || r.Last.Result != run.Result || run.Started-r.Last.Started >= quietJobInterval {
		s.event(index, c, string(r.Kind)+"-"+string(run.Result), c.Job.Service, severity, text)
	}
	if run.Historic {
		return
	}
	r.Last = &run
	switch run.Result {
	case JobSucceeded:
		r.LastSuccess, r.LastFailure = &run, nil
	case JobFailed:
		r.LastFailure = &run
	}
}

// quietJobInterval is the interval, in ms, below which a scheduled run with an unchanged result is not an event.
const quietJobInterval = 6 * 3600 * 1000
