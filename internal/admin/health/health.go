// Package health classifies a service for people. The command line, the web console, the terminal console and the
// Nagios plugin all show the same Row, so they cannot disagree about a service. They only choose which fields to show.
//
// The package is pure. It combines the protection that the daemon reports with whether clients are served, and takes
// the worse of the two.
package health

import (
	"cmp"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// Tone is the severity of a row. Screens show it as a color, and the Nagios plugin as its exit status.
type Tone string

const (
	Plain Tone = ""     // nothing is expected to run here, or the status is out of date
	Good  Tone = "good" // this site serves the clients, and the service would survive a failure
	Warn  Tone = "warn"
	Bad   Tone = "bad"
)

// Rank is how urgently a service needs attention. In a last known status, it is the rank at that time.
type Rank int

const (
	Elsewhere Rank = iota + 1 // protected at the other site
	Healthy                   // an operator needs to know nothing more
	Notable                   // stopped, or protected but with a note, such as an overdue backup
	Degraded                  // not protected, or not known to be
	InTransit                 // about to serve on its active node
	Down
)

const unknown = "unknown"

// Row is the classification of one service. Its texts come from the daemon, and may contain control characters.
type Row struct {
	Service    *api.Service
	Clients    api.Clients
	State      string // "active", "away (lyon)", "was active"
	Protection string // "protected", "degraded", "paused", "none" or "unknown"; empty if the service is stopped
	Summary    string // for a table with one column: the protection if this site serves clients, or else why it does not
	Tone       Tone
	Rank       Rank
}

// Of classifies one service of a status.
func Of(s *api.Status, v *api.Service) Row {
	r := Row{Service: v, Clients: incident.ClientsOf(s, v), State: v.State}
	if s.Source == api.SourceLastKnown {
		then := *s
		then.Source = api.SourceLocal
		r.State = "was " + v.State
		r.Summary, r.Protection, r.Rank = r.State, unknown, Of(&then, v).Rank
		return r
	}
	switch {
	case v.State == api.StateAway:
		r.State = "away (" + v.Site + ")"
	case v.State == api.StateStarting && r.unconfirmed(): // the daemon reports this state until it learns that the service is ready
		r.State = unknown
	case v.State == api.StateFailed && (v.Remote != nil && v.Remote.MayServe || v.PinnedTo != "" && v.PinnedTo != s.Node && r.Clients == api.ClientsUnknown):
		r.State = unknown
	case v.Recovering:
		r.State = "recovering"
	}
	r.Rank, r.Tone = r.severity()
	r.Protection, r.Summary = r.protection(), r.summary()
	return r
}

// ServedHere reports whether a node of this site is known to serve the clients.
func (r Row) ServedHere() bool {
	return r.Clients == api.ClientsServed && r.Service.State != api.StateAway
}

// Blocked reports whether a database is known to answer reads while its commits are waiting.
func (r Row) Blocked() bool {
	return r.Clients == api.ClientsDown && incident.CommitsBlocked(r.Service)
}

// Quiet reports whether the row says everything about the service, so that a long list may just count it.
func (r Row) Quiet() bool { return r.Rank == Healthy && r.Tone == Good }

// unconfirmed reports whether the answering node cannot tell that a service of its own site is serving.
// For the other site, the daemon has already included that doubt in the protection.
func (r Row) unconfirmed() bool {
	return r.Clients == api.ClientsUnknown && r.Service.State != api.StateAway
}

func (r Row) severity() (Rank, Tone) {
	switch v := r.Service; {
	case v.Protection == api.ProtectionUnknown && r.unconfirmed():
		return Degraded, Warn
	case v.Protection != api.Protected && v.Protection != api.Degraded:
		return Down, Bad
	case r.Clients == api.ClientsDown && incident.InTransit(v):
		return InTransit, Warn
	case r.Clients == api.ClientsDown:
		return Down, Bad
	case v.Protection == api.Degraded || r.unconfirmed():
		return Degraded, Warn
	case r.Clients == api.ClientsNone:
		return Notable, Plain
	case v.State == api.StateAway:
		return Elsewhere, Plain
	case hasNotes(v):
		return Notable, Good
	}
	return Healthy, Good
}

func (r Row) protection() string {
	switch v := r.Service; {
	case v.Protection == "" || v.Protection == api.ProtectionUnknown:
		return unknown
	case r.Rank == Down:
		return "none"
	case v.State == api.StateStopped:
		return ""
	case r.unconfirmed():
		return unknown
	case r.Tone != Warn:
		return api.Protected
	case !v.PausedUntil.IsZero():
		return "paused"
	}
	return api.Degraded
}

func (r Row) summary() string {
	switch v := r.Service; {
	case r.unconfirmed():
		return unknown
	case r.ServedHere():
		return v.Protection
	case r.Blocked():
		return "blocked"
	case v.State == api.StateFailed && !v.Recovering || v.State == api.StateActive:
		return api.Down
	}
	return r.State
}

// hasNotes reports whether an operator should know more about a protected service than its row shows.
func hasNotes(v *api.Service) bool {
	return v.Operator != nil || !v.PausedUntil.IsZero() || len(v.Avoids) > 0 || v.SwitchoverAt != nil || v.Note != "" ||
		slices.ContainsFunc(v.Checks, func(c api.Check) bool { return c.State != "ok" && c.State != unknown }) ||
		slices.ContainsFunc(v.Jobs, func(j api.Job) bool { return j.Failing || j.Overdue }) ||
		slices.ContainsFunc(v.Archives, func(a api.Archive) bool { return a.State != api.ArchiveRecording })
}

// Rows classifies all services of a status. The most urgent come first, and ties are sorted by name.
func Rows(s *api.Status) []Row {
	rows := make([]Row, len(s.Services))
	for i := range rows {
		rows[i] = Of(s, &s.Services[i])
	}
	slices.SortFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(b.Rank, a.Rank), CompareNames(a.Service.Name, b.Service.Name))
	})
	return rows
}

// CompareNames orders names alphabetically, but web2 before web10.
func CompareNames(a, b string) int {
	stemA, stemB := strings.TrimRight(a, "0123456789"), strings.TrimRight(b, "0123456789")
	x, y := strings.TrimLeft(a[len(stemA):], "0"), strings.TrimLeft(b[len(stemB):], "0")
	return cmp.Or(cmp.Compare(stemA, stemB), cmp.Compare(len(x), len(y)), cmp.Compare(x, y), cmp.Compare(a, b))
}
