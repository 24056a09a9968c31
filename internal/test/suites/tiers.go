package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// These lists say how the cluster tier runs a package. The other packages run in parallel.
var (
	// All tests of these run under the race detector.
	concurrent = strings.Fields(`./cluster/gossip ./cluster/link ./cluster/link/linktest ./cluster/raft
		./failover/agent ./failover/notify ./failover/service ./internal/admin/web ./internal/api
		./internal/daemon/arbiter ./internal/daemon/data ./internal/daemon/member ./internal/daemon/site
		./netid/client ./replication/stream`)
	// These only compute, so they get the CPU time that the other tests leave idle.
	simulations = []string{model, sim}
	// These start many real clusters, and run one after the other.
	exclusive = []string{lab, operator}
)

const clusterTest = "$GO test -count=1 -vet=off -timeout 45m "

// raceScript leaves out the tests that count allocations, because the race detector adds some. The gate runs them.
var raceScript = `if command -v "$($GO env CC)" >/dev/null; then export CGO_ENABLED=1; race=-race
	else echo 'The race detector needs a C compiler. Running the tests without it.'; race=; fi
	exec ` + clusterTest + "$race -skip Alloc " + strings.Join(concurrent, " ")

// runCluster runs the cluster tier, or one part of it.
func runCluster(ctx context.Context, only string, out io.Writer) error {
	if !slices.Contains([]string{"", "race", "simulations", "daemons"}, only) {
		return fmt.Errorf("unknown part %q: expected race, simulations or daemons", only)
	}
	all, err := loadTests(".")
	if err != nil {
		return err
	}
	part := func(name, script string) error {
		if only != "" && only != name || script == "" {
			return nil
		}
		began := time.Now()
		cmd := shell(ctx, script, tier.Variable+"=cluster", "MAKEFLAGS=")
		cmd.Stdout = out
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("the cluster tier failed in its part %q: %w", name, err)
		}
		fmt.Fprintf(out, "%s: passed in %v\n", name, time.Since(began).Round(time.Second))
		return nil
	}
	selected := all.where(func(t test) bool { return t.cluster && len(t.switches) == 0 })
	special := slices.Concat(concurrent, simulations, exclusive)
	others := selected.where(func(t test) bool { return !slices.Contains(special, t.pkg) })
	background := make(chan error)
	go func() {
		background <- part("simulations", selected.in(simulations...).script("nice -n 19 "+clusterTest+"-p 1"))
	}()
	return errors.Join(
		part("race", raceScript),
		part("daemons", others.script(clusterTest)),
		part("daemons", selected.in(exclusive...).script(clusterTest+"-p 1")),
		<-background)
}

// timingSteps runs each test with a time bound alone. A test that belongs to a long suite has its bounds enforced there.
func timingSteps() (steps []step, err error) {
	all, err := loadTests(".")
	if err != nil {
		return nil, err
	}
	selected := all.where(func(t test) bool { return t.timing && len(t.switches) == 0 })
	for _, pkg := range selected.packages() {
		steps = append(steps, step{env: fixedSeed, packages: pkg, run: selected.in(pkg).pattern(), timeout: "1h", flags: serial})
	}
	return steps, nil
}

type tests []test

func (all tests) where(keep func(test) bool) tests {
	return slices.DeleteFunc(slices.Clone(all), func(t test) bool { return !keep(t) })
}

func (all tests) in(packages ...string) tests {
	return all.where(func(t test) bool { return slices.Contains(packages, t.pkg) })
}

func (all tests) packages() (names []string) {
	for _, t := range all {
		names = append(names, t.pkg)
	}
	return slices.Compact(names)
}

func (all tests) pattern() string {
	var names []string
	for _, t := range all {
		names = append(names, t.name)
	}
	return "^(" + strings.Join(names, "|") + ")$"
}

// script completes a go test command so that it runs these tests. It is empty if there are none.
func (all tests) script(command string) string {
	if len(all) == 0 {
		return ""
	}
	return fmt.Sprintf("exec %s -run '%s' %s", command, all.pattern(), strings.Join(all.packages(), " "))
}
