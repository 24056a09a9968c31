// Command suites runs the tests that are outside the gate. The Makefile calls it from the top of the source tree.
//
//	suites cluster [PART]   the cluster tier, or its part race, simulations or daemons
//	suites suite [NAME]     a long suite, or the list of them
//	suites bench [NAME]     a benchmark, or the list of them
//
// Suites and benchmarks are rows of the table in table.go. The cluster tier and the timing suite are not listed
// anywhere. They consist of the tests that reach a function of package tier, which source.go finds.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	if len(args) == 0 || args[0] != "cluster" && args[0] != suite && args[0] != bench {
		return errors.New("usage: suites cluster|suite|bench [NAME]")
	}
	kind, name := args[0], strings.Join(args[1:], " ")
	switch {
	case kind == "cluster":
		return runCluster(ctx, name, out)
	case name == "":
		list(kind, out)
		return nil
	}
	e, err := find(kind, name)
	if err != nil {
		return err
	}
	return e.run(ctx, out)
}

func find(kind, name string) (entry, error) {
	var names []string
	hint := ""
	for _, e := range table {
		if e.kind == kind && e.name == name {
			return e, nil
		}
		if e.kind == kind {
			names = append(names, e.name)
		}
		if strings.Contains(name, e.name) || strings.Contains(e.name, name) {
			hint += fmt.Sprintf("\nDid you mean: make %s NAME=%s", e.kind, e.name)
		}
	}
	return entry{}, fmt.Errorf("unknown name %q: \"make %s\" describes the choices, which are %s%s",
		name, kind, strings.Join(names, ", "), hint)
}

func list(kind string, out io.Writer) {
	fmt.Fprintf(out, "Usage, as root on an idle machine: make %s NAME=name [VARIABLE=value ...]\n", kind)
	fmt.Fprint(out, "Durations are estimates for two CPUs and the default values.\n\n")
	for _, e := range table {
		if e.kind == kind {
			e.describe(out)
		}
	}
}

func (e entry) describe(out io.Writer) {
	fmt.Fprintf(out, "%-16s %7s  %s\n", e.name, e.takes, e.about)
	if e.needs != "" {
		fmt.Fprintf(out, "%26sNeeds %s\n", "", e.needs)
	}
	if variables := e.variables(); len(variables) > 0 {
		fmt.Fprintf(out, "%26s%s\n", "", strings.Join(variables, " "))
	}
}
