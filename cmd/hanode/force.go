package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

type forceOptions struct {
	orderFlags
	to          string
	acceptLoss  bool
	verifiedOff []string
}

func forceCmd(e *env) *cobra.Command {
	var o forceOptions
	cmd := &cobra.Command{
		Use:   "force SERVICE --to NODE --accept-loss",
		Short: "Promote a node that is not in sync (can lose data)",
		Long: `Promotes a node even though it may be missing acknowledged writes. The command first shows the
replication lag and the bytes and operations at risk. To confirm, type the service's name, or use
--yes in a script. When the old active node returns, its extra writes are saved as divergent writes.
They are never merged automatically.

If the old active node is unreachable, you must verify that it is powered off. If it is still
running, the result is split brain.`,
		Example:           "  hanode force db --to b --plan\n  hanode force db --to b --accept-loss --i-have-verified-off a",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runForce(ctx, e, args[0], o) }),
	}
	o.register(cmd, moveTimeout)
	o.registerBase(cmd)
	toFlag(cmd, e, &o.to)
	cmd.Flags().BoolVar(&o.acceptLoss, "accept-loss", false, "accept the potential data loss that --plan shows")
	cmd.Flags().StringSliceVar(&o.verifiedOff, "i-have-verified-off", nil, "members that you have verified to be powered off")
	_ = cmd.MarkFlagRequired("to") // the flag was defined above
	return cmd
}

func runForce(ctx context.Context, e *env, service string, o forceOptions) error {
	req := &api.ForceRequest{Service: service, To: o.to, AcceptLoss: o.acceptLoss, VerifiedOff: o.verifiedOff}
	command := "hanode force " + service + " --to " + o.to + " --accept-loss"
	ord := order{flags: o.orderFlags, what: "promote " + o.to + " for " + service + " even though it is not in sync",
		command: command, next: []string{"hanode explain " + service},
		do:     send(e, api.OpForce, req),
		accept: func(p *api.Plan) { req.Loses = p.Risk },
		words:  func(p *api.Plan) []string { return declareOff(p, &req.VerifiedOff) }}
	// The state keeps changing during an outage. The daemon checks the accepted loss and the node that is off instead.
	ord.explicitBase = true
	if o.plan || o.acceptLoss && !o.yes {
		return e.carryOut(ctx, ord)
	}
	// Without a person to see it, or without the word for it, the plan is shown and decides what is accepted.
	pctx, cancel := context.WithTimeout(ctx, o.timeout)
	p, err := e.plan(pctx, ord)
	cancel()
	if err != nil {
		return err
	}
	if !e.JSON {
		ui.Plan(e.Stderr, p, "", e.Side())
	}
	if !o.acceptLoss {
		return api.Refusal("force refused", "potential data loss: "+strings.TrimSuffix(ui.RiskText(p.Risk), "."), "to accept the loss, run "+command)
	}
	req.Loses = p.Risk
	return e.carryOut(ctx, ord)
}

type recoverOptions struct {
	orderFlags
	keep        string
	verifiedOff []string
}

func recoverCmd(e *env) *cobra.Command {
	var o recoverOptions
	cmd := &cobra.Command{
		Use:   "recover --keep NODE --i-have-verified-off=a,w",
		Short: "Rebuild the cluster from this node after a permanent loss of quorum",
		Long: `Creates a new cluster from this node alone after the other members are permanently lost. Changes
that only the other members had are not in the new cluster. The command is refused while there is a
quorum, for 60 seconds after quorum is lost, and while any other member is reachable.

Power off the other members first. If one is still running, the result is split brain, and the
writes of one side will be saved as divergent writes. To confirm, type this node's name and state
that each other member is off. In a script, use --i-have-verified-off and --yes.

The new cluster rejects the old members. The command prints how to join them again as new members.`,
		Example: "  hanode recover --keep b --i-have-verified-off=a,w --plan\n  hanode recover --keep b --i-have-verified-off=a,w",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runRecover(ctx, e, o) }),
	}
	o.register(cmd, moveTimeout)
	cmd.Flags().StringVar(&o.keep, "keep", "", "name of this node, the only member to keep")
	cmd.Flags().StringSliceVar(&o.verifiedOff, "i-have-verified-off", nil, "the other members, which you have verified to be powered off")
	_ = cmd.MarkFlagRequired("keep") // the flag was defined above
	return cmd
}

func runRecover(ctx context.Context, e *env, o recoverOptions) error {
	req := &api.RecoverRequest{Keep: o.keep, VerifiedOff: o.verifiedOff}
	return e.carryOut(ctx, order{flags: o.orderFlags, what: "create a new cluster from " + o.keep + " alone",
		command: "hanode recover --keep " + o.keep,
		do:      send(e, api.OpRecover, req),
		words: func(p *api.Plan) []string {
			var words []string
			for _, m := range p.VerifiedOff {
				words = append(words, api.OffPhrase(m))
				if !slices.Contains(req.VerifiedOff, m) {
					req.VerifiedOff = append(req.VerifiedOff, m)
				}
			}
			return words
		}})
}
