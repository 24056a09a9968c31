package api

import (
	"slices"
	"strings"
)

// Kinds of events that report what a node has observed. They do not change the state of the cluster.
const (
	EventAlarmRaised   = "alarm-raised"
	EventAlarmCleared  = "alarm-cleared"
	EventIncidentBegan = "incident-began"
	EventIncidentEnded = "incident-ended"
)

// Incidents.
var (
	OpIncidents = Define[IncidentQuery, []Incident](Operation{Name: "incident list", Route: "GET /v1/incidents", Role: RoleRead,
		Query:   []string{"id", "service", "local", "full"},
		Summary: "Lists the incidents that the reachable nodes have recorded, newest first. Works without quorum."})
	OpIncident = Define[string, *Incident](Operation{Name: "incident show", Route: "GET /v1/incident", Role: RoleRead, Query: []string{"id"},
		Summary: "Returns an incident with its services and timeline. Without `id`, returns the latest incident. Works without quorum."})
	OpAckIncident = Define[IncidentAckRequest, *Outcome](Operation{Name: "incident ack", Route: "POST /v1/incidents/ack", Role: RoleOperate,
		Summary: "Acknowledges an incident and all of its alarms."})
)

// IncidentQuery selects incidents.
type IncidentQuery struct {
	ID      string `json:"id" doc:"Return only this incident."`
	Service string `json:"service" doc:"Return only the incidents that affected this service."`
	Local   bool   `json:"local" doc:"Return only the records of this node."`
	Full    bool   `json:"full" doc:"Include the services and the timeline of each incident."`
}

// IncidentAckRequest acknowledges an incident.
type IncidentAckRequest struct {
	Order
	ID string `json:"id" doc:"Incident ID. If empty, the only incident that is not acknowledged."`
}

// Clients says whether clients are served. The zero value is unknown.
type Clients string

const (
	ClientsUnknown Clients = ""        // there is no evidence either way
	ClientsServed  Clients = "served"  // the service is ready on a reachable node
	ClientsPartial Clients = "partial" // of a cluster: some services are served and others are down or unknown, or a database serves only reads
	ClientsDown    Clients = "down"    // failed, held, or not ready yet
	ClientsNone    Clients = "none"    // stopped by an operator, or there are no services
)

// MarshalText writes the zero value as "unknown".
func (c Clients) MarshalText() ([]byte, error) {
	if c == ClientsUnknown {
		return []byte("unknown"), nil
	}
	return []byte(c), nil
}

// UnmarshalText reverses MarshalText.
func (c *Clients) UnmarshalText(b []byte) error {
	if *c = Clients(b); *c == "unknown" {
		*c = ClientsUnknown
	}
	return nil
}

// Cause is the kind of thing that a headline or an incident is about.
type Cause string

const (
	CauseNone      Cause = "none"      // nothing is wrong
	CauseNode      Cause = "node"      // a node is unreachable, or was
	CauseWitness   Cause = "witness"   // a witness is unreachable, or was
	CausePartition Cause = "partition" // two members cannot reach each other
	CauseQuorum    Cause = "quorum"    // the node that answers has no quorum
	CauseSite      Cause = "site"      // another site is unreachable, or was
	CauseService   Cause = "service"   // services failed on a reachable node

	// These occur only in a headline.
	CauseDaemon   Cause = "daemon"   // the local daemon does not respond, or has not been admitted
	CauseOperator Cause = "operator" // a planned move, a drain, a pause or a stop
	CauseDegraded Cause = "degraded" // a service would not survive the next failure, for another reason
	CauseAlarm    Cause = "alarm"    // only an alarm needs attention
)

// Levels of a headline. Only LevelOK may be shown in green.
const (
	LevelOK      = "ok"
	LevelInfo    = "info"
	LevelWarn    = "warn"
	LevelCrit    = "crit"
	LevelUnknown = "unknown"
)

// Headline is the first thing that every screen shows. Each text consists of complete sentences.
type Headline struct {
	Level    string  `json:"level"`
	Cause    Cause   `json:"cause"`
	Object   string  `json:"object"` // the member, site or service that Title names first
	Clients  Clients `json:"clients"`
	Title    string  `json:"title"`              // the cause: "db01 is unreachable."
	Impact   string  `json:"impact"`             // whether clients are served: "All 200 services are serving clients."
	Detail   string  `json:"detail,omitempty"`   // "200 services failed over to db02. None has a standby."
	Action   string  `json:"action,omitempty"`   // "Check power and network on db01."
	Incident string  `json:"incident,omitempty"` // its ID, once it has been recorded
}

// Line is the first line of a screen.
func (h Headline) Line() string { return strings.TrimSpace(h.Title + " " + h.Impact) }

// Incident is one cause with all of its consequences.
type Incident struct {
	ID       string   `json:"id"`                // letters, digits and hyphens only
	Aliases  []string `json:"aliases,omitempty"` // the IDs under which other nodes recorded it
	Cause    Cause    `json:"cause"`
	Object   string   `json:"object"`   // the member, site or service; "a/b" for a partition; the node for a lost quorum or several services
	Severity string   `json:"severity"` // warn, crit: the worst that it has been
	Began    Time     `json:"began"`
	Ended    Time     `json:"ended"` // null while the cause persists or one of its services is down
	AckedBy  string   `json:"acked_by"`
	AckedAt  Time     `json:"acked_at"`

	Title   string       `json:"title"`   // what failed: "db01 is unreachable."
	Summary string       `json:"summary"` // what moved, and for how long services were down
	Lost    string       `json:"lost"`    // what data was lost, or that this is unknown; "" if no move or restart put data at risk
	Actions List[string] `json:"actions"` // what to do, as sentences

	Affected        int                 `json:"affected"`          // number of services that moved or were down
	Down            int                 `json:"down"`              // how many of them are not known to be served again
	LongestOutageMs Millis              `json:"longest_outage_ms"` // -1: unknown, or no service was affected
	Alarms          List[IncidentAlarm] `json:"alarms"`            // its active alarms, counted by code
	RecordedBy      List[string]        `json:"recorded_by"`

	LongestOutageBound Bound `json:"longest_outage_bound,omitempty"`

	// Unserved has the periods in which up to 16 of its services were down. Nodes recognize the same outage by them.
	Unserved []Unserved `json:"unserved,omitempty"`

	Services []IncidentService `json:"services,omitempty"`
	Timeline []IncidentEntry   `json:"timeline,omitempty"` // oldest first
}

// Unserved is the time from the first failure of a service in an incident to its last recovery.
type Unserved struct {
	Service string `json:"service"`
	From    Time   `json:"from"`
	Until   Time   `json:"until"` // null while it is down
}

// Active reports whether the incident has not ended.
func (i *Incident) Active() bool { return i.Ended.IsZero() }

// HasID reports whether id is the ID of the incident, or one of its aliases.
func (i *Incident) HasID(id string) bool {
	id = strings.ToUpper(id)
	return i.ID == id || slices.Contains(i.Aliases, id)
}

// IncidentAlarm counts the alarms of one code.
type IncidentAlarm struct {
	Code     string `json:"code"`
	Severity string `json:"severity"`
	Count    int    `json:"count"`
}

// IncidentService is what an incident did to one service.
type IncidentService struct {
	Name     string  `json:"name"`
	From     string  `json:"from"`     // the node or site that served it before
	To       string  `json:"to"`       // where it moved; "" if it did not
	Decision string  `json:"decision"` // of its last move in this incident
	Clients  Clients `json:"clients"`  // now, or when the incident ended
	Began    Time    `json:"began"`
	OutageMs Millis  `json:"outage_ms"` // until it was ready again, or so far; -1: unknown
	Measured bool    `json:"measured"`  // false: OutageMs is an estimate from samples taken every 2 s
	Lost     string  `json:"lost"`      // by its moves and restarts; "" if none put data at risk
	Note     string  `json:"note"`      // why it moved, or why it is down

	OutageBound Bound `json:"outage_bound,omitempty"`
}

// Bound qualifies the length of an outage whose start or end was not observed. It is empty otherwise.
type Bound string

const (
	LowerBound Bound = "lower"
	UpperBound Bound = "upper"
)

// IncidentEntry is one line of an incident's timeline.
type IncidentEntry struct {
	At   Time   `json:"at"`
	Text string `json:"text"`
}
