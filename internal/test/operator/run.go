// Package operator is the randomized operator test. It runs the real programs in namespaces, mixes faults with an
// operator's commands, and acts on what the product claims. See docs/internals/operator-test.md.
//
// It uses only the command line and its JSON, and imports nothing of the product. The service is a program of this
// package that reports each write after its fsync has returned. There are two kinds of scenarios, each with its own
// service and judge. Two-site scenarios lose and replace members and sites. Lifecycle scenarios (life*.go) set up,
// change, damage and restore the volumes of one site, on disks that lose unsynced data.
//
// A run is a series of independent scenarios, each in its own process. A seed fixes the layout, the situations and the
// random choices. It does not fix timing, so a replay can take another path where the product's answers differ.
package operator

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// Config describes a run.
type Config struct {
	Self     string        // a program that passes its arguments to Child
	Programs string        // directory with hanode and witness
	Out      string        // directory for transcripts, and for the logs of failed scenarios
	Seeds    []uint64      // run these first,
	Duration time.Duration // then, for this long, the seeds that follow the last one
	Episodes int           // situations in each scenario
	Parallel int           // scenarios at a time
	Archive  string        // whether the service has a rewind block: "always", "never", or "" to let the seed decide
}

// Result is the outcome of one scenario.
type Result struct {
	Seed       uint64
	Situations []string
	Violation  string // the kind of broken promise; "" if there was none
	LabError   string // the scenario could not continue, for a reason that is no verdict on the product
	Detail     string
	Counts     map[string]int
	Took       time.Duration
}

const (
	scenarioCommand = "operator-scenario"
	writerCommand   = "operator-writer"
	scenarioLimit   = 20 * time.Minute
)

// Child runs one of the processes that a run starts from Config.Self. ok is false for all other arguments.
func Child(args []string) (status int, ok bool) {
	if len(args) != 2 {
		return 0, false
	}
	var err error
	switch args[0] {
	case world.HostCommand, world.SwitchCommand:
		return world.RunChild(args[0]), true
	case writerCommand:
		err = runWriter(args[1])
	case lifeWriterCommand:
		err = runLifeWriter(args[1])
	case readCommand:
		err = runRead(args[1])
	case frontCommand:
		err = runFront(args[1])
	case scenarioCommand:
		var j job
		if err = json.Unmarshal([]byte(args[1]), &j); err == nil {
			err = json.NewEncoder(os.Stdout).Encode(play(j))
		}
	default:
		return 0, false
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, args[0]+":", err)
		return 1, true
	}
	return 0, true
}

// job is what the process of one scenario is given.
type job struct {
	Config
	Seed uint64
	Dir  string // an empty directory, on which the scenario mounts its disks
}

// Run plays scenarios, and writes one line for each to progress.
func Run(ctx context.Context, cfg Config, progress io.Writer) (results []Result) {
	seeds := make(chan uint64)
	var mu sync.Mutex
	var workers sync.WaitGroup
	for range max(cfg.Parallel, 1) {
		workers.Go(func() {
			for seed := range seeds {
				r := runScenario(ctx, cfg, seed)
				mu.Lock()
				results = append(results, r)
				fmt.Fprintln(progress, r)
				mu.Unlock()
			}
		})
	}
	end := time.Now().Add(cfg.Duration)
	var seed uint64
	for _, seed = range cfg.Seeds {
		seeds <- seed
	}
	for seed++; time.Now().Before(end) && ctx.Err() == nil; seed++ {
		seeds <- seed
	}
	close(seeds)
	workers.Wait()
	return results
}

func runScenario(ctx context.Context, cfg Config, seed uint64) (r Result) {
	dir, err := os.MkdirTemp("", "hanode-op-")
	if err != nil {
		return Result{Seed: seed, LabError: err.Error()}
	}
	defer os.Remove(dir)
	ctx, cancel := context.WithTimeout(ctx, scenarioLimit)
	defer cancel()
	runtime.LockOSThread() // Pdeathsig is tied to the thread that starts the child
	defer runtime.UnlockOSThread()
	arg, _ := json.Marshal(job{cfg, seed, dir}) // plain data cannot fail
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, cfg.Self, scenarioCommand, string(arg))
	cmd.Stderr, cmd.SysProcAttr = &stderr, &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &r)
	}
	if err != nil {
		return Result{Seed: seed, LabError: fmt.Sprintf("the scenario's process failed: %v\n%s", err, &stderr)}
	}
	return r
}

func (r Result) String() string {
	verdict := "ok"
	switch {
	case r.Violation != "":
		verdict = "VIOLATION " + r.Violation + ": " + r.Detail
	case r.LabError != "":
		verdict = "LAB ERROR: " + r.LabError
	}
	return fmt.Sprintf("seed %d (%s; %v): %s", r.Seed, strings.Join(r.Situations, ", "), r.Took.Round(time.Second), verdict)
}

// Totals adds up the counts of all scenarios.
func Totals(results []Result) map[string]int {
	sum := map[string]int{}
	for _, r := range results {
		for what, n := range r.Counts {
			sum[what] += n
		}
	}
	return sum
}

// PrintTotals lists how often each fault was injected, each command was run and each claim was checked.
func PrintTotals(w io.Writer, totals map[string]int) {
	for _, what := range slices.Sorted(maps.Keys(totals)) {
		fmt.Fprintf(w, "%7d  %s\n", totals[what], what)
	}
}
