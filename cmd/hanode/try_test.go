package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/sandbox"
)

func TestASpecIsTriedOnlyIfItIsValid(t *testing.T) {
	w := newWorld(t)
	file := w.file("web.hcl", "service \"web\" {}\n")
	tried, well := 0, true
	w.seams.checkSpec = func(string, []byte) []api.Diagnostic { return nil }
	w.seams.trySpec = func(_ context.Context, _ []byte, out io.Writer) (any, bool, error) {
		tried++
		fmt.Fprintln(out, "SERVICE  OUTAGE")
		return map[string]string{"verdict": "pass"}, well, nil
	}
	w.want(0, "SERVICE  OUTAGE", "hanode apply", "try", file)
	w.want(0, `"verdict":"pass"`, "SERVICE  OUTAGE", "--json", "try", file)
	well = false
	w.want(1, "SERVICE", "at least one service did not fail over", "try", file)
	w.seams.checkSpec = func(string, []byte) []api.Diagnostic {
		return []api.Diagnostic{{Text: "no such key", Severity: "error"}}
	}
	w.want(2, "", "no such key", "try", file)
	if tried != 3 {
		t.Errorf("tried %d times", tried)
	}
}

func TestARehearsalSaysWhetherAServiceWouldStart(t *testing.T) {
	w := newWorld(t)
	r, err := sandbox.Rehearsal{Output: []string{"db: hello"}, Left: []string{"its volumes are empty here"}, Ready: true, TookMS: 120}, error(nil)
	w.seams.rehearse = func(_ context.Context, c sandbox.Trial, service, node string) (sandbox.Rehearsal, error) {
		if service != "db" || node != "a" || len(c.Text) == 0 {
			t.Errorf("%s on %s: %s", service, node, c.Text)
		}
		return r, err
	}
	w.want(0, "db: hello\ndb would start on a: it was ready after 120 ms", "its volumes are empty here", "service", "try", "db")
	r.Ready, r.Why = false, "no such configuration"
	w.want(1, "db: hello", "no such configuration", "service", "try", "db")
	err = errors.New("needs root")
	w.want(1, "", "needs root", "service", "try", "db")
	w.want(2, "", "unknown service x", "service", "try", "x")
}
