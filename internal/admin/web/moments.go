package web

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// momentRow is a numbered mark of a picture, and its row in the table.
type momentRow struct {
	No                  int
	At, What, Who, Note string
	Folded              []momentRow // earlier moments that this mark also stands for

	ms      float64
	kind    string
	members []string
}

// foldFrom is the number of consecutive unclassified moments of one member that become a single mark.
// A program that keeps failing adds such a moment with every restart.
const foldFrom = 5

func momentRows(timeline []api.Moment) (rows []momentRow) {
	for len(timeline) > 0 {
		n := 0
		for n < len(timeline) && timeline[n].Kind == "" && slices.Equal(timeline[n].Who, timeline[0].Who) {
			n++
		}
		if n < foldFrom {
			n = 1
		}
		row := rowOf(timeline[n-1])
		row.No = len(rows) + 1
		for _, m := range timeline[:n-1] {
			row.Folded = append(row.Folded, rowOf(m))
		}
		rows, timeline = append(rows, row), timeline[n:]
	}
	return rows
}

func rowOf(m api.Moment) momentRow {
	return momentRow{At: fmt.Sprint(m.OffsetMs.D().Milliseconds()), What: ui.Clean(m.What), Who: strings.Join(m.Who, ", "), Note: ui.Clean(m.Note),
		ms: millis(m.OffsetMs), kind: m.Kind, members: m.Who}
}

// pictureKey is an entry of a picture's legend.
type pictureKey struct {
	Numbers []int
	Label   string
}

var momentLabels = map[string]string{
	api.MomentHeard: "last heartbeat", api.MomentMissed: "unreachable", api.MomentShut: "stopped", api.MomentPromise: "vote", api.MomentQuorum: "majority",
	api.MomentGrant: "promoted", api.MomentData: "volumes writable", api.MomentAddress: "virtual IP up", api.MomentTold: "notified", api.MomentReady: "ready",
}

// keysOf labels the marks, so that a picture can be read without its table.
func keysOf(rows []momentRow) (keys []pictureKey) {
	for _, row := range rows {
		label := momentLabels[row.kind]
		switch {
		case len(row.Folded) > 0:
			label = fmt.Sprintf("%d events, the last: %s", len(row.Folded)+1, beginning(row.What, 60))
		case label == "":
			label = beginning(row.What, 40)
		}
		if n := len(keys) - 1; n >= 0 && keys[n].Label == label {
			keys[n].Numbers = append(keys[n].Numbers, row.No)
			continue
		}
		keys = append(keys, pictureKey{[]int{row.No}, label})
	}
	return keys
}

// beginning cuts a text to at most n letters.
func beginning(text string, n int) string {
	if r := []rune(text); len(r) > n {
		return string(r[:n-1]) + "…"
	}
	return text
}
