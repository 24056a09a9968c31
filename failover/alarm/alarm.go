// Package alarm declares the alarms. One declaration has an alarm's code, severity, text and remedy, what clears it,
// its part in an incident, and its entry in the manual. There is one file for each section of that page.
//
// The package raises and stores no alarms, and has no clock. The code that detects a cause raises its Kind. The daemon
// tracks the active alarms (internal/daemon/node) and sends notifications (failover/notify).
//
// # Arguments
//
// In a text, {object} is the object of the alarm. Every other name in braces is an argument. Callers pass the
// arguments in the order in which they first appear in Text and then in Remedy. A test in internal/test/rules counts
// them at every call, and rejects a call whose alarm it cannot identify.
//
// Scripts, monitoring rules and acknowledgments refer to codes, so a released code never changes.
package alarm

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// The severities, the least first.
const (
	Info = "info"
	Warn = "warn"
	Crit = "crit"
)

// Severities are all of them, the least first.
var Severities = []string{Info, Warn, Crit}

// Ending says what ends an alarm at the latest. The one who raised it ends it with its cause; but nobody looks for the cause any more when its object is gone.
type Ending int

const (
	WithCause   Ending = iota // nothing else: it is about the cluster, a link, an address, or this node itself
	WithMember                // the object is a member: the removal of that
	WithService               // the object begins with the name of a service: the deletion of that
	WithCopy                  // the same, and the end of the service's data on this node
)

// OfService says whether the object begins with the name of a service.
func (e Ending) OfService() bool { return e == WithService || e == WithCopy }

// Part is the part that an alarm can play in an incident.
type Part int

const (
	Unrelated   Part = iota // it is always listed and sent separately
	Cause                   // a member or a site is unreachable
	Outage                  // a service is down, or has failed over
	Consequence             // it follows from an unreachable member or site, if there is one
)

// Kind is one alarm as it is declared.
type Kind struct {
	Code     string
	Severity string
	Worst    string // where it differs from time to time: the worst one. See At
	Ends     Ending
	Lasts    time.Duration // it is over when it was not raised again for this long; 0: it stands until it is ended
	Stays    bool          // nobody sees its cause go: it stands until hanode ends, or what Ends names
	Part     Part
	Text     string
	Remedy   string

	// The entry in docs/reference/alarms.md. Its texts are Markdown, with links relative to that page.
	Section Section
	Meaning string
	Action  string
	Clears  string // when it clears, if Lasts and Stays do not say so

	do string // takes the place of Remedy, as it is
}

// Alarm is one that was raised.
type Alarm struct {
	Code, Object, Severity, Text, Remedy string

	Ends  Ending
	Lasts time.Duration
}

// At is the same alarm with another severity.
func (k *Kind) At(severity string) *Kind {
	out := *k
	out.Severity = severity
	return &out
}

// Do is the same alarm with a remedy that fits the case better; "": there is none.
func (k *Kind) Do(remedy string) *Kind {
	out := *k
	out.do = remedy
	return &out
}

// Of is the alarm about one object, with the words that its text leaves open.
func (k *Kind) Of(object string, words ...any) Alarm {
	said := map[string]string{"object": object}
	fill := func(text string) string {
		return replaceNames(text, func(name string) string {
			if _, known := said[name]; !known && len(words) > 0 {
				said[name], words = fmt.Sprint(words[0]), words[1:]
			}
			return said[name]
		})
	}
	a := Alarm{Code: k.Code, Object: object, Severity: k.Severity, Text: fill(k.Text), Remedy: k.do, Ends: k.Ends, Lasts: k.Lasts}
	if k.do == "" {
		a.Remedy = fill(k.Remedy)
	}
	return a
}

// Words are the names of the words that the text leaves open, in the order in which Of takes them.
func (k *Kind) Words() (out []string) {
	replaceNames(k.Text+k.Remedy, func(name string) string {
		if name != "object" && !slices.Contains(out, name) {
			out = append(out, name)
		}
		return ""
	})
	return out
}

// replaceNames replaces each {name} of a text.
func replaceNames(text string, by func(name string) string) string {
	var out strings.Builder
	for {
		before, rest, some := strings.Cut(text, "{")
		out.WriteString(before)
		if !some {
			return out.String()
		}
		name, after, _ := strings.Cut(rest, "}")
		out.WriteString(by(name))
		text = after
	}
}
