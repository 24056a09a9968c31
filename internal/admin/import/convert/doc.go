// Package convert writes the spec that does what a set-up of keepalived does, and says of each line what became of it:
// carried, carried otherwise and why, not needed here, or not carried. Diagnose says what is wrong in that set-up as it is.
//
// It is pure: the files are read by package keepalived, and scripts and users come from Machine. No script gets a higher
// privilege than keepalived gave it, and a line that keepalived ignores has no effect on the spec.
// A block that the language of the spec does not take is never written: each one is parsed before it is added, and is told
// with the parser's own words instead.
package convert

import (
	"strings"
	"unicode"

	"github.com/hanode/hanode/internal/admin/import/keepalived"
)

// MaxNodes is the number of nodes in one import. The configuration is read once for each of them.
const MaxNodes = 16

// Node is one machine of the set-up.
type Node struct {
	Name string
	File *keepalived.File // nil: nobody knows what it says
}

// Kind is what became of a line.
type Kind string

const (
	Carried   Kind = "carried"
	Otherwise Kind = "otherwise"
	NotNeeded Kind = "not-needed"
	Missing   Kind = "not-carried"
)

// Told is what became of one line.
type Told struct {
	At   keepalived.Place
	Kind Kind
	What string // the line
	How  string // what it is now, or why it is not
}

// Finding is something that is wrong in the set-up as it is.
type Finding struct {
	At      keepalived.Place
	Warning bool // it works, as long as nothing else happens
	What    string
	Do      string
}

// printable is text that can stand in a comment or on a screen, cut to a line.
func printable(s string) string {
	s = strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, s)
	if r := []rune(s); len(r) > 100 {
		return string(r[:97]) + "..."
	}
	return s
}
