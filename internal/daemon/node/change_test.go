package node

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/stall"
	"github.com/hanode/hanode/internal/test/tier"
)

// oneProcess is a spec with one process, which tells a file what becomes of it, and a lease that a busy machine keeps.
func oneProcess(nodes, more, file, arg, stops string) string {
	return `cluster {
  profile = "wan"
  lease   = "3s"
}

service "db" {
  nodes = [` + nodes + `]
` + more + `
  process "p" {
    start        = ["/bin/sh", "-c", "trap 'echo stopping >>` + file + `; ` + stops + `; echo clean >>` + file + `; exit 0' TERM; echo began >>` + file + `; while :; do sleep 0.05; done", "` + arg + `"]
    stop_timeout = "20s"
  }
}
`
}

func said(file string) string {
	b, _ := os.ReadFile(file)
	return strings.Join(strings.Fields(string(b)), " ")
}

func (tr *trio) apply(ctx context.Context, text string) {
	tr.t.Helper()
	if !strings.Contains(text, "cluster {") {
		text = longLease + text
	}
	if _, err := tr.a.operator.Specs.Apply(ctx, api.ApplyRequest{Order: api.Order{Who: "test"}, File: "db.hcl", Text: text}, nil); err != nil {
		var e *api.Error
		errors.As(err, &e)
		tr.t.Fatalf("%v: %+v", err, e)
	}
}

func epochOf(n *Node) (e cluster.Epoch) {
	_ = n.m.On(func(c *decide.Core) { e = c.State().ServiceByName("db").Lock.Epoch })
	return e
}

// watchLoop fails the test if the node's loop, which renews the leases, is blocked for long enough to
// end a lease of profile fast. The tests themselves use a long lease, which a busy machine keeps.
func watchLoop(t *testing.T, n *Node) {
	if !tier.IsTiming() {
		return
	}
	const bound = 150 * time.Millisecond
	machine, done := stall.Start(t, stall.Options{}), make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		for tick := time.Tick(10 * time.Millisecond); t.Context().Err() == nil; <-tick {
			asked := time.Now()
			if n.m.On(func(*decide.Core) {}) != nil {
				return // the daemon has stopped
			}
			tier.AtMost(t, "a turn of the loop, without stalls of the machine", machine.Since(asked), bound)
		}
	}()
}

func TestAProcessHasItsWholeStopTimeoutWhenItsSpecChangesAndWhenTheDaemonEnds(t *testing.T) {
	tr, _ := newAlone(t)
	watchLoop(t, tr.a)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(50*time.Second))
	defer cancel()
	file := filepath.Join(t.TempDir(), "said")
	tr.apply(ctx, oneProcess(`"a"`, "", file, "one", "sleep 2"))
	eventually(t, "it runs", func() bool { return said(file) == "began" })
	before := epochOf(tr.a)
	tr.apply(ctx, oneProcess(`"a"`, "", file, "two", "sleep 2"))
	eventually(t, "it runs again", func() bool { return strings.Count(said(file), "began") == 2 })
	if got := said(file); got != "began stopping clean began" {
		t.Errorf("after a change of its process: %s", got)
	}
	// An address cannot be changed in place.
	tr.apply(ctx, oneProcess(`"a"`, "  vip \"10.9.0.7/24\" {\n    interface = \"lo\"\n  }\n", file, "two", "sleep 2"))
	eventually(t, "it runs with an address", func() bool { return strings.Count(said(file), "began") == 3 })
	if got := said(file); got != "began stopping clean began stopping clean began" {
		t.Errorf("after a change of its address: %s", got)
	}
	if now := epochOf(tr.a); now != before {
		t.Errorf("the lease did not go on: epoch %d, and %d before", now, before)
	}
	tr.a.stop() // systemctl stop hanode
	eventually(t, "it has stopped", func() bool { return strings.HasSuffix(said(file), "clean") })
}

func TestASwitchoverRightAfterAChangeOfTheProcessIsCarriedOut(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(50*time.Second))
	defer cancel()
	file := filepath.Join(t.TempDir(), "said")
	mayEnd := "while [ ! -e " + file + ".go ]; do sleep 0.02; done"
	tr.apply(ctx, oneProcess(`"a", "b"`, "", file, "one", mayEnd))
	tr.settled(ctx)
	eventually(t, "it has set its trap", func() bool { return said(file) == "began" })
	tr.apply(api.WithoutWaitForReady(ctx), oneProcess(`"a", "b"`, "", file, "two", mayEnd)) // the switchover has to interrupt it
	eventually(t, "it is stopping", func() bool { return strings.HasSuffix(said(file), "stopping") })
	go func() { // the process ends only when the order has come
		for moving := false; !moving && ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			_ = tr.a.m.On(func(c *decide.Core) {
				look, _ := c.Look(c.View(tr.a.m.Now(), time.Now().UnixMilli()), 1)
				moving = look.Moving
			})
		}
		time.Sleep(300 * time.Millisecond) // for an order that does not wait to show it
		os.WriteFile(file+".go", nil, 0o600)
	}()
	if out, err := tr.a.operator.Services.Switchover(ctx, api.MoveRequest{Order: api.Order{Who: "test"}, Service: "db", To: "b"}, nil); err != nil || out.To != "b" {
		t.Fatalf("%+v, %v", out, err)
	}
	eventually(t, "it runs on b", func() bool { return strings.HasSuffix(said(file), "began") })
	if got := said(file); got != "began stopping clean began" {
		t.Errorf("it was started in between, or killed: %s", got)
	}
}

// written reads what the process of the service has written to its volume, as a client would.
func written(path string) string {
	b, _ := os.ReadFile(filepath.Join(path, "log"))
	return strings.Join(strings.Fields(string(b)), " ")
}

func TestFiveChangesOfAServiceWithAVolumeAreNoFailovers(t *testing.T) {
	needNamespace(t)
	dir, err := os.MkdirTemp("/var/tmp", "hanode-test")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "data")
	t.Cleanup(func() { // after the daemon, which leaves the mount point immutable
		_ = exec.Command("chattr", "-i", path).Run()
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	tr, _ := newAlone(t)
	watchLoop(t, tr.a)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(100*time.Second))
	defer cancel()
	spec := func(word, journal string) string {
		return `cluster {
  profile = "wan"
  lease   = "3s"
}

service "db" {
  nodes = ["a"]

  volume "data" {
    path         = "` + path + `"
    journal_size = "` + journal + `"
  }

  process "p" {
    start = ["/bin/sh", "-c", "trap 'echo clean >>log; exit 0' TERM; echo ` + word + ` >>log; while :; do sleep 0.05; done"]
    dir   = "` + path + `"
  }
}
`
	}
	want := "zero"
	tr.apply(ctx, spec("zero", "64MiB"))
	eventually(t, "it serves", func() bool { return written(path) == want })
	before := epochOf(tr.a)
	for _, word := range []string{"one", "two", "three", "four", "five"} {
		tr.apply(ctx, spec(word, "64MiB"))
		want += " clean " + word
		eventually(t, "it serves "+want, func() bool { return written(path) == want })
	}
	if now := epochOf(tr.a); now != before {
		t.Errorf("its tenure did not go on: epoch %d, and %d before", now, before)
	}
	for i, size := range []string{"65MiB", "66MiB", "67MiB", "68MiB", "69MiB"} { // its volume server has to be another one
		tr.apply(ctx, spec("five", size))
		want += " clean five"
		eventually(t, "it serves "+want, func() bool { return written(path) == want })
		if now := epochOf(tr.a); now != before+cluster.Epoch(i)+1 {
			t.Errorf("epoch %d after %d grants more than %d", now, i+1, before)
		}
	}
	for _, a := range tr.a.standing() {
		if a.Object == "db" && a.Code != "no-guard" {
			t.Errorf("alarm %s: %s", a.Code, a.Text)
		}
	}
	_ = tr.a.m.On(func(c *decide.Core) {
		if s := c.State().ServiceByName("db"); len(s.Moves) > 0 || s.Lock.Held {
			t.Errorf("counted as failovers: %v, held %v", s.Moves, s.Lock.Held)
		}
	})
}
