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
		Short: "see your own spec fail over on this machine alone, in network namespaces",
		Long: `Builds the nodes of a spec, a witness and a client in network namespaces of this machine, serves what the spec says there, lets
a node die, moves each service as planned, and prints how long nobody answered. Programs are this machine's own and see
copies of its files, volumes of up to 200 MiB among them. Where a program is absent or does not start, a stand-in answers on its port, and
you are told. The machine itself, its network and its services are not touched, and nothing is left behind. It needs root.
Exit status 0: every service was taken over.`,
		Example: "  hanode try web.hcl",
		Args:    cli.Args("FILE"),
		RunE:    cli.Run(func(ctx context.Context, args []string) error { return runTry(ctx, e, args[0]) }),
	}
}

func runTry(ctx context.Context, e *env, file string) error {
	if e.trySpec == nil || e.checkSpec == nil {
		return unwired("try a spec")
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
		return &api.Error{Code: api.CodeFailed, What: file + " could not be tried", Why: err.Error()}
	}
	if err := e.Print(report, func(io.Writer) {
		if well {
			e.Next("hanode apply " + file)
		}
	}); err != nil || well {
		return err
	}
	return api.Errorf(api.CodeFailed, "not every service was taken over")
}
