package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

// moveTimeout is above a service's longest usual start (start_timeout of a database, 10 min).
const moveTimeout = 15 * time.Minute

type moveOptions struct {
	orderFlags
	to       string
	all      bool
	waitSync bool

	restartFirst time.Duration // 0: no restart
}

// runMove is switchover, failover and failback alike; which says which operation it is.
func runMove(ctx context.Context, e *env, kind, service string, o moveOptions, which api.Op[api.MoveRequest, *api.Outcome]) error {
	command, what := "hanode "+kind+" "+service, kind+" of "+service
	if o.all {
		command, what = "hanode "+kind+" --all", kind+" of all services"
	}
	if o.to != "" {
		command, what = command+" --to "+o.to, what+" to "+o.to
	}
	if o.waitSync {
		command += " --wait-sync"
	}
	if o.restartFirst != 0 {
		command += " --restart-first=" + o.restartFirst.String()
	}
	if o.skipVerify {
		command += " --skip-verify"
	}
	next := "hanode status"
	if service != "" {
		next = "hanode explain " + service
	}
	return e.carryOut(ctx, order{flags: o.orderFlags, what: "start the " + what, command: command, next: []string{next},
		do: send(e, which, &api.MoveRequest{Service: service, To: o.to, All: o.all, WaitSync: o.waitSync, RestartFirstMs: api.Ms(o.restartFirst)})})
}

func moveFlags(cmd *cobra.Command, o *moveOptions) {
	o.register(cmd, moveTimeout)
	o.registerBase(cmd)
}

func toFlag(cmd *cobra.Command, e *env, to *string) {
	cmd.Flags().StringVar(to, "to", "", "`NODE` to promote (default: the standby)")
	_ = cmd.RegisterFlagCompletionFunc("to", e.completeNodes) // the flag was defined above
}

func failoverCmd(e *env) *cobra.Command {
	var o moveOptions
	cmd := &cobra.Command{
		Use:   "failover SERVICE",
		Short: "Move a service off an unhealthy node",
		Long: `Moves a service off an active node that is unhealthy or unreachable. A reachable node stops the
service gracefully, so no data is lost. If the node is unreachable, a standby that is in sync is
promoted once the lease has expired, and it has every write that the volume's replication mode
guarantees.

With --restart-first, a reachable node first restarts the service. The service moves only if it is
not healthy there within a minute, or within the time given as in --restart-first=30s.

This command also confirms a pending failover for a service with failover = "manual". It does not
repair the old node. Run "hanode explain" to see why that node is unhealthy. If no standby is in
sync, the command is refused (exit status 3); see "hanode force".`,
		Example:           "  hanode failover db\n  hanode failover db --to b --yes\n  hanode failover db --restart-first=30s",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return runMove(ctx, e, "failover", args[0], o, api.OpFailover)
		}),
	}
	moveFlags(cmd, &o)
	toFlag(cmd, e, &o.to)
	cmd.Flags().DurationVar(&o.restartFirst, "restart-first", 0, "first try a restart on the active node, for at most this `DURATION`")
	cmd.Flags().Lookup("restart-first").NoOptDefVal = "1m"
	return cmd
}

func failbackCmd(e *env) *cobra.Command {
	var o moveOptions
	cmd := &cobra.Command{
		Use:   "failback SERVICE | --all",
		Short: "Move services back to their preferred node",
		Long: `Switches one service, or all services, over to the first available node in its node list. No data is
lost. With --all, stopped services are skipped, and a service follows the one that it requires. With
--wait-sync, the command and its plan wait until that node is in sync, for at most --timeout.`,
		Example: "  hanode failback db\n  hanode failback --all --wait-sync",
		Args:    serviceOrAll(&o.all),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return runMove(ctx, e, "failback", optional(args), o, api.OpFailback)
		}),
	}
	moveFlags(cmd, &o)
	o.registerSkipVerify(cmd)
	cmd.Flags().BoolVar(&o.all, "all", false, "apply to all services")
	cmd.Flags().BoolVar(&o.waitSync, "wait-sync", false, "wait for the preferred node to be in sync instead of refusing")
	return cmd
}
