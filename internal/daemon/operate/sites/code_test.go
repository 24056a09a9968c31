package sites

import (
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

func TestAConcessionCodeWorksOnNodesOfAnOlderVersion(t *testing.T) {
	const released = "5-82be2b2e" // b047245f looks for exactly this item in the comma-separated list
	for _, c := range []struct {
		name           string
		runs           []ticket.RunID
		older, current bool // who accepts the code
	}{
		{"no contact since the restart", nil, true, false},
		{"not upgraded", []ticket.RunID{0}, true, false},
		{"partly upgraded", []ticket.RunID{0, 7}, true, true},
		{"upgraded", []ticket.RunID{5, 7}, false, true},
	} {
		s := new(snapshot.Shared)
		s.Name = "db"
		if code := codeFor(s, c.runs); code != "" {
			t.Errorf("%s: nothing is conceded, but the code is %q", c.name, code)
		}
		s.Conceded = ticket.Concession{Term: 5, Released: true}
		code := codeFor(s, c.runs)
		accepts := func(run ticket.RunID) bool {
			return ticket.Record{Phase: ticket.Away, Term: 4}.MayUse(conceded(s, code, run), ticket.Claimant{Run: run})
		}
		if older := slices.Contains(strings.Split(code, ","), released); older != c.older || accepts(7) != c.current || accepts(8) {
			t.Errorf("%s: %q is accepted by an older version: %t, by run 7: %t, by a later run: %t", c.name, code, older, accepts(7), accepts(8))
		}
	}
}
