package api

// Backups and drills. They run programs as root, so they need the same role as apply.
var (
	OpDrillRun = Define[DrillRequest, *Outcome](Operation{Name: "drill run", Route: "POST /v1/drills/run", Role: RoleOperate, Strict: true,
		Summary: "Starts a service on a snapshot in a sandbox, and waits for the result. The drill continues if the client disconnects."})
	OpDrillStop = Define[JobStopRequest, *Outcome](Operation{Name: "drill stop", Route: "POST /v1/drills/stop", Role: RoleOperate,
		Summary: "Stops the running drill of a service, or the backup named in `backup`."})
	OpVolumeBackup = Define[VolumeBackupRequest, *Outcome](Operation{Name: "volume backup", Route: "POST /v1/volumes/backup", Role: RoleOperate, Strict: true,
		Summary: "Runs a `backup` block on a snapshot, and waits for the result. The backup continues if the client disconnects."})
	OpJobReports = Define[JobQuery, *JobReports](Operation{Name: "drill list", Route: "POST /v1/jobs/reports", Role: RoleRead,
		Summary: "Lists the reports of drills and backups that the nodes of this site keep, newest first."})
)

// JobRequest is what the requests for a drill and a backup have in common.
type JobRequest struct {
	Order
	Service  string `json:"service" doc:"Service name."`
	Node     string `json:"node" doc:"Node of this site that runs the job. Defaults to a standby."`
	When     string `json:"when" doc:"Restore point: a time, a duration followed by 'ago', a bookmark or a position. Defaults to the latest."`
	Timezone string `json:"timezone" doc:"Time zone of a time without an offset, such as 'Europe/Paris'. Defaults to the node's."`
}

// DrillRequest starts a drill.
type DrillRequest struct {
	JobRequest
	From map[string]string `json:"from,omitempty" doc:"Directories to use instead of the snapshot, by volume. They are on 'node', which defaults to the node that receives the request."`
}

// VolumeBackupRequest starts a backup.
type VolumeBackupRequest struct {
	JobRequest
	Name string `json:"name" doc:"Name of the backup block."`
}

// JobStopRequest stops a drill or a backup.
type JobStopRequest struct {
	Order
	Service string `json:"service" doc:"Service name."`
	Backup  string `json:"backup" doc:"Name of a backup block. If empty, the drill is stopped."`
}

// JobQuery selects reports.
type JobQuery struct {
	Service string `json:"service" doc:"Return only the reports of this service."`
	Kind    string `json:"kind" doc:"Return only reports of this kind: 'drill' or 'backup'."`
	Name    string `json:"name" doc:"Return only the reports of this backup block."`
	ID      string `json:"id" doc:"Return only this run, with its checks and output. Lists omit them."`
	Limit   int    `json:"limit" doc:"Maximum number of reports. Defaults to 100, and is at most 1000."`
	Local   bool   `json:"local" doc:"Return only the reports of this node."`
}

// JobReports is the answer to a JobQuery.
type JobReports struct {
	Reports List[JobReport] `json:"reports"`
	Missing List[string]    `json:"missing"` // nodes that did not respond, so their reports are not listed
}

// JobReport describes one run of a drill or backup.
type JobReport struct {
	JobRun
	Service  string            `json:"service"`
	Kind     string            `json:"kind"`
	Name     string            `json:"name"`                            // of a backup
	Position string            `json:"position"`                        // of the restore point; "": no snapshot was used
	From     map[string]string `json:"from,omitempty"`                  // directories that replaced volumes
	SetupMs  Millis            `json:"setup_ms,omitempty"`              // how long a drill took to open its snapshots and start its sandbox
	ReadyMs  Millis            `json:"ready_ms"`                        // how long the service took to become healthy; -1: it did not, or this is a backup
	Checks   List[Check]       `json:"checks,omitempty"`                // their last results
	Output   List[string]      `json:"output,omitempty" role:"operate"` // the last lines
	Untested List[string]      `json:"untested,omitempty"`              // what the drill could not show
}
