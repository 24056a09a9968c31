package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

func serviceCmd(e *env) *cobra.Command {
	return cli.Group("service", "Add, start, stop and restart services", serviceAddCmd(e), serviceAvoidCmd(e), serviceTryCmd(e),
		serviceActionCmd(e, api.ActionStart, "Start a stopped service",
			`Starts a service that an operator stopped, on the best node that is in sync.`),
		serviceActionCmd(e, api.ActionStop, "Stop a service on all nodes",
			`Stops a service on all nodes. It stays stopped, even after a reboot, until you run "hanode service
start".`),
		serviceActionCmd(e, api.ActionRestart, "Restart a service on its active node",
			`Restarts a service's processes on its active node. The service is not moved, and the restart does
not count toward the failover limit.`),
		serviceActionCmd(e, api.ActionClear, "Reset a service's failure counters",
			`Resets a service's failover and restart counters. A service in the held or failed state is started
again.`))
}

func serviceActionCmd(e *env, action, short, long string) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:               action + " SERVICE",
		Short:             short,
		Long:              long,
		Example:           "  hanode service " + action + " db",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return runService(ctx, e, action, args[0], o)
		}),
	}
	o.register(cmd, moveTimeout)
	o.registerBase(cmd)
	return cmd
}

func runService(ctx context.Context, e *env, action, service string, o orderFlags) error {
	next := "hanode wait " + service + " --for active"
	if action == api.ActionStop {
		next = "hanode service start " + service
	}
	return e.carryOut(ctx, order{flags: o, what: action + " " + service, command: "hanode service " + action + " " + service,
		next: []string{next}, do: send(e, api.OpService, &api.ServiceRequest{Service: service, Action: action})})
}
