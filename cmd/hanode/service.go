package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

func serviceCmd(e *env) *cobra.Command {
	return cli.Group("service", "Add, start, stop and restart services", serviceAddCmd(e), serviceAvoidCmd(e), serviceTryCmd(e), serviceLogsCmd(e),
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
again. With --discard, nodes that a network partition has excluded may run the service again.`))
}

func serviceActionCmd(e *env, action, short, long string) *cobra.Command {
	var o orderFlags
	req := api.ServiceRequest{Action: action}
	cmd := &cobra.Command{
		Use:               action + " SERVICE|GROUP",
		Short:             short,
		Long:              long + "\n\nFor a group, the command applies to each of its services: in start order, or in reverse order to stop.",
		Example:           "  hanode service " + action + " db",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			req.Service = args[0]
			return runService(ctx, e, &req, o)
		}),
	}
	o.register(cmd, moveTimeout)
	o.registerBase(cmd)
	if action == api.ActionClear {
		o.registerDiscard(cmd)
	}
	cmd.Flags().BoolVar(&req.WholeGroup, "group", false, "apply to the whole group that the service belongs to")
	return cmd
}

func runService(ctx context.Context, e *env, req *api.ServiceRequest, o orderFlags) error {
	what, flag, next := req.Service, "", "hanode wait "+req.Service+" --for active"
	if req.WholeGroup {
		what, flag = "the group of "+req.Service, " --group"
	}
	if req.Action == api.ActionStop {
		next = "hanode service start " + req.Service + flag
	}
	return e.carryOut(ctx, order{flags: o, what: req.Action + " " + what, command: "hanode service " + req.Action + " " + req.Service + flag,
		next: []string{next}, do: send(e, api.OpService, req)})
}
