package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

func tryCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "try FILE",
		Short: "Run a spec in a local sandbox and test failover",
		Long: `Builds the nodes of a spec, a witness and a client in network namespaces on this machine. The
command starts the services, kills a node, switches each service over and reports the downtime.

The programs installed on this machine run on a temporary copy of its files, including volumes of up
to 200 MiB. If a program is missing or does not start, the command says so and runs a placeholder on
its port. The machine's own network and services are not affected, and nothing is left behind. The
command requires root. The exit status is 0 if every service failed over.`,
		Example: "  hanode try web.hcl",
		Args:    cli.Args("FILE"),
		RunE:    cli.Run(func(ctx context.Context, args []string) error { return runTry(ctx, e, args[0]) }),
	}
}

func runTry(ctx context.Context, e *env, file string) error {
	if e.trySpec == nil || e.checkSpec == nil {
		return unwired("test a spec")
	}
	s, err := e.readSpec(file)
	if err != nil {
		return err
	}
	ds := e.checkSpec(file, s.text)
	s.place(ds)
	if invalid(ds) {
		return &api.Error{Code: api.CodeInvalid, What: file + " is not valid", Problems: ds}
	}
	out := e.Stdout
	if e.JSON {
		out = e.Stderr
	}
	report, well, err := e.trySpec(ctx, s.text, out)
	if err != nil {
		return &api.Error{Code: api.CodeFailed, What: file + " could not be tested", Why: err.Error()}
	}
	if err := e.Print(report, func(io.Writer) {
		if well {
			e.Next("hanode apply " + file)
		}
	}); err != nil || well {
		return err
	}
	return api.Errorf(api.CodeFailed, "at least one service did not fail over")
}
