package lab

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// counterProgram appends a line ten times a second: its number, the time before this write, and the time after the previous one.
const counterProgram = `#!/bin/bash
cd /srv/db
n=$(cat counter 2> /dev/null | wc -l)
while :; do
  before=${EPOCHREALTIME/./}
  echo "$((++n)) $before ${after:-0}" >> counter || exit 1
  after=${EPOCHREALTIME/./}
  sleep 0.1
done
`

// TestTheCounterIsRightAtEverySecond opens every second of a run with a failover and a site move, on every node that has it.
func TestTheCounterIsRightAtEverySecond(t *testing.T) {
	duration, err := time.ParseDuration(os.Getenv("HANODE_REWIND"))
	if err != nil {
		t.Skip("run by: make test-rewind")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*duration+15*time.Minute)
	t.Cleanup(cancel)
	o := openOffice(t, ctx, programs(t))
	o.types(nodeA, initParis)
	o.opens("Joining without ssh").rest()
	o.opensAt(lyon, "lyon")
	o.opens("Link two sites").rest()
	nodes := []string{nodeA, nodeB, lyon}
	for _, h := range nodes {
		o.types(h, "cat > /root/counter <<'EOF'\n"+counterProgram+"EOF\nchmod +x /root/counter")
	}
	o.appliesArchiveSpec(archiveSpec(`
  remote "lyon" {}
  process "counter" {
    start = ["/root/counter"]
    ready = "started"
  }`), nodes...)
	o.followed()
	first := time.Now().Unix() + 1
	must(t, sleep(ctx, duration/3))

	failed := o.dbActive()
	survivor := otherNode(failed)
	const unflushed = 30 // seconds of restore points that a power failure may take
	off := time.Now().Unix()
	o.switchesOff(failed)
	o.sees(survivor, "hanode wait db --for active --json", `"to":"`+survivor+`"`, siteWait)
	must(t, sleep(ctx, duration/6))
	o.switchesOn(failed)
	o.followed()
	o.sees(failed, "hanode rewind list db --local --json", `"state":"recording"`, siteWait)
	back := time.Now().Unix()
	must(t, sleep(ctx, duration/6))
	o.types(survivor, "hanode site switchover db --to lyon --yes")
	must(t, sleep(ctx, duration/3))
	last := time.Now().Unix()
	o.until("all archives have the last second", siteWait, func() bool {
		all := o.archives(lyon)
		return len(all) == len(nodes) && !slices.ContainsFunc(all, func(a api.Archive) bool { return a.Latest.Unix() <= last })
	})
	t.Log(o.types(lyon, "hanode rewind list db"))

	type entry struct{ begun, acknowledged int64 } // in microseconds; 0: unknown
	var entries []entry
	o.types(lyon, "cp /srv/db/counter /root/final") // too long for the output of a command
	final, err := os.ReadFile(o.at(lyon, "/root/final"))
	must(t, err)
	sizes := []int{0}
	for line := range strings.Lines(string(final)) {
		var n int
		var e entry
		var previous int64
		if _, err := fmt.Sscan(line, &n, &e.begun, &previous); err != nil || n != len(entries)+1 {
			t.Fatalf("line %d of the counter is %q", len(entries)+1, line)
		}
		if n > 1 {
			entries[n-2].acknowledged = previous
		}
		entries, sizes = append(entries, e), append(sizes, sizes[n-1]+len(line))
	}
	for _, h := range nodes {
		began, checked, missing := time.Now(), 0, 0
		for _, r := range o.readsCounter(h, first, last) {
			when, at := time.Unix(r.Second, 0).UTC().Format(time.RFC3339), r.Second*1e6
			count, whole := slices.BinarySearch(sizes, r.Size)
			switch {
			case r.Missing && h == failed && r.Second >= off-unflushed && r.Second <= back:
				missing++
			case r.Err != "" || !whole:
				t.Errorf("%s at %s: %+v", h, when, r)
			case count > 0 && entries[count-1].begun >= at:
				t.Errorf("%s at %s has write %d, which began later", h, when, count)
			case count < len(entries) && entries[count].acknowledged != 0 && entries[count].acknowledged < at:
				t.Errorf("%s at %s lacks write %d, which was acknowledged earlier", h, when, count+1)
			default:
				checked++
			}
		}
		t.Logf("%s: the counter is right at %d of %d seconds; it was off for %d of the others; reading them took %v", h, checked, last-first+1, missing, time.Since(began).Round(time.Second))
		if int64(checked+missing) != last-first+1 {
			t.Fail()
		}
	}
}

// counterCommand makes the test binary run counterMain.
const counterCommand = "read-counter"

// counterReading is what the snapshot of one second shows.
type counterReading struct {
	Second  int64
	Size    int  // of the counter, whose content is a prefix of the present one
	Missing bool // the node has no such restore point
	Err     string

	Open, Read, Close time.Duration
}

func (o *office) readsCounter(host string, first, last int64) (all []counterReading) {
	o.Helper()
	o.types(host, "renice -n 0 -p $(ls /proc/"+recorderPID+"/task) || true") // on a busy machine, its low priority would make this take hours
	argv := []string{filepath.Join(o.world.Dir(), "lab.test"), "demo", counterCommand, fmt.Sprint(first, last)}
	res, err := o.world.Host(host).Exec(o.ctx, world.Cmd{Argv: argv, Dir: "/root"})
	if err != nil || res.Exit != 0 {
		o.Fatalf("reading the counter on %s: %v %s", host, err, res.Stderr)
	}
	text, err := os.ReadFile(o.at(host, counterReadings))
	must(o.T, err)
	must(o.T, json.Unmarshal(text, &all))
	median := func(of func(counterReading) time.Duration) time.Duration {
		sorted := slices.SortedFunc(slices.Values(all), func(a, b counterReading) int { return cmp.Compare(of(a), of(b)) })
		return of(sorted[len(sorted)/2]).Round(time.Millisecond)
	}
	o.Logf("%s: medians with %d snapshots at a time: open %v, read %v, close %v", host, counterReaders, median(func(r counterReading) time.Duration { return r.Open }),
		median(func(r counterReading) time.Duration { return r.Read }), median(func(r counterReading) time.Duration { return r.Close }))
	return all
}

const (
	counterReadings = "/root/readings.json"
	counterReaders  = 8
)

// counterMain runs on a node, and mounts every second of a span as "hanode rewind open" does. Starting that command twice for
// each second would take several times as long as the snapshots themselves.
func counterMain(span string) int {
	var first, last int64
	_, spanErr := fmt.Sscan(span, &first, &last)
	present, err := os.ReadFile("/srv/db/counter")
	if err = errors.Join(spanErr, err); err == nil {
		all, daemon := make([]counterReading, last-first+1), api.Dial(api.DefaultSocket)
		var wg sync.WaitGroup
		for reader := range counterReaders {
			wg.Go(func() {
				for i := reader; i < len(all); i += counterReaders {
					all[i].Second = first + int64(i)
					if err := all[i].take(context.Background(), daemon, present); err != nil {
						all[i].Err = err.Error()
					}
				}
			})
		}
		wg.Wait()
		text, _ := json.Marshal(all) // numbers and strings cannot fail
		err = os.WriteFile(counterReadings, text, 0o600)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func (r *counterReading) take(ctx context.Context, daemon api.Backend, present []byte) error {
	began := time.Now()
	s, err := api.OpRewindOpen.Get(ctx, daemon, api.OpenRequest{PointQuery: api.PointQuery{Service: "db", When: time.Unix(r.Second, 0).UTC().Format(time.RFC3339)}})
	if err != nil {
		var e *api.Error
		r.Missing = errors.As(err, &e) && e.Code == api.CodeNotFound
		return err
	}
	r.Open = time.Since(began)
	then, err := os.ReadFile(s.Paths["data"] + "/counter")
	if r.Size, r.Read = len(then), time.Since(began)-r.Open; !bytes.HasPrefix(present, then) {
		err = errors.New("the content differs")
	}
	_, closeErr := api.OpRewindClose.Get(ctx, daemon, api.CloseRequest{Service: "db", ID: s.ID})
	r.Close = time.Since(began) - r.Open - r.Read
	return errors.Join(err, closeErr)
}
