// Package forecast predicts how long clients wait when a service is moved or restarted.
//
// A forecast is always a measurement of that service, taken from the decisions in the log, and it names its basis. If there is no
// valid measurement, the forecast is unknown and says why. The package is pure: it has no clock and does no I/O.
package forecast

import (
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/human"
)

// Action is what is about to be done to a service.
type Action int

const (
	Switchover     Action = iota // a planned move within the site
	Restart                      // a stop and a start on the same node
	SiteSwitchover               // a planned move to the other site
)

// Basis says how much of an outage was measured.
type Basis int

const (
	Unknown  Basis = iota
	Partial        // only a part was measured, so Outage is a lower bound
	Measured       // from the beginning of the stop until the service was ready
)

// Forecast is the expected outage of one service.
type Forecast struct {
	Basis       Basis
	Outage      time.Duration // meaningless if the basis is Unknown
	Stop, Start time.Duration // the two main parts; 0: not measured
	Decision    uint64        // the measured move; 0: none
	Text        string        // "about 4.6 s, measured at the last switchover (D-19)"
}

func unknown(because string) Forecast { return Forecast{Text: "unknown, because " + because} }

// Of forecasts the outage that an action causes.
func Of(h *History, service string, a Action) Forecast {
	spec := h.current(service)
	switch {
	case spec == nil:
		return unknown("the service is not in the spec")
	case spec.Run == "everywhere":
		return unknown("starts of a service that runs on every node are not measured")
	case a == Restart && spec.Hot():
		return unknown("only the promotion of a hot standby is measured, not the start of its processes")
	case a == SiteSwitchover:
		return betweenSites(h, spec)
	}
	valid, whyNone := h.starts(spec)
	for _, m := range valid {
		if m.planned() {
			return fromMove(m, spec)
		}
	}
	for _, m := range valid {
		if m.Granted > 0 {
			return fromStart(m, spec)
		}
	}
	return unknown(whyNone)
}

// OfChange forecasts the outage of a restart that replaces a service's spec with next.
func OfChange(h *History, next *cluster.ServiceSpec) Forecast {
	f := Of(h, next.Name, Restart)
	if now := h.current(next.Name); f.Basis == Unknown || startsAlike(now, next) {
		return f
	}
	bound := map[Basis]string{Partial: "at least", Measured: "about"}[f.Basis]
	return unknown(fmt.Sprintf("the new spec changes how the service starts. With the current spec it would be %s %s (D-%d)", bound, human.Duration(f.Outage), f.Decision))
}

// fromMove uses a planned move, which covers both the stop and the start.
func fromMove(m Move, spec *cluster.ServiceSpec) Forecast {
	end := max(m.Ready, m.Announced)
	if servesAsStandby(spec) && m.Announced > 0 {
		end = m.Announced // the first check only confirms what clients already see
	}
	f := Forecast{Basis: Measured, Outage: end, Stop: m.Stopped, Decision: m.ID}
	if m.Granted > 0 {
		f.Start = max(end-m.Granted, 0)
	}
	last := fmt.Sprintf("the last %s (D-%d)", m.Kind, m.ID)
	switch {
	case !ProvesReadiness(spec):
		f.Basis, f.Start = Partial, 0
		f.Text = fmt.Sprintf("at least %s, measured at %s until the processes were started. %s", human.Duration(end), last, noCheck)
	case hasHook(spec, "before-stop"):
		f.Text = fmt.Sprintf("about %s, measured at %s. This includes the before-stop hooks, during which clients may still be served", human.Duration(end), last)
	default:
		f.Text = fmt.Sprintf("about %s, measured at %s", human.Duration(end), last)
	}
	return f
}

const noCheck = "No check shows when the service is ready for clients"

// fromStart uses a start that did not follow a graceful stop.
func fromStart(m Move, spec *cluster.ServiceSpec) Forecast {
	end := max(m.Ready, m.Announced)
	if servesAsStandby(spec) && m.Announced > 0 {
		end = m.Announced
	}
	took := max(end-m.Granted, time.Millisecond) // the log has whole milliseconds
	f := Forecast{Basis: Partial, Outage: took, Start: took, Decision: m.ID}
	f.Text = fmt.Sprintf("at least %s, measured at the last start (D-%d). No measured stop is in the recent history", human.Duration(took), m.ID)
	switch {
	case !ProvesReadiness(spec):
		f.Start, f.Text = 0, f.Text+". "+noCheck
	case spec.Hot(): // the standby may have had to start first
		return unknown("no switchover to the hot standby is in the recent history")
	case m.Kind != "start" && m.Kind != "restart": // crash recovery is no bound for a clean start
		return unknown(fmt.Sprintf("no switchover is in the recent history. The start after the last failure took %s (D-%d)", human.Duration(took), m.ID))
	}
	return f
}

// betweenSites uses the last planned move between the sites, in either direction.
func betweenSites(h *History, spec *cluster.ServiceSpec) Forecast {
	since := h.unchangedSince(spec)
	for _, m := range h.Moves[spec.Name] {
		switch {
		case !m.BetweenSites || m.Ready == 0:
			continue
		case !since.precedes(m):
			return unknown(since.why)
		case !ProvesReadiness(spec):
			return Forecast{Basis: Partial, Outage: m.Ready, Stop: m.Stopped, Decision: m.ID,
				Text: fmt.Sprintf("at least %s, measured at the last site switchover (D-%d) until the processes were started. %s", human.Duration(m.Ready), m.ID, noCheck)}
		}
		return Forecast{Basis: Measured, Outage: m.Ready, Stop: m.Stopped, Decision: m.ID,
			Text: fmt.Sprintf("about %s, measured at the last site switchover (D-%d). Clients that use a DNS name or a route also wait for that to change", human.Duration(m.Ready), m.ID)}
	}
	f := unknown("no site switchover has been measured yet")
	if local := Of(h, spec.Name, Switchover); local.Basis == Measured {
		f.Text += fmt.Sprintf(". A switchover within this site took %s (D-%d)", human.Duration(local.Outage), local.Decision)
	}
	return f
}
