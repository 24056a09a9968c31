// Command sample measures the gate: it plants bugs mechanically, and counts how many the tests find.
// It needs root and cgroup v2, and runs in the root directory of the module:
//
//	go run ./internal/test/mutation/sample -seed 7
//	go run ./internal/test/mutation/sample -survey -packages failover/service -tests ./failover/service
//	go run ./internal/test/mutation/sample -id 1f0c9a7be2
//
// # Mutants
//
// The sample is uniform over all of these, whether a test reaches them or not:
//
//   - negate: the condition of an if, a for, or a case of a switch without a tag.
//   - drop: a call whose results are unused, including go and defer statements.
//   - swallow: the error operand of a return statement becomes nil. "return f()" has no such operand
//     if f has several results.
//
// Excluded are log calls and conditions that only guard them, panics, the locking and unlocking of
// mutexes (which the runtime detects without any assertion), and the deferred release of a timer or
// a timeout. An ID depends on the file, the function and the mutated text, but not on line numbers.
//
// # Method
//
// All mutants are compiled in at once through the Go overlay, each behind a switch (package probe).
// So every mutant compiles, and none needs a build of its own. Child processes, and programs that a
// test builds, have the same switches, as long as they see probe.Dir.
//
// Each gate test first runs alone without a mutant, which shows the mutants that it reaches. This
// coverage map is cached until the test's program changes. For each mutant, those tests then run,
// cheapest first. A test kills the mutant if it fails with it, passes without it, and fails with it
// again. A hang of a minute counts as a failure. Every other mutant counts against the rate, even
// if no test reaches it or equivalent.txt explains it. The exit status is 1 below 85%.
//
// # Other tools
//
// Gremlins mutates only operators, and runs the tests of either one package or the whole module.
// Go-mutesting replaces files in the working tree, and runs the tests of the mutated package. Ooze
// runs the whole suite for each mutant. None of them samples, selects single tests by coverage, or
// confines a mutant that runs as root.
package main

import (
	"context"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// targets connect the pure rules to the world.
var targets = []string{"internal/daemon", "failover/service", "failover/supervise", "replication/server"}

const requiredPercent = 85

//go:embed equivalent.txt
var equivalentList string

// equivalents returns the reasons by ID.
func equivalents() map[string]string {
	reasons := map[string]string{}
	for line := range strings.Lines(equivalentList) {
		if id, reason, _ := strings.Cut(strings.TrimSpace(line), " "); id != "" && id[0] != '#' {
			reasons[id] = reason
		}
	}
	return reasons
}

func main() {
	runAsInit()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	s := &suite{out: os.Stdout, hang: time.Minute}
	seed := flag.Uint64("seed", 1, "selects the sample")
	size := flag.Int("n", 100, "size of the sample")
	ids := flag.String("id", "", "replay these mutants (comma-separated), and show the output of the failing test")
	dirs := flag.String("packages", "", "sample only from these directories or files (comma-separated)")
	tests := flag.String("tests", "./...", "use only the tests of these packages (comma-separated)")
	uncovered := flag.Bool("uncovered", false, "only list all mutants that no test reaches")
	flag.IntVar(&s.workers, "j", 2*runtime.NumCPU(), "number of tests that run in parallel")
	flag.DurationVar(&s.budget, "budget", 0, "count a mutant as a survivor after this time (default: run all its tests)")
	quick := &survey{only: regexp.MustCompile("")}
	surveying := flag.Bool("survey", false, "list all mutants that need a test, using unconfirmed and earlier results")
	flag.TextVar(quick.only, "run", quick.only, "with -survey: use only the tests that match this `pattern`")
	flag.BoolVar(&quick.fresh, "fresh", false, "with -survey: run tests again although their files have not changed")
	flag.DurationVar(&quick.cpu, "cpu", 500*time.Millisecond, "with -survey: CPU time for each mutant's expensive tests")
	if flag.Parse(); *surveying {
		s.survey = quick
	}
	if os.Geteuid() != 0 {
		return errors.New("this suite needs root, because it runs each test in namespaces of its own")
	}
	if *size < 1 || s.workers < 1 {
		return errors.New("-n and -j must be at least 1")
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	s.cache, s.verbose = filepath.Join(cache, "hanode", "mutants"), *ids != ""
	if s.root, err = os.Getwd(); err != nil {
		return err
	}
	all, sources, err := instrumentTree(s.root, targets)
	if err != nil {
		return err
	}
	mutants, err := filter(all, list(*dirs), list(*ids))
	if err != nil {
		return err
	}
	if s.work, err = os.MkdirTemp("", "hanode-mutants-"); err != nil {
		return err
	}
	defer os.RemoveAll(s.work)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGPIPE)
	defer stop()
	if err := s.prepare(ctx, sources, mutants, list(*tests)); err != nil {
		return err
	}
	if *surveying {
		return s.runSurvey(ctx, mutants)
	}
	if s.reportCoverage(mutants, *uncovered); *uncovered {
		return nil
	}
	if *ids == "" {
		mutants = sample(mutants, *seed, *size)
		s.printf("Seed %d selects %d mutants.", *seed, len(mutants))
	}
	return s.measure(ctx, mutants, equivalents())
}

func list(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }

// filter keeps the mutants that are below one of dirs and have one of ids. An empty list permits all.
func filter(all []mutant, dirs, ids []string) (kept []mutant, _ error) {
	for _, m := range all {
		below := func(dir string) bool { return strings.HasPrefix(m.file+"/", filepath.Clean(dir)+"/") }
		if (len(dirs) == 0 || slices.ContainsFunc(dirs, below)) && (len(ids) == 0 || slices.Contains(ids, m.id())) {
			kept = append(kept, m)
		}
	}
	for _, id := range ids {
		if !slices.ContainsFunc(kept, func(m mutant) bool { return m.id() == id }) {
			return nil, fmt.Errorf("there is no mutant %s; its code may have changed", id)
		}
	}
	if len(kept) == 0 {
		return nil, fmt.Errorf("there are no mutants in %v; choose from %v", dirs, targets)
	}
	return kept, nil
}
