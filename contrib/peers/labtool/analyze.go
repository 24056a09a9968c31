package main

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

const (
	// lookBack includes a gap that began just before the fault.
	lookBack = int64(50 * time.Millisecond)
	// maxPause is the longest pause between two replies during which a node still counts as serving.
	maxPause = int64(30 * time.Millisecond)
)

// attempt is one connection of a client. Times are Unix nanoseconds, and node is empty if the attempt failed.
type attempt struct {
	start, end int64
	node       string
}

type span struct{ from, to int64 }

// analyze prints, in milliseconds: the time from the fault to the first reply of n2, the longest gap between replies,
// the duration of split brain, and the time from the last reply to the end of the run.
func analyze(dir string, fault, until int64) error {
	client, err := load(filepath.Join(dir, "c.csv"), until)
	pinned1, err1 := load(filepath.Join(dir, "c1.csv"), until)
	pinned2, err2 := load(filepath.Join(dir, "c2.csv"), until)
	if err := errors.Join(err, err1, err2); err != nil {
		return err
	}
	if len(client) == 0 {
		return errors.New("the client recorded no attempts")
	}
	slices.SortFunc(client, byEnd)
	firstNew := "none"
	var gap, splitBrain int64
	last := client[0].start
	for _, a := range client {
		if a.node == "" {
			continue
		}
		if a.end > fault && a.node == "n2" && firstNew == "none" {
			firstNew = millis(a.end - fault)
		}
		if a.end > fault-lookBack {
			gap = max(gap, a.end-last)
		}
		last = a.end
	}
	second := serving("n2", slices.Concat(client, pinned2))
	for _, x := range serving("n1", slices.Concat(client, pinned1)) {
		for _, y := range second {
			splitBrain += max(0, min(x.to, y.to)-max(x.from, y.from))
		}
	}
	fmt.Printf("first_new=%s gap=%s dual=%s tail_silence=%s\n", firstNew, millis(gap), millis(splitBrain), millis(client[len(client)-1].end-last))
	return nil
}

// load reads the attempts that started no later than until, or all of them if until is 0.
func load(path string, until int64) ([]attempt, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	r := csv.NewReader(f)
	r.FieldsPerRecord = 3
	rows, err := r.ReadAll()
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", path, err)
	}
	var attempts []attempt
	for _, row := range rows {
		start, err1 := strconv.ParseInt(row[0], 10, 64)
		end, err2 := strconv.ParseInt(row[1], 10, 64)
		if err := errors.Join(err1, err2); err != nil {
			return nil, fmt.Errorf("cannot read %s: %w", path, err)
		}
		if until == 0 || start <= until {
			attempts = append(attempts, attempt{start, end, row[2]})
		}
	}
	return attempts, nil
}

// serving returns the periods in which a node replied.
func serving(node string, attempts []attempt) (spans []span) {
	slices.SortFunc(attempts, byEnd)
	for _, a := range attempts {
		switch {
		case a.node != node:
		case len(spans) > 0 && a.end-spans[len(spans)-1].to <= maxPause:
			spans[len(spans)-1].to = a.end
		default:
			spans = append(spans, span{a.end, a.end})
		}
	}
	return spans
}

func byEnd(a, b attempt) int { return cmp.Compare(a.end, b.end) }

func millis(ns int64) string { return fmt.Sprintf("%.1f", float64(ns)/1e6) }
