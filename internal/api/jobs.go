package api

// Kinds of jobs.
const (
	JobBackup = "backup"
	JobDrill  = "drill"
)

// Results of a run of a job.
const (
	JobRunning     = "running"
	JobSucceeded   = "succeeded"
	JobFailed      = "failed"
	JobInterrupted = "interrupted" // by a takeover, an operator or the loss of the node
)

// Job is the state of a drill or backup block at this site.
type Job struct {
	Kind        string  `json:"kind"`         // drill, backup
	Name        string  `json:"name"`         // of a backup
	EveryMs     Millis  `json:"every_ms"`     // 0: only on request
	Next        Time    `json:"next"`         // null: not scheduled at this site
	Overdue     bool    `json:"overdue"`      // no success for twice the interval
	Failing     bool    `json:"failing"`      // the last run that was not interrupted failed
	Elsewhere   bool    `json:"elsewhere"`    // the other site runs it, and has its results
	Running     *JobRun `json:"running"`      // null: none
	Last        *JobRun `json:"last"`         // null: it has never finished
	LastSuccess *JobRun `json:"last_success"` // null: it has never succeeded
}

// JobRun summarizes one run of a drill or backup.
type JobRun struct {
	ID      string `json:"id"`
	Node    string `json:"node"`
	By      string `json:"by"` // the operator; "": the schedule
	Started Time   `json:"started"`
	Ended   Time   `json:"ended"`         // null while it runs
	Result  string `json:"result"`        // running, succeeded, failed, interrupted
	Reason  string `json:"reason"`        // why it did not succeed
	Point   Time   `json:"restore_point"` // null: no snapshot was used
}
