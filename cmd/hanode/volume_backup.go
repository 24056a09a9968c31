package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

func volumeBackupCmd(e *env) *cobra.Command {
	var o jobOptions
	var stop bool
	cmd := &cobra.Command{
		Use:   "backup SERVICE NAME",
		Short: "Run a backup block on a snapshot now",
		Long: `Runs the program of a backup block on a standby, and waits for it. The program sees a read-only
snapshot at the paths of the service's volumes. The service is not affected.

The backup continues if you interrupt the command; use --stop to end it. The exit status is 0 if the
backup succeeded. To back up the cluster's configuration and keys, use "hanode backup".`,
		Example:           "  hanode volume backup db offsite\n  hanode volume backup db offsite --at before-upgrade",
		Args:              cli.Args("SERVICE", "NAME"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			verb, do := "run", send(e, api.OpVolumeBackup, &api.VolumeBackupRequest{JobRequest: o.request(e, args[0]), Name: args[1]})
			if stop {
				if o.at != "" || o.node != "" {
					return api.Errorf(api.CodeUsage, "--stop cannot be combined with --at or --node")
				}
				verb, do = "stop", send(e, api.OpDrillStop, &api.JobStopRequest{Service: args[0], Backup: args[1]})
			}
			return e.carryOut(ctx, order{flags: o.orderFlags, what: verb + " the backup " + args[1] + " of " + args[0], do: do,
				command: "hanode volume backup " + args[0] + " " + args[1] + o.given("node", "at", "stop")})
		}),
	}
	o.register(cmd)
	cmd.Flags().BoolVar(&stop, "stop", false, "stop the running backup instead of starting one")
	return cmd
}

func volumeBackupsCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "backups SERVICE [ID]",
		Short:             "List the latest backups of a service, or show the report of one",
		Example:           "  hanode volume backups db\n  hanode volume backups db 20260314-020000-k3xq",
		Args:              serviceAndID,
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			q := api.JobQuery{Service: args[0], Kind: api.JobBackup, ID: optional(args[1:])}
			if q.ID == "" {
				return e.listJobs(ctx, q)
			}
			return e.showJob(ctx, q)
		}),
	}
}
