package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// jobWait is longer than any job may take. The timeout of its block ends a job.
const jobWait = 8 * 24 * time.Hour

func drillCmd(e *env) *cobra.Command {
	return cli.Group("drill", "Test that a standby can start a service on its data", drillRunCmd(e), drillListCmd(e), drillShowCmd(e), drillStopCmd(e))
}

// jobOptions are the flags of drill run and volume backup.
type jobOptions struct {
	orderFlags
	node, at string
}

func (o *jobOptions) register(cmd *cobra.Command) {
	o.orderFlags.register(cmd, jobWait)
	cmd.Flags().StringVar(&o.node, "node", "", "`NODE` of this site to run on (default: a standby)")
	cmd.Flags().StringVar(&o.at, "at", "", "use the restore point at `WHEN`: a time, \"5m ago\", a bookmark or a position (default: the latest)")
}

func (o *jobOptions) request(e *env, service string) api.JobRequest {
	return api.JobRequest{Service: service, Node: o.node, When: o.at, Timezone: e.pointQuery(service, o.at).Timezone}
}

func drillRunCmd(e *env) *cobra.Command {
	var o jobOptions
	var from []string
	cmd := &cobra.Command{
		Use:   "run SERVICE",
		Short: "Start a service on a snapshot in a sandbox, and run its checks",
		Long: `Starts the service on a standby, on a writable snapshot of its volumes, and waits until all of its
checks succeed. The sandbox has its own network and a temporary copy of the node's files, so the real
service is not affected. Only a report is kept.

With --from, the service starts on a directory of this node instead, which proves that a restored
backup works. The directory is not modified. To run a drill at the second site, run the command there.

The drill continues if you interrupt the command. The exit status is 0 if the drill succeeded.`,
		Example:           "  hanode drill run db\n  hanode drill run db --at \"2h ago\"\n  hanode drill run db --from data=/srv/restored",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			dirs, err := parseFrom(from, e.pass == "" && o.node == "")
			if err != nil {
				return err
			}
			return e.carryOut(ctx, order{flags: o.orderFlags, what: "run a drill of " + args[0], command: "hanode drill run " + args[0] + o.given("node", "at", "from"),
				do: send(e, api.OpDrillRun, &api.DrillRequest{JobRequest: o.request(e, args[0]), From: dirs})})
		}),
	}
	o.register(cmd)
	cmd.Flags().StringArrayVar(&from, "from", nil, "use a directory instead of the snapshot of a volume, as `VOLUME=DIR`; can be repeated")
	return cmd
}

// parseFrom reads the values of --from. If the directories are on this machine, they may be relative.
func parseFrom(values []string, local bool) (map[string]string, error) {
	dirs := map[string]string{}
	for _, value := range values {
		volume, dir, _ := strings.Cut(value, "=")
		if volume == "" || dir == "" || dirs[volume] != "" {
			return nil, &api.Error{Code: api.CodeUsage, What: fmt.Sprintf("invalid value %q for --from", value), Why: "expected VOLUME=DIR, once for each volume", Do: "hanode volume list"}
		}
		if abs, err := filepath.Abs(dir); err == nil && local {
			dir = abs
		}
		dirs[volume] = dir
	}
	return dirs, nil
}

func drillListCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "list [SERVICE]",
		Short:             "List the latest drills and their results",
		Example:           "  hanode drill list\n  hanode drill list db",
		Args:              atMostOne("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.listJobs(ctx, api.JobQuery{Service: optional(args), Kind: api.JobDrill})
		}),
	}
}

func drillShowCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "show SERVICE [ID]",
		Short:             "Show the report of a drill",
		Long:              `Shows the result, the checks and the last output of a drill. Without an ID, it shows the latest one.`,
		Example:           "  hanode drill show db\n  hanode drill show db 20260314-033000-k3xq",
		Args:              serviceAndID,
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.showJob(ctx, api.JobQuery{Service: args[0], Kind: api.JobDrill, ID: optional(args[1:])})
		}),
	}
}

func serviceAndID(cmd *cobra.Command, args []string) error {
	if len(args) < 2 {
		return cli.Args("SERVICE")(cmd, args)
	}
	return cli.Args("SERVICE", "ID")(cmd, args)
}

func drillStopCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:               "stop SERVICE",
		Short:             "Stop a running drill",
		Long:              `Stops the drill of a service and discards its sandbox. The result is "interrupted", which raises no alarm.`,
		Example:           "  hanode drill stop db",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.carryOut(ctx, order{flags: o, what: "stop the drill of " + args[0], command: "hanode drill stop " + args[0], do: send(e, api.OpDrillStop, &api.JobStopRequest{Service: args[0]})})
		}),
	}
	o.register(cmd, time.Minute)
	return cmd
}

func (e *env) askJobs(ctx context.Context, q api.JobQuery) (*api.JobReports, error) {
	return askWith(ctx, e, func(b api.Backend, ctx context.Context) (*api.JobReports, error) {
		return api.OpJobReports.Get(ctx, b, q)
	})
}

func (e *env) listJobs(ctx context.Context, q api.JobQuery) error {
	all, err := e.askJobs(ctx, q)
	if err != nil {
		return err
	}
	return e.Print(all, func(w io.Writer) { ui.JobReports(w, all, q.Kind, e.Screen()) })
}

// showJob prints one report in full: the latest, unless the query has an ID.
func (e *env) showJob(ctx context.Context, q api.JobQuery) error {
	q.Limit = 1
	all, err := e.askJobs(ctx, q)
	if err == nil && q.ID == "" && len(all.Reports) > 0 {
		q.ID = all.Reports[0].ID
		all, err = e.askJobs(ctx, q)
	}
	if err != nil {
		return err
	}
	missing := ""
	if len(all.Missing) > 0 {
		missing = "no response from " + strings.Join(all.Missing, ", ")
	}
	if len(all.Reports) == 0 {
		do := map[string]string{api.JobDrill: "hanode drill list ", api.JobBackup: "hanode volume backups "}[q.Kind] + q.Service
		return &api.Error{Code: api.CodeNotFound, What: strings.TrimSpace(fmt.Sprintf("%s has no %s report %s", q.Service, q.Kind, q.ID)), Why: missing, Do: do}
	}
	if missing != "" {
		e.Say("Some reports may be missing: %s.", missing)
	}
	return e.Print(&all.Reports[0], func(w io.Writer) { ui.JobReport(w, &all.Reports[0], e.Screen()) })
}
