package web

import (
	"bytes"
	"encoding/json"
	"strings"
)

// minChunk is the length from which a line is split at the next boundary between two tags.
const minChunk = 96

// chunksOf splits a page into the units that are compared. A change moves the boundaries only up to the end of its line.
func chunksOf(page string) (chunks []string) {
	for line := range strings.Lines(page) {
		for len(line) > minChunk {
			i := strings.Index(line[minChunk:], "><")
			if i < 0 {
				break
			}
			chunks, line = append(chunks, line[:minChunk+i+1]), line[minChunk+i+1:]
		}
		chunks = append(chunks, line)
	}
	return chunks
}

// patchFor returns a JSON array from which a browser that has the chunks before builds the chunks after. An element is
// either a new chunk, or a pair [from, to] that selects a range of the chunks before. The result is a single line.
func patchFor(before, after []string) []byte {
	index := make(map[string]int, len(before))
	for i, chunk := range before {
		index[chunk] = i
	}
	steps := []any{}
	next := 0 // the chunk of before that would follow if nothing had moved
	for i := 0; i < len(after); {
		from, known := index[after[i]]
		if next < len(before) && before[next] == after[i] {
			from = next
		}
		if !known {
			steps = append(steps, after[i])
			i, next = i+1, next+1
			continue
		}
		for next = from; i < len(after) && next < len(before) && before[next] == after[i]; {
			i, next = i+1, next+1
		}
		steps = append(steps, [2]int{from, next})
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(steps) // strings and numbers can always be encoded
	return bytes.TrimSpace(b.Bytes())
}
