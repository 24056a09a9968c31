package main

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestAvailabilityShowsDaysAndOutages(t *testing.T) {
	w := newWorld(t)
	w.want(0, "≥99.560%", "", "availability")
	w.want(0, "=========?=================X==", "", "availability", "db")
	w.want(0, "2026-02-27 03:00:00 UTC  4 min", "", "availability", "db", "--days", "7")
	w.want(0, `"down_ms":252000`, "", "availability", "--json")
	w.want(2, "", "use a number from 1 to 90", "availability", "--days", "91")
}

func TestServiceLogsNameAMissingNodeAndCannotPaintTheTerminal(t *testing.T) {
	w := newWorld(t)
	if out := w.want(0, "b  main: warning: <b>cache</b> is cold", "", "logs", "db").out; strings.Contains(out, "\x1b") || !strings.Contains(out, "starting on a") {
		t.Errorf("%q", out)
	}
	w.Do(func(s *api.Status) { s.Member("b").State = api.MemberSilent })
	w.want(0, "starting on a", "The output is incomplete: b is unreachable.", "service", "logs", "db")
	w.want(2, "", "use a number from 1 to 2000", "service", "logs", "db", "-n", "0")
}
