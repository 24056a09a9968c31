package api

import "encoding/json"

// OpSimulationInput only collects the input. The simulation runs in the client, so that it cannot delay a daemon.
var OpSimulationInput = Define[SimulationRequest, *SimulationInput](Operation{Name: "simulate", Route: "POST /v1/simulation/input", Role: RoleRead,
	Summary: "Returns the state from which `hanode simulate` builds its simulated cluster. Changes nothing."})

// SimulationRequest asks for the input of a simulation.
type SimulationRequest struct {
	File string `json:"file" doc:"Name of the spec file, for error messages."`
	Text string `json:"text" doc:"A spec to compile for the simulation. If empty, the simulation uses the current spec."`
}

// SimulationInput is the live state of a cluster. State, Summary and Spec are in internal formats.
type SimulationInput struct {
	At      Time              `json:"at"`
	Node    string            `json:"node"`
	State   []byte            `json:"state"` // the replicated state, without keys, tokens and history
	Summary json.RawMessage   `json:"summary"`
	Spec    json.RawMessage   `json:"spec,omitempty"` // the compiled Text of the request
	RTTMs   map[string]Millis `json:"rtt_ms"`         // from Node, by member
	StartMs map[string]Millis `json:"start_ms"`       // the last measured start of the application, by service

	VerifyFailures List[VerifyFinding] `json:"verify_failures,omitempty"` // those that would refuse a planned move
}

// Results of a simulated run for one service.
const (
	SimulatedUninterrupted = "uninterrupted"
	SimulatedFailover      = "failover"  // another node serves
	SimulatedRestarted     = "restarted" // the same node serves after an outage
	SimulatedStarted       = "started"   // it was down before the events
	SimulatedStopped       = "stopped"
	SimulatedDown          = "down"
)

// Simulation is what `hanode simulate --json` prints. Keys are only ever added.
type Simulation struct {
	At            Time                   `json:"at"`   // of the live state
	Node          string                 `json:"node"` // that provided it
	Cluster       string                 `json:"cluster"`
	Profile       string                 `json:"profile"`
	Runs          int                    `json:"runs"`           // that were completed
	RunsRequested int                    `json:"runs_requested"` // more than Runs if the timeout expired
	Events        List[SimulatedEvent]   `json:"events"`
	Services      List[SimulatedService] `json:"services"`
	NotCovered    List[string]           `json:"not_covered"` // what this cluster or spec has and the simulation leaves out
}

// SimulatedEvent is an event as it was understood.
type SimulatedEvent struct {
	AtMs Millis `json:"at_ms"` // since the first event
	Text string `json:"text"`
}

// SimulatedService has every outcome that occurred for one service, the most frequent first.
type SimulatedService struct {
	Name     string                 `json:"name"`
	Before   string                 `json:"active_before"` // "": no node, or it runs everywhere
	StartMs  Millis                 `json:"start_ms"`      // measured at its last move, and not part of the outage; -1: unknown
	Outcomes List[SimulatedOutcome] `json:"outcomes"`
}

// SimulatedOutcome is the state of a service at the end of some of the runs.
type SimulatedOutcome struct {
	Runs          int            `json:"runs"`
	Result        string         `json:"result"`
	Active        string         `json:"active"`    // "": no node, or it runs everywhere
	ServedBy      List[string]   `json:"served_by"` // each active node in turn; if it runs everywhere, the nodes that remain
	Outage        *SimulatedTime `json:"outage"`    // null unless it serves again after an outage
	Unhealthy     bool           `json:"unhealthy"` // Active reports a problem with the service, which may therefore not run
	DataLoss      string         `json:"data_loss"` // what the last takeover says was lost; "": there was none, or the service has no data
	Outlook       Outlook        `json:"outlook"`
	IfActiveFails string         `json:"if_active_fails"`
	Why           List[string]   `json:"why"` // the decisions of a typical run

	OtherSite string `json:"other_site,omitempty"` // how the second site, which is not simulated, can change this outcome
}

// SimulatedTime is the distribution of a duration over runs.
type SimulatedTime struct {
	MinMs    Millis `json:"min_ms"`
	MedianMs Millis `json:"median_ms"`
	MaxMs    Millis `json:"max_ms"`
}
