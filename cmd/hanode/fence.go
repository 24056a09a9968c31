package main

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

func fenceCmd(e *env) *cobra.Command {
	return cli.Group("fence", "Show, test and confirm power fencing", fenceStatusCmd(e), fenceTestCmd(e), fenceConfirmCmd(e))
}

func fenceStatusCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Short:   "Show the fence devices and their latest tests",
		Example: "  hanode fence status",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			nodes, err := ask(ctx, e, api.OpFenceStatus)
			if err != nil {
				return err
			}
			return e.Print(map[string]any{"nodes": api.List[api.FenceNode](nodes)}, func(w io.Writer) { ui.Fencing(w, nodes, e.Screen()) })
		}),
	}
}

func fenceTestCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:   "test [NODE]",
		Short: "Test the fence devices now, without switching anything",
		Long: `Queries the power status of a node, or of all nodes, from each node that may have to fence it.
The exit status is 1 if a query fails, or if a device reports a running node as off.`,
		Example:           "  hanode fence test\n  hanode fence test a",
		Args:              atMostOne("NODE"),
		ValidArgsFunction: e.completeMembers,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			node := optional(args)
			command := "hanode fence test"
			if node != "" {
				command += " " + node
			}
			return e.carryOut(ctx, order{flags: o, what: "test the fence devices", command: command, do: send(e, api.OpFenceTest, &api.FenceRequest{Node: node})})
		}),
	}
	o.register(cmd, 5*time.Minute)
	o.registerBase(cmd)
	return cmd
}

func fenceConfirmCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:   "confirm NODE",
		Short: "Confirm that you have powered off a node manually",
		Long: `Lets services with fence = "required" fail over when the fence agent cannot power off their
previous node. Power the node off first. If it is running or only suspended, two nodes can mount
the same disk and destroy its file system.

To confirm, type that the node is off, or use --yes in a script. The confirmation does not apply
to anything that the node does after it has started again.`,
		Example:           "  hanode fence confirm a --plan\n  hanode fence confirm a",
		Args:              cli.Args("NODE"),
		ValidArgsFunction: e.completeMembers,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.carryOut(ctx, order{flags: o, what: "confirm that " + args[0] + " is powered off", command: "hanode fence confirm " + args[0],
				do: send(e, api.OpFenceConfirm, &api.FenceRequest{Node: args[0]})})
		}),
	}
	o.register(cmd, time.Minute)
	o.registerBase(cmd)
	return cmd
}
