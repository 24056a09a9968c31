package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

func approveCmd(e *env) *cobra.Command {
	return wordCmd(e, "approve", true, "Approve a pending failover",
		`Approves the failover of a service whose active node is unreachable or unhealthy. Approval is
required if the spec names approvers or sets failover = "manual". It applies to the current failure
only, and only a node that is in sync can be promoted.`)
}

func declineCmd(e *env) *cobra.Command {
	return wordCmd(e, "decline", false, "Decline a pending failover",
		`Declines the failover of a service whose active node is unreachable or unhealthy. The service stays
down until that node recovers or an approver runs "hanode approve".`)
}

func wordCmd(e *env, verb string, yes bool, short, long string) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:               verb + " SERVICE",
		Short:             short,
		Long:              long,
		Example:           "  hanode " + verb + " db",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.carryOut(ctx, order{flags: o, what: verb + " the failover of " + args[0], command: "hanode " + verb + " " + args[0],
				next: []string{"hanode explain " + args[0]}, do: send(e, api.OpApprove, &api.ApproveRequest{Service: args[0], Yes: yes})})
		}),
	}
	o.register(cmd, moveTimeout)
	o.registerBase(cmd)
	return cmd
}
