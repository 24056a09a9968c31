package api

import "time"

// OpAvailability reads the availability history.
var OpAvailability = Define[AvailabilityQuery, *Availability](Operation{Name: "availability", Route: "GET /v1/availability", Role: RoleRead,
	Query:   []string{"service", "days", "daily"},
	Summary: "Returns how long each service was up, down, stopped or in an unknown state, over at most 90 days. Works without quorum."})

// OpAvailabilityHistory lets a node fill the gaps in its own history.
var OpAvailabilityHistory = Define[HistoryQuery, *History](Operation{Name: "availability history", Route: "POST /v1/members/availability", Role: RoleMember,
	Summary: "Returns the periods that this node has recorded. Nodes call it on each other to cover the time in which they were down."})

// AvailabilityDays is how many days of history a node keeps.
const AvailabilityDays = 90

// AvailabilityQuery selects services and a period.
type AvailabilityQuery struct {
	Service string `json:"service" doc:"Return only this service, with its latest outages."`
	Days    int    `json:"days" doc:"Number of calendar days in UTC, including today. Defaults to 90, which is also the maximum."`
	Daily   bool   `json:"daily" doc:"Also return the times of each day."`
}

// Availability is the answer to an AvailabilityQuery.
type Availability struct {
	Node     string                    `json:"node"` // whose history this is
	From     Time                      `json:"from"` // midnight UTC of the first day
	Until    Time                      `json:"until"`
	Services List[ServiceAvailability] `json:"services"` // sorted by name
}

// Uptime divides a period by the state of a service. The four durations add up to the period.
type Uptime struct {
	UpMs      Millis `json:"up_ms"`      // it was ready and serving
	DownMs    Millis `json:"down_ms"`    // it should have been serving, and was not; includes planned moves
	StoppedMs Millis `json:"stopped_ms"` // an operator had stopped it, or it belonged to another site
	UnknownMs Millis `json:"unknown_ms"` // there is no evidence
}

// Ratio returns the uptime as a fraction of uptime plus downtime. It is not known if both are zero.
func (u Uptime) Ratio() (ratio float64, known bool) {
	if u.UpMs+u.DownMs <= 0 {
		return 0, false
	}
	return float64(u.UpMs) / float64(u.UpMs+u.DownMs), true
}

// Total is the length of the period.
func (u Uptime) Total() time.Duration { return (u.UpMs + u.DownMs + u.StoppedMs + u.UnknownMs).D() }

// ServiceAvailability is the history of one service. Its Uptime covers the time from Since to Availability.Until.
type ServiceAvailability struct {
	Service string `json:"service"`
	Since   Time   `json:"since"` // Availability.From, or the start of the history if that is later; null: there is no history
	Uptime
	Percent   *float64 `json:"percent"` // 100 * Ratio; null: not known
	Outages   int      `json:"outages"`
	LongestMs Millis   `json:"longest_outage_ms"`

	Days   List[DayAvailability] `json:"days,omitempty"`           // with Daily: every day of the period, oldest first; the time before Since is unknown
	Latest List[Downtime]        `json:"latest_outages,omitempty"` // with Service: at most MaxDowntimes, newest first
}

// MaxDowntimes limits ServiceAvailability.Latest.
const MaxDowntimes = 100

// DayAvailability is one calendar day in UTC. Today ends at Availability.Until.
type DayAvailability struct {
	Date string `json:"date"` // 2006-01-02
	Uptime
}

// Downtime is one outage of a service.
type Downtime struct {
	From       Time   `json:"from"`
	DurationMs Millis `json:"duration_ms"`
	Ongoing    bool   `json:"ongoing"`
}

// HistoryQuery asks for the recorded periods of some services.
type HistoryQuery struct {
	Services []string `json:"services" doc:"Service names."`
	From     Time     `json:"from" doc:"Return only the periods that end after this time."`
}

// History holds the periods of each service, in the encoding of package failover/uptime.
type History struct {
	Services map[string][]byte `json:"services"`
}
