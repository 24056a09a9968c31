package convert

import "time"

// These functions let other importers write names, values and report lines in the same way.

// Name turns s into a block name for which used returns false.
func Name(s, otherwise string, used func(string) bool) string { return nameFor(s, otherwise, used) }

// Quote returns s as a string of the spec.
func Quote(s string) string { return quote(s) }

// QuoteList returns a list of the spec.
func QuoteList(list []string) string { return quoteList(list) }

// Duration returns d as a value of the spec.
func Duration(d time.Duration) string { return duration(d) }

// Printable returns s as one short line without control characters.
func Printable(s string) string { return printable(s) }

// InOrder sorts a report by file and line, and removes duplicates.
func InOrder(told []Told) []Told { return inOrder(told) }
