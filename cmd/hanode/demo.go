package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
)

func demoCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "demo [ARGUMENTS]",
		Short: "Run a failover demo on this machine",
		Long: `Builds two nodes and a witness in network namespaces on this machine, injects faults and measures
each failover. Run "hanode demo --help" for the options.`,
		Example:            "  hanode demo",
		DisableFlagParsing: true,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.demo(ctx, args, e.Stdout, e.Stderr)
		}),
	}
}
