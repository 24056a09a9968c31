package sandbox

import (
	"slices"
	"strings"
	"sync"
	"unicode"
)

// maxLine is how many bytes of a line a Tail keeps.
const maxLine = 1000

// Tail is a writer that keeps the last lines, without control characters. It is safe for concurrent use.
type Tail struct {
	Max    int
	Filter func(line string) string // may rewrite a line, or drop it by returning ""

	mu      sync.Mutex
	lines   []string
	partial []byte
}

func (t *Tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range b {
		switch {
		case c == '\n' || c == '\r':
			t.lines, t.partial = t.with(t.lines, t.partial), t.partial[:0]
		case len(t.partial) < 8*maxLine: // Filter may need the end of a long line
			t.partial = append(t.partial, c)
		}
	}
	return len(b), nil
}

func (t *Tail) with(lines []string, raw []byte) []string {
	line := string(raw)
	if t.Filter != nil {
		line = t.Filter(line)
	}
	if line = printable(line); strings.TrimSpace(line) == "" {
		return lines
	}
	return append(lines[max(0, len(lines)+1-t.Max):], line)
}

// Lines returns the lines, including an unfinished last one.
func (t *Tail) Lines() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.with(slices.Clone(t.lines), t.partial)
}

func printable(line string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, strings.ToValidUTF8(line[:min(len(line), maxLine)], "?"))
}
