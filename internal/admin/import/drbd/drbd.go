// Package drbd reads the configuration files of DRBD 8 and 9 into statements. Its errors never quote a file, which can contain a shared secret.
package drbd

import (
	"fmt"
	"slices"
	"strings"
)

// Limits of one file.
const (
	MaxFile  = 1 << 20
	maxDepth = 16
)

// Statement is an option that ends in a semicolon, or a section in braces.
type Statement struct {
	File    string
	Line    int
	Words   []string // at least one, without quotes
	Section bool
	Block   []*Statement
}

// Name returns the keyword.
func (s *Statement) Name() string { return s.Words[0] }

// Arg returns the nth word after the keyword, or "".
func (s *Statement) Arg(n int) string {
	if s == nil || n >= len(s.Words) {
		return ""
	}
	return s.Words[n]
}

// String returns the statement without its block and without a shared secret.
func (s *Statement) String() string {
	words := s.Words
	if i := slices.IndexFunc(words, func(w string) bool { return strings.Contains(strings.ToLower(w), "secret") }); i >= 0 {
		keyword, _, _ := strings.Cut(words[i], "=")
		words = append(words[:i:i], keyword)
	}
	return strings.Join(words, " ")
}

// Find returns the statements at a path of keywords below s.
func (s *Statement) Find(path ...string) (out []*Statement) {
	if s == nil {
		return nil
	}
	if len(path) == 0 {
		return []*Statement{s}
	}
	for _, c := range s.Block {
		if c.Name() == path[0] {
			out = append(out, c.Find(path[1:]...)...)
		}
	}
	return out
}

// Read parses one file. It does not follow include statements.
func Read(file, text string) ([]*Statement, error) {
	open := []*Statement{{}}
	var current *Statement
	line := 1
	fail := func(line int, what string) ([]*Statement, error) { return nil, fmt.Errorf("line %d: %s", line, what) }
	word := func(w string) {
		if current == nil {
			current = &Statement{File: file, Line: line}
			parent := open[len(open)-1]
			parent.Block = append(parent.Block, current)
		}
		current.Words = append(current.Words, w)
	}
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '\n':
			line++
		case ' ', '\t', '\r':
		case '#':
			i = end(text, i, "\n") - 1
		case ';':
			current = nil
		case '{':
			if current == nil {
				return fail(line, "a section has no keyword")
			}
			if len(open) > maxDepth {
				return fail(line, "sections are nested too deeply")
			}
			current.Section, open, current = true, append(open, current), nil
		case '}':
			if current != nil && !slices.ContainsFunc(open[1:], func(s *Statement) bool { return s.Name() == "skip" }) {
				return fail(current.Line, "a semicolon is missing")
			}
			if len(open) == 1 {
				return fail(line, "a closing brace has no section")
			}
			open, current = open[:len(open)-1], nil
		case '"':
			var b strings.Builder
			for i++; i < len(text) && text[i] != '"' && text[i] != '\n'; i++ {
				if text[i] == '\\' && i+1 < len(text) && text[i+1] != '\n' {
					i++
				}
				b.WriteByte(text[i])
			}
			if i == len(text) || text[i] == '\n' {
				return fail(line, "a closing quote is missing")
			}
			word(b.String())
		default:
			j := end(text, i, " \t\r\n#;{}\"")
			word(text[i:j])
			i = j - 1
		}
	}
	switch {
	case len(open) > 1:
		return fail(open[len(open)-1].Line, "this section is not closed")
	case current != nil:
		return fail(current.Line, "a semicolon is missing")
	}
	return open[0].Block, nil
}

// end returns the index of the first of chars in text[from:], or the length of the text.
func end(text string, from int, chars string) int {
	if i := strings.IndexAny(text[from:], chars); i >= 0 {
		return from + i
	}
	return len(text)
}
