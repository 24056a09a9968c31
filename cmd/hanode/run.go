package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/witness"
)

type runOptions struct {
	api.RunOptions
	level string
}

func runCmd(e *env) *cobra.Command {
	var o runOptions
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run the node daemon in the foreground",
		Long: `Runs the node daemon in the foreground and logs to stderr. On SIGTERM, the daemon moves its services
to other nodes before it exits.`,
		Example: "  hanode run --metrics 127.0.0.1:9743",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runRun(ctx, e, o) }),
	}
	cmd.Flags().StringVar(&o.DataDir, "data", dataDir, "state directory")
	cmd.Flags().StringVar(&o.Group, "group", api.DefaultGroup, "group whose members may operate the cluster")
	cmd.Flags().StringVar(&o.Metrics, "metrics", "", "loopback address for Prometheus metrics, such as 127.0.0.1:9743; /metrics is always available on the socket")
	cmd.Flags().StringVar(&o.Health, "health", "", "address for the read-only HTTP health endpoints, such as 127.0.0.1:9744; serves /service/NAME/active and /service/NAME/standby (200 or 503), /status and /metrics")
	cmd.Flags().StringVar(&o.level, "log", "info", "log level: debug, info, warn or error")
	return cmd
}

func runRun(ctx context.Context, e *env, o runOptions) error {
	log, flush, err := witness.Logger(e.Stderr, o.level)
	if err != nil {
		return err
	}
	defer flush()
	o.Log, o.Socket, o.Version = log, e.socket, e.Version
	return e.runNode(ctx, o.RunOptions)
}
