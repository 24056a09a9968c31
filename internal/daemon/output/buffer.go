package output

import (
	"slices"
	"strings"
	"sync"
)

// The daemon's memory is locked, so all services share one budget.
const (
	maxTotal      = 8 << 20
	maxPerService = 256 << 10
	maxServices   = 1024 // including deleted ones
	lineOverhead  = 48
)

// line is a line of output. at is a Unix time in microseconds, and is unique within its source, so it also serves as a cursor.
type line struct {
	at            int64
	process, text string
}

func (l line) size() int { return len(l.text) + lineOverhead }

// tail is the latest output of one source.
type tail struct {
	lines   []line
	size    int
	dropped int64 // the time of the newest line that is no longer kept
}

func (t *tail) add(l line, budget int) {
	t.lines, t.size = append(t.lines, l), t.size+l.size()
	t.trim(budget)
}

// trim drops the oldest lines beyond the budget, but never the newest.
func (t *tail) trim(budget int) {
	for t.size > budget && len(t.lines) > 1 {
		t.size, t.dropped = t.size-t.lines[0].size(), t.lines[0].at
		t.lines[0] = line{}
		t.lines = t.lines[1:]
	}
}

// selection is the part of a tail that a query asks for.
type selection struct {
	lines   []line
	cursor  int64
	skipped bool // lines after the query's cursor are missing
}

// after returns at most the newest limit lines after a cursor. An empty process matches all.
func (t *tail) after(cursor int64, process string, limit int) selection {
	out := selection{cursor: cursor, skipped: t.dropped > cursor}
	for _, l := range slices.Backward(t.lines) {
		if l.at <= cursor {
			break
		}
		if out.cursor = max(out.cursor, l.at); process != "" && l.process != process {
			continue
		}
		if len(out.lines) == limit {
			out.skipped = true
			break
		}
		out.lines = append(out.lines, l)
	}
	slices.Reverse(out.lines)
	out.skipped = out.skipped && cursor != 0
	return out
}

// buffers holds the latest output of the processes that the daemon has started.
type buffers struct {
	mu        sync.Mutex
	byService map[string]*tail
	last      int64
}

func (b *buffers) add(now int64, service, process string, text []byte) {
	l := line{process: process, text: strings.ToValidUTF8(string(text), "?")}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byService[service] == nil {
		b.addService(service)
	}
	b.last = max(now, b.last+1)
	l.at = b.last
	b.byService[service].add(l, b.budget())
}

func (b *buffers) budget() int { return min(maxPerService, maxTotal/len(b.byService)) }

func (b *buffers) addService(service string) {
	if b.byService == nil {
		b.byService = map[string]*tail{}
	}
	if len(b.byService) >= maxServices {
		quietest, since := "", b.last
		for name, t := range b.byService {
			if at := t.lines[len(t.lines)-1].at; at <= since {
				quietest, since = name, at
			}
		}
		delete(b.byService, quietest)
	}
	b.byService[service] = new(tail)
	for _, t := range b.byService {
		if t.size > b.budget() {
			t.trim(b.budget())
			t.lines = slices.Clone(t.lines) // releases the larger array
		}
	}
}

func (b *buffers) after(service string, cursor int64, process string, limit int) selection {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t := b.byService[service]; t != nil {
		return t.after(cursor, process, limit)
	}
	return selection{cursor: cursor}
}
