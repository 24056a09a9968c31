package api

// The values of Agent.Support.
const (
	AgentSupported    = "supported"
	AgentNeedsFence   = "needs-fence"  // its effect outlives its processes
	AgentUnclassified = "unclassified" // hanode does not know its effect
	AgentRefused      = "refused"
)

// Agent is an OCF resource agent on one machine. A list of agents omits what the metadata says.
type Agent struct {
	Name        string           `json:"name"`
	Support     string           `json:"support"`
	Reason      string           `json:"reason,omitempty"`
	Summary     string           `json:"summary,omitempty"`
	Description string           `json:"description,omitempty"`
	Parameters  []AgentParameter `json:"parameters,omitempty"`
	Actions     []AgentAction    `json:"actions,omitempty"`
}

// AgentParameter is a parameter of an agent.
type AgentParameter struct {
	Name       string   `json:"name"`
	Summary    string   `json:"summary"`
	Type       string   `json:"type"`
	Default    string   `json:"default"`
	Options    []string `json:"options,omitempty"`
	Required   bool     `json:"required"`
	Deprecated bool     `json:"deprecated"`
}

// AgentAction is an action with the times that the agent advises.
type AgentAction struct {
	Name       string `json:"name"`
	TimeoutMs  Millis `json:"timeout_ms,omitempty"`
	IntervalMs Millis `json:"interval_ms,omitempty"`
	Depth      int    `json:"depth,omitempty"`
}
