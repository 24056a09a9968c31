package output

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

var result, expect = daemontest.Result, daemontest.Expect

type rig struct {
	*daemontest.Cluster
	collector *Collector
	query     api.OutputQuery
}

func newRig(t *testing.T) *rig {
	c := daemontest.New(t, daemontest.Config{Spec: daemontest.Service("db", `process "main" { start = ["/bin/true"] }`)})
	r := &rig{c, &Collector{Deps: Deps{Self: "a", Cluster: c, Peers: c.Peers}}, api.OutputQuery{Service: "db"}}
	r.collector.KeepOutput("db", "main", []byte("one"))
	r.collector.KeepOutput("db", "main", []byte("two"))
	r.answer(nil, "earlier")
	return r
}

func (r *rig) answer(err error, texts ...string) {
	out := &api.Output{Cursor: map[string]int64{"b": 7}}
	for _, text := range texts {
		out.Lines = append(out.Lines, api.OutputLine{At: api.Stamp(1), Node: "b", Text: text})
	}
	daemontest.Answer(r.Node("b"), api.OpOutput, out, err)
}

func (r *rig) output() string {
	out, err := r.collector.Output(context.Background(), r.query)
	if err != nil {
		return result(nil, err)
	}
	var texts []string
	for _, l := range out.Lines {
		texts = append(texts, fmt.Sprintf("%.10s", l.Text))
	}
	return daemontest.Show(texts, out.Missing, out.Cursor)
}

func TestOutputOfAllNodesIsMergedByTime(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		got := r.output()
		time.Sleep(2 * time.Second)
		return daemontest.Show(got, "open:", r.Node("b").OpenConnections())
	})
	when("all", nil, "[earlier one two] []", "b:7] open: 0")
	when("one node", func(r *rig) { r.query.Node, r.query.Process = "a", "main" }, "[one two] []")
	when("too fast", func(r *rig) { r.query.Lines, r.query.After = 1, map[string]int64{"a": 1} },
		"[earlier two]", "lines from a were skipped")
	when("too large", func(r *rig) { r.answer(nil, strings.Repeat("x", api.MaxLine*3/4)) }, "[one two] []")
	when("node lost", func(r *rig) { r.Down("b"); r.query.After = map[string]int64{"b": 3} },
		"[one two] [{Node:b Why:b is unreachable}]", "b:3]")
	when("older version", func(r *rig) { clear(r.Node("b").Ops) }, "b may run an older version")
	when("node fails", func(r *rig) { r.answer(io.EOF) }, "b did not return its output (EOF)")
	when("unknown service", func(r *rig) { r.query.Service = "web" }, "error(not-found) there is no service")
	when("unknown node", func(r *rig) { r.query.Node = "w" }, "error(not-found)", "choose a or b")
	when("unknown process", func(r *rig) { r.query.Process = "side" }, "error(not-found) db has no process")
	when("too many lines", func(r *rig) { r.query.Lines = api.MaxOutputLines + 1 }, "error(usage)")
}

func fakeJournalctl(t *testing.T, script string) {
	original := journalctl
	t.Cleanup(func() { journalctl = original })
	journalctl = filepath.Join(t.TempDir(), "journalctl")
	if err := os.WriteFile(journalctl, []byte("#!/bin/sh\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
}

// In fake time, no timeout can expire while the test waits for a real process.
func TestOutputOfAUnitComesFromTheJournal(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		r.ApplySpec(daemontest.Service("db", `process "unit" { systemd = "db.service" }`))
		r.query.Node = "a"
		return r.output()
	})
	fakeJournalctl(t, `echo '{"__REALTIME_TIMESTAMP":"5","MESSAGE":"journal"}'`)
	when("entry", nil, "[journal one two] []", "a/unit:5")
	when("only the newest", func(r *rig) { r.query.Lines = 2 }, "[one two] []")
	fakeJournalctl(t, "exit 3")
	when("failure", nil, "[one two]", "a cannot read the journal of db.service: journalctl failed")
}

func TestJournalctlIsKilledWhenItsOutputIsNotNeeded(t *testing.T) {
	const hang = "kill -STOP $$"
	fakeJournalctl(t, "echo garbage; "+hang)
	_, err := readJournal(t.Context(), "db.service", "unit", 0, 1)
	expect(t, result(nil, err), "error(", "cannot parse")

	fakeJournalctl(t, hang)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err = readJournal(ctx, "db.service", "unit", 0, 1); !errors.Is(err, context.Canceled) {
		t.Errorf("after the client has gone: %v", err)
	}
}

func TestAFailureToStartJournalctlIsReported(t *testing.T) {
	fakeJournalctl(t, "")
	for _, call := range []string{"pipe", "open.*null"} {
		err := sysfault.Fail(t, call, func() error {
			_, err := readJournal(t.Context(), "db.service", "unit", 0, 1)
			return err
		})
		if !sysfault.Is(err) {
			t.Errorf("%s: %v", call, err)
		}
	}
}

func TestTheSizeOfAJournalEntryIsBounded(t *testing.T) {
	for size, fits := range map[int]bool{maxEntry / 2: true, maxEntry: false} {
		if _, err := parseJournal(strings.NewReader(strings.Repeat(" ", size)+"{}\n"), "unit"); (err == nil) != fits {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
