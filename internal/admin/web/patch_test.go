package web

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/hanode/hanode/internal/test/seed"
)

// applyPatch does what console.js does with a patch.
func applyPatch(t rapid.TB, before []string, patch []byte) (after []string) {
	t.Helper()
	var steps []any
	if err := json.Unmarshal(patch, &steps); err != nil {
		t.Fatalf("%v: %.200s", err, patch)
	}
	for _, step := range steps {
		if span, ok := step.([]any); ok {
			after = append(after, before[int(span[0].(float64)):int(span[1].(float64))]...)
		} else {
			after = append(after, step.(string))
		}
	}
	return after
}

func TestAPatchTurnsAnyPageIntoAnyOther(t *testing.T) {
	part := rapid.SampledFrom([]string{"\n", "\r", "<tr>", "</tr>", "<td>é…</td>", "><", "a", "b", strings.Repeat("x", minChunk), "\nevent: gone\n"})
	seed.Check(t, func(t *rapid.T) {
		var sent, received []string
		for range 3 {
			page := strings.Join(rapid.SliceOfN(part, 0, 60).Draw(t, "page"), "")
			chunks := chunksOf(page)
			patch := patchFor(sent, chunks)
			sent, received = chunks, applyPatch(t, received, patch)
			if got := strings.Join(received, ""); got != page || bytes.ContainsAny(patch, "\r\n") {
				t.Fatalf("got %q from the patch %q, want %q", got, patch, page)
			}
		}
	})
}
