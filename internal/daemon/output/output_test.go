package output

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func texts(lines []line) (out []string) {
	for _, l := range lines {
		out = append(out, l.text)
	}
	return out
}

func TestFollowingReturnsEachLineOnce(t *testing.T) {
	var b buffers
	cursor := int64(0)
	follow := func(process string, limit int, skipped bool, want ...string) {
		t.Helper()
		got := b.after("db", cursor, process, limit)
		if cursor = got.cursor; !slices.Equal(texts(got.lines), want) || got.skipped != skipped {
			t.Errorf("%q, skipped %v; want %q, skipped %v", texts(got.lines), got.skipped, want, skipped)
		}
	}
	print := func(at int64, process string, lines ...string) {
		for _, text := range lines {
			b.add(at, "db", process, []byte(text))
		}
	}
	follow("", 2, false)
	print(100, "main", "1", "2", "3")
	follow("", 2, false, "2", "3")
	follow("", 2, false)
	print(50, "main", "after a clock step \xff")
	print(50, "helper", "other")
	follow("main", 2, false, "after a clock step ?")
	print(200, "main", "4", "5", "6")
	follow("", 2, true, "5", "6")
	print(300, "main", "lost", strings.Repeat("x", maxPerService), "7")
	follow("", 10, true, "7")
}

func TestAllServicesShareOneBudget(t *testing.T) {
	var b buffers
	text := []byte(strings.Repeat("x", 4000))
	for service := range maxServices + 10 {
		for range max(3, 70-service) {
			b.add(1, fmt.Sprint(service), "main", text)
		}
	}
	total := 0
	for _, t := range b.byService {
		total += t.size
	}
	if total > maxTotal || len(b.byService) != maxServices || b.byService["9"] != nil || b.byService["10"] == nil {
		t.Errorf("%d bytes in %d services", total, len(b.byService))
	}
}

func TestAResponseFitsInOneLineOfTheAPI(t *testing.T) {
	out := new(api.Output)
	for i := range 200 {
		out.Lines = append(out.Lines, api.OutputLine{Node: "a", Process: fmt.Sprint(i), Text: strings.Repeat("\x01", 4000)})
	}
	fitResponse(out, true)
	if encoded, _ := json.Marshal(out); len(encoded) > api.MaxLine || out.Lines[len(out.Lines)-1].Process != "199" || len(out.Missing) != 1 {
		t.Errorf("%d bytes, missing %v", len(encoded), out.Missing)
	}
}

func TestEachFormOfAJournalMessageIsRead(t *testing.T) {
	got, err := parseJournal(strings.NewReader(`{"__REALTIME_TIMESTAMP":"7","MESSAGE":"plain","__CURSOR":"s=1"}
{"__REALTIME_TIMESTAMP":"7","MESSAGE":[27,104,105,255]}
{"__REALTIME_TIMESTAMP":"9","MESSAGE":null}
`), "main")
	if err != nil || !slices.Equal(got.lines[:2], []line{{7, "main", "plain"}, {8, "main", "\x1bhi?"}}) || !strings.Contains(got.lines[2].text, "too long") {
		t.Errorf("%+v, %v", got.lines, err)
	}
	if _, err := parseJournal(strings.NewReader("No journal files were found.\n"), "main"); err == nil {
		t.Error("text was accepted as an entry")
	}
}
