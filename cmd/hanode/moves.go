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
}

type mover func(context.Context, api.MoveRequest, api.Progress) (*api.Outcome, error)

// runMove is switchover, failover and failback alike; which says which method of the daemon it is.
func runMove(ctx context.Context, e *env, kind, service string, o moveOptions, which func(api.Backend) mover) error {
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
	next := "hanode status"
	if service != "" {
		next = "hanode explain " + service
	}
	return e.carryOut(ctx, order{flags: o.orderFlags, asking: askIfThere, what: "order the " + what, command: command, next: []string{next},
		do: send(e, func(b api.Backend, ctx context.Context, r api.MoveRequest, p api.Progress) (*api.Outcome, error) {
			return which(b)(ctx, r, p)
		},
			&api.MoveRequest{Service: service, To: o.to, All: o.all, WaitSync: o.waitSync})})
}

func moveFlags(cmd *cobra.Command, o *moveOptions) {
	o.register(cmd, moveTimeout)
	o.registerBase(cmd)
}

func toFlag(cmd *cobra.Command, e *env, to *string) {
	cmd.Flags().StringVar(to, "to", "", "the node that shall be active (default: the standby)")
	_ = cmd.RegisterFlagCompletionFunc("to", e.completeNodes) // the flag was defined above
}

func failoverCmd(e *env) *cobra.Command {
	var o moveOptions
	cmd := &cobra.Command{
		Use:   "failover SERVICE",
		Short: "move a service off an active that is unwell, without loss",
		Long: `Moves a service off an active that is unwell or lost. It never loses anything acknowledged: an active that can be asked gives
the service up in good order; of one that is lost a member that is in sync takes over, once its lease has run out. It is also
the word that a service with failover = "manual" waits for. Nothing is done to the active itself: why it is unwell says
"hanode explain". If no member is in sync it is refused (exit status 3); "hanode force" is the way then.`,
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return runMove(ctx, e, "failover", args[0], o, func(b api.Backend) mover { return b.Failover })
		}),
	}
	moveFlags(cmd, &o)
	toFlag(cmd, e, &o.to)
	return cmd
}

func failbackCmd(e *env) *cobra.Command {
	var o moveOptions
	cmd := &cobra.Command{
		Use:               "failback SERVICE | --all",
		Short:             "move services back to their preferred node, without loss",
		Long:              "Moves a service, or all, back to the first node of its list that can take it, as a switchover does.",
		ValidArgsFunction: e.completeServices,
		Args:              serviceOrAll(&o.all),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return runMove(ctx, e, "failback", optional(args), o, func(b api.Backend) mover { return b.Failback })
		}),
	}
	moveFlags(cmd, &o)
	cmd.Flags().BoolVar(&o.all, "all", false, "all services")
	cmd.Flags().BoolVar(&o.waitSync, "wait-sync", false, "wait until the preferred node is in sync, instead of refusing")
	return cmd
}
