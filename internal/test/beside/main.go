// Command beside measures the speed of this tree beside that of an earlier one: make bench-release.
//
// The two take turns, and who goes first changes from pair to pair, so that a machine that drifts hits
// both alike. Only ratios within a pair count.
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

// area is one benchmark. round measures it in both trees, the earlier one first in each pair; the side first begins.
type area struct {
	name  string
	round func(trees [2]string, first int) ([][2][]figure, error)
}

var areas = []area{
	{"failover", byMake("bench-failover", "RUNS=3", "PROFILE=fast", "FAULTS=node-dead,app-killed,switchover")},
	{"volumes", volumesInTurns},
	{"memory", byMake("bench-memory", "TIME=2s")},
	{"resync", byMake("bench-resync", "RUNS=3", "MIB=256", "MANY=0")},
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
			fmt.Fprintf(os.Stderr, "%s: round %d of %d\n", a.name, pair+1, pairs)
			found, err := a.round(trees, pair%2)
			if err != nil {
				return err
			}
			for _, both := range found {
				all.add(both[0], both[1])
			}
		}
	}
	return all.print(os.Stdout)
}

// byMake is a round in which each tree runs a target of its Makefile once.
func byMake(args ...string) func([2]string, int) ([][2][]figure, error) {
	return func(trees [2]string, first int) (_ [][2][]figure, err error) {
		var both [2][]figure
		for _, side := range []int{first, 1 - first} {
			if both[side], err = measure(trees[side], args); err != nil {
				return nil, err
			}
		}
		return [][2][]figure{both}, nil
	}
}

// measure runs a benchmark in a tree. One that has missed a target of its own has still measured.
func measure(tree string, args []string) ([]figure, error) {
	dir, err := os.MkdirTemp("", "beside")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	out := filepath.Join(dir, "figures.json")
	said, ended := exec.Command("make", slices.Concat([]string{"-C", tree, "OUT=" + out}, args)...).CombinedOutput()
	report, _ := os.ReadFile(out) // a missing one has no figures
	figures := figuresOf(report)
	if len(figures) == 0 {
		return nil, fmt.Errorf("make %s in %s has measured nothing (%v):\n%s", args[0], tree, ended, said)
	}
	return figures, nil
}
