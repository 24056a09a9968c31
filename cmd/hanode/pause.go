package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

type pauseOptions struct {
	orderFlags
	all  bool
	time time.Duration
}

func pauseCmd(e *env) *cobra.Command {
	var o pauseOptions
	cmd := &cobra.Command{
		Use:   "pause SERVICE | --all",
		Short: "Suspend automatic restarts and failover for a limited time",
		Long: `Suspends all automatic actions for a service, so that it is neither restarted nor moved. The service
keeps running, and fencing stays in effect. The pause is shown in the status and as an alarm until
it expires or you run "hanode resume".`,
		Example:           "  hanode pause db --for 30m --reason 'vacuum full'",
		Args:              serviceOrAll(&o.all),
		ValidArgsFunction: e.completeServices,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runPause(ctx, e, optional(args), o) }),
	}
	o.register(cmd, time.Minute)
	cmd.Flags().BoolVar(&o.all, "all", false, "apply to all services")
	cmd.Flags().DurationVar(&o.time, "for", time.Hour, "duration of the pause")
	return cmd
}

func runPause(ctx context.Context, e *env, service string, o pauseOptions) error {
	if o.time < time.Second || o.time > 7*24*time.Hour {
		return api.Errorf(api.CodeUsage, "invalid --for %v: a pause must last between 1s and 168h", o.time)
	}
	name := orAll(service, o.all)
	return e.carryOut(ctx, order{flags: o.orderFlags, command: "hanode pause " + name + " --for " + o.time.String(), next: []string{"hanode resume " + name},
		do: send(e, api.OpPause, &api.PauseRequest{Service: service, All: o.all, ForMs: api.Ms(o.time)})})
}

func resumeCmd(e *env) *cobra.Command {
	var o pauseOptions
	cmd := &cobra.Command{
		Use:               "resume SERVICE | --all",
		Short:             "Resume automatic restarts and failover",
		Example:           "  hanode resume db\n  hanode resume --all",
		Args:              serviceOrAll(&o.all),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.carryOut(ctx, order{flags: o.orderFlags, command: "hanode resume " + orAll(optional(args), o.all), next: []string{"hanode status"},
				do: send(e, api.OpResume, &api.PauseRequest{Service: optional(args), All: o.all})})
		}),
	}
	o.register(cmd, time.Minute)
	cmd.Flags().BoolVar(&o.all, "all", false, "apply to all services")
	return cmd
}

func orAll(service string, all bool) string {
	if all {
		return "--all"
	}
	return service
}
