package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

func serviceCmd(e *env) *cobra.Command {
	return cli.Group("service", "Add, start, stop and restart services", serviceAddCmd(e), serviceAvoidCmd(e), serviceTryCmd(e),
		serviceActionCmd(e, api.ActionStart, askNever, "Start a stopped service",
			`Starts a service that an operator stopped, on the best node that is in sync.`),
		serviceActionCmd(e, api.ActionStop, askAlways, "Stop a service on all nodes",
			`Stops a service on all nodes. It stays stopped, even after a reboot, until you run "hanode service
start".`),
		serviceActionCmd(e, api.ActionRestart, askAlways, "Restart a service on its active node",
			`Restarts a service's processes on its active node. The service is not moved, and the restart does
not count toward the failover limit.`),
		serviceActionCmd(e, api.ActionClear, askNever, "Reset a service's failure counters",
			`Resets a service's failover and restart counters. A service in the held or failed state is started
again.`))
}

func serviceActionCmd(e *env, action string, ask asking, short, long string) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:               action + " SERVICE",
		Short:             short,
		Long:              long,
		Example:           "  hanode service " + action + " db",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return runService(ctx, e, action, args[0], ask, o)
		}),
	}
	o.register(cmd, moveTimeout)
	o.registerBase(cmd)
	return cmd
}

func runService(ctx context.Context, e *env, action, service string, ask asking, o orderFlags) error {
	b, hangUp := e.daemon()
	defer hangUp()
	next := "hanode wait " + service + " --for active"
	if action == api.ActionStop {
		next = "hanode service start " + service
	}
	return e.carryOut(ctx, order{flags: o, asking: ask, what: action + " " + service, command: "hanode service " + action + " " + service,
		next: []string{next}, do: func(ctx context.Context, ord api.Order, p api.Progress) (*api.Outcome, error) {
			return b.Service(ctx, api.ServiceRequest{Order: ord, Service: service, Action: action}, p)
		}})
}
