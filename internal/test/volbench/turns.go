package main

import (
	"encoding/json"
	"flag"
	"os"
	"slices"
	"strings"
	"time"
)

// turns compares the servers of another volbench with this one's. Both volumes stand at once, on the same disks, and one client
// gives them short turns: a machine whose speed changes by the second meets both alike. Each pair of turns is printed as a line
// of JSON, with the other one's results first.
func turns(args []string) error {
	fs := flag.NewFlagSet("turns", flag.ContinueOnError)
	other := fs.String("other", "", "the other volbench; this one, to see what chance does")
	systems := fs.String("systems", "hanode-sync,hanode-sync-on-fsync", "with commas")
	only := fs.String("workloads", "", "only these, with commas")
	pairs := fs.Int("pairs", 20, "pairs of turns for each workload; a fifth of them for one with a size of its own")
	second := fs.Bool("second", false, "this one's volume is made second, and gets the second turn")
	each := fs.Duration("time", 50*time.Millisecond, "how long a turn lasts, where the workload has no size of its own")
	if err := fs.Parse(args); err != nil {
		return err
	}
	b := newBench(*each, *only)
	defer b.tidy()
	if err := b.makeDisks(2 * diskSize); err != nil {
		return err
	}
	servers, first := [2]string{*other, ""}, 1
	if *second {
		first = 0
	}
	for _, system := range strings.Split(*systems, ",") {
		var dirs [2]string
		with := func(side int, then func() error) error {
			b.server = servers[side]
			return b.system(system, func(dir string) error { dirs[side] = dir; return then() })
		}
		if err := with(first, func() error {
			return with(1-first, func() error { return b.takeTurns(system, dirs, *pairs, first) })
		}); err != nil {
			return err
		}
	}
	return nil
}

// takeTurns gives the first turn to the side first. That turn is often the faster one of its pair, so both orders must be measured.
func (b *bench) takeTurns(system string, dirs [2]string, pairs, first int) error {
	for _, w := range workloads {
		n := pairs
		if slices.Contains([]string{"write_seq", "untar", "pgbench"}, w.name) { // a turn takes seconds
			n = max(pairs/5, 1)
		}
		for pair := 0; pair < n && b.wants(w.name); pair++ {
			var both [2][]result
			for _, side := range []int{(first + pair) % 2, (first + pair + 1) % 2} {
				rest(time.Second)
				vs, err := b.workload(w.name, dirs[side])
				if err != nil {
					return err
				}
				for _, v := range vs {
					both[side] = append(both[side], result{System: system, Workload: v.Workload, Unit: v.Unit, Median: v.Value})
				}
			}
			if err := json.NewEncoder(os.Stdout).Encode(both); err != nil {
				return err
			}
		}
	}
	return nil
}
