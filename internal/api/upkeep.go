package api

import "slices"

// Actions of a CheckRequest.
const (
	CheckRun    = "run"
	CheckPause  = "pause"
	CheckResume = "resume"
)

// CheckRequest is about one check of a service.
type CheckRequest struct {
	Order
	Service string `json:"service" doc:"Service name."`
	Check   string `json:"check" doc:"Check name."`
	Action  string `json:"action" doc:"One of the actions above."`
	ForMs   Millis `json:"for_ms" doc:"Duration of the pause. 0 selects the default."`
	Local   bool   `json:"local" doc:"Run the check on this node instead of the active node."`
}

// CheckLine is one check on one node.
type CheckLine struct {
	Service     string       `json:"service"`
	Name        string       `json:"name"`
	Kind        string       `json:"kind"`
	EveryMs     Millis       `json:"every_ms"`
	From        List[string] `json:"from"` // active, standby
	Node        string       `json:"node"`
	State       string       `json:"state"` // ok, failing, failed, unknown, paused
	Output      string       `json:"output" role:"operate"`
	TookMs      Millis       `json:"took_ms"`
	PausedUntil Time         `json:"paused_until"`
	PausedBy    string       `json:"paused_by"`
}

// AlertRequest is about one alert, or all.
type AlertRequest struct {
	Order
	Name string `json:"name" doc:"Alert name, or SERVICE/ALERT. If empty, all alerts."`
}

// KeyRequest asks for a new gossip key.
type KeyRequest struct{ Order }

// UpgradeRequest raises the feature level.
type UpgradeRequest struct{ Order }

// UpgradeStatus says what the members run, and what the cluster makes use of.
type UpgradeStatus struct {
	Level   uint64              `json:"feature_level"` // in force
	Known   uint64              `json:"known_level"`   // the newest one that every member knows
	Members List[UpgradeMember] `json:"members"`
	Order   List[string]        `json:"order"` // in which to upgrade those that run another version than the asked one
	Text    string              `json:"text"`
	Next    List[string]        `json:"next"`
}

// UpgradeMember is one member of an UpgradeStatus.
type UpgradeMember struct {
	Name    string `json:"name"`
	Role    string `json:"role"`
	State   string `json:"state"`
	Version string `json:"version"`
	Level   uint64 `json:"known_level"`

	Installed string `json:"installed,omitempty"` // what a restart of its daemon would start, if that is another version
}

// Workload ranks the services that are active on a node by the cost of moving them.
type Workload int

// The values of Workload, lowest first.
const (
	NoServices Workload = iota
	ServicesWithoutData
	ServicesWithData
)

// WorkloadOf returns the workload of one active service.
func WorkloadOf(hasData bool) Workload {
	if hasData {
		return ServicesWithData
	}
	return ServicesWithoutData
}

// UpgradeOrder returns the members that do not run a version, in the order of their upgrade. The lowest workload comes first, because
// services that move to a node before its upgrade must move again. Witnesses come last.
func UpgradeOrder(members []UpgradeMember, version string, workloads map[string]Workload) []string {
	var nodes, witnesses []string
	for _, m := range members {
		switch {
		case m.Version == version:
		case m.Role == "witness":
			witnesses = append(witnesses, m.Name)
		default:
			nodes = append(nodes, m.Name)
		}
	}
	slices.SortStableFunc(nodes, func(a, b string) int { return int(workloads[a] - workloads[b]) })
	return append(nodes, witnesses...)
}

// ApproveRequest is an approver's word.
type ApproveRequest struct {
	Order
	Service string `json:"service" doc:"Service name."`
	Yes     bool   `json:"yes" doc:"True approves and false declines."`
}
