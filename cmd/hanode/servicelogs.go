package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// followEvery is the interval at which service logs --follow asks for new lines.
const followEvery = time.Second

func serviceLogsCmd(e *env) *cobra.Command {
	var q api.OutputQuery
	var follow bool
	cmd := &cobra.Command{
		Use:   "logs SERVICE",
		Short: "Show a service's output from all its nodes",
		Long: `Shows the latest standard output and standard error of a service's processes, merged from all its
nodes at this site. A warning names each node that did not respond. With --follow and --json, each
line is one object. The command works without a quorum.

A daemon keeps the output only since it started. For older output, run journalctl on the node.`,
		Example:           "  hanode service logs db\n  hanode service logs db --follow --node a",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			if q.Lines < 1 || q.Lines > api.MaxOutputLines {
				return api.Errorf(api.CodeUsage, "invalid --lines %d: use a number from 1 to %d", q.Lines, api.MaxOutputLines)
			}
			q.Service = args[0]
			err := showOutput(ctx, e, q, follow)
			if follow && ctx.Err() != nil {
				return nil
			}
			return err
		}),
	}
	f := cmd.Flags()
	f.BoolVarP(&follow, "follow", "f", false, "keep printing new lines")
	f.IntVarP(&q.Lines, "lines", "n", api.DefaultOutputLines, "show the last `N` lines from each node")
	f.StringVar(&q.Node, "node", "", "show only the output from this node")
	f.StringVar(&q.Process, "process", "", "show only the output of this process")
	return cmd
}

func showOutput(ctx context.Context, e *env, q api.OutputQuery, follow bool) error {
	b, hangUp := e.daemon()
	defer hangUp()
	var warned []api.MissingOutput
	for {
		asking, cancel := context.WithTimeout(ctx, readTimeout)
		out, err := api.OpOutput.Get(asking, b, q)
		cancel()
		if err != nil {
			return err
		}
		if follow && e.JSON {
			for _, line := range out.Lines {
				if err := e.Object(line); err != nil {
					return err
				}
			}
		} else if err := e.Print(out, func(w io.Writer) { ui.Output(w, out, e.Screen()) }); err != nil {
			return err
		}
		for _, m := range out.Missing {
			if !slices.Contains(warned, m) && (follow || !e.JSON) {
				fmt.Fprintf(e.Stderr, "The output is incomplete: %s.\n", ui.Clean(m.Why))
			}
		}
		if !follow {
			if len(out.Lines) == 0 && len(out.Missing) == 0 {
				e.Say("No output of %s was found. Each daemon keeps the output only since it started.", q.Service)
			}
			return nil
		}
		warned, q.After, q.Lines = out.Missing, out.Cursor, api.MaxOutputLines
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(followEvery):
		}
	}
}
