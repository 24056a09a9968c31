// Command beside measures the speed of this tree beside that of an earlier one: make bench-release.
//
// Each tree runs its own benchmarks by its own Makefile. The two take turns, and who goes first changes
// from pair to pair, so that a machine that drifts hits both alike. Only ratios within a pair count.
package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// area is one benchmark, as make is told to run it briefly.
type area struct {
	name string
	make []string
}

var areas = []area{
	{"failover", []string{"bench-failover", "RUNS=3", "PROFILE=fast", "FAULTS=node-dead,app-killed,switchover"}},
	{"volumes", []string{"bench-volume", "QUICK=1", "SYSTEMS=hanode-sync,hanode-sync-on-fsync", "WORKLOADS=write_seq,write_rand_4k,fdatasync_4k,create_4k,untar,sqlite_wal,pgbench"}},
	{"memory", []string{"bench-memory", "TIME=2s"}},
	{"resync", []string{"bench-resync", "RUNS=3", "MIB=256", "MANY=0"}},
}

func main() {
	earlier := flag.String("earlier", "", "directory with the earlier tree")
	pairs := flag.Int("pairs", 5, "how often each benchmark runs in each tree")
	only := flag.String("areas", "", "only these, with commas: failover, volumes, memory, resync")
	flag.Parse()
	if err := run([2]string{*earlier, "."}, *pairs, *only); err != nil {
		fmt.Fprintln(os.Stderr, "beside:", err)
		os.Exit(1)
	}
}

func run(trees [2]string, pairs int, only string) error {
	chosen := slices.DeleteFunc(slices.Clone(areas), func(a area) bool { return only != "" && !slices.Contains(strings.Split(only, ","), a.name) })
	if trees[0] == "" || len(chosen) == 0 || pairs < 1 {
		return fmt.Errorf("name the earlier tree, a known area and at least one pair: see -help")
	}
	var all table
	for _, a := range chosen {
		for pair := range pairs {
			fmt.Fprintf(os.Stderr, "%s: pair %d of %d\n", a.name, pair+1, pairs)
			var both [2][]figure
			for _, side := range []int{pair % 2, 1 - pair%2} {
				var err error
				if both[side], err = a.measure(trees[side]); err != nil {
					return err
				}
			}
			all.add(both[0], both[1])
		}
	}
	return all.print(os.Stdout)
}

// measure runs the benchmark in a tree. One that has missed a target of its own has still measured.
func (a area) measure(tree string) ([]figure, error) {
	dir, err := os.MkdirTemp("", "beside")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	out := filepath.Join(dir, "figures.json")
	said, ended := exec.Command("make", slices.Concat([]string{"-C", tree, "OUT=" + out}, a.make)...).CombinedOutput()
	report, _ := os.ReadFile(out) // a missing one has no figures
	figures := figuresOf(report)
	if len(figures) == 0 {
		return nil, fmt.Errorf("make %s in %s has measured nothing (%v):\n%s", a.make[0], tree, ended, said)
	}
	return figures, nil
}
