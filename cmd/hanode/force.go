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
		Short: "make a node active that is not in sync: acknowledged writes may be lost",
		Long: `Makes a node active although it does not hold everything that was acknowledged. The age of its copy and the
bytes and operations at risk are shown first; a person types the service's name, a script says --yes. What the old active
holds beyond is put aside when it returns, never merged by itself.
If the old active cannot be asked, you must have verified that it is switched off: if it still runs, two members serve.`,
		Example:           "  hanode force db --to b --plan\n  hanode force db --to b --accept-loss --i-have-verified-off a",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runForce(ctx, e, args[0], o) }),
	}
	o.register(cmd, moveTimeout)
	o.registerBase(cmd)
	toFlag(cmd, e, &o.to)
	cmd.Flags().BoolVar(&o.acceptLoss, "accept-loss", false, "what --plan shows may be lost")
	cmd.Flags().StringSliceVar(&o.verifiedOff, "i-have-verified-off", nil, "members that you have seen to be switched off")
	_ = cmd.MarkFlagRequired("to") // the flag was defined above
	return cmd
}

func runForce(ctx context.Context, e *env, service string, o forceOptions) error {
	req := &api.ForceRequest{Service: service, To: o.to, AcceptLoss: o.acceptLoss, VerifiedOff: o.verifiedOff}
	command := "hanode force " + service + " --to " + o.to + " --accept-loss"
	ord := order{flags: o.orderFlags, asking: askTheWords, what: "let " + o.to + " be active for " + service + " although it is not in sync",
		command: command, next: []string{"hanode explain " + service},
		do:     send(e, api.Backend.Force, req),
		accept: func(p *api.Plan) { req.Loses = p.Risk },
		words:  func(p *api.Plan) []string { return append([]string{service}, declareOff(p, &req.VerifiedOff)...) }}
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
		return api.Refusal("force refused", "it may lose: "+strings.TrimSuffix(ui.RiskText(p.Risk), "."), command+"   if that is worth it")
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
		Short: "the majority is lost for good: make a new cluster of this node alone",
		Long: `Makes a new cluster of this node alone, when the others are lost for good. It is refused while a majority is heard, for
60 seconds after it was lost, and while any other member is heard. What only the others had is not in the new cluster.
If one of them still runs, two clusters serve, and what one of them writes will be set aside: switch them off first.
A person types the node's name and that each other member is off; a script names them and says --yes.
The old members are refused from then on. They join anew, as new members; the command prints how.`,
		Example: "  hanode recover --keep b --i-have-verified-off=a,w --plan\n  hanode recover --keep b --i-have-verified-off=a,w",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runRecover(ctx, e, o) }),
	}
	o.register(cmd, moveTimeout)
	cmd.Flags().StringVar(&o.keep, "keep", "", "this node")
	cmd.Flags().StringSliceVar(&o.verifiedOff, "i-have-verified-off", nil, "the other members, which you have seen to be switched off")
	_ = cmd.MarkFlagRequired("keep") // the flag was defined above
	return cmd
}

func runRecover(ctx context.Context, e *env, o recoverOptions) error {
	req := &api.RecoverRequest{Keep: o.keep, VerifiedOff: o.verifiedOff}
	return e.carryOut(ctx, order{flags: o.orderFlags, asking: askTheWords, what: "make a new cluster of " + o.keep + " alone",
		command: "hanode recover --keep " + o.keep,
		do:      send(e, api.Backend.Recover, req),
		words: func(p *api.Plan) []string {
			words := []string{o.keep}
			for _, m := range p.VerifiedOff {
				words = append(words, m+" is off")
				if !slices.Contains(req.VerifiedOff, m) {
					req.VerifiedOff = append(req.VerifiedOff, m)
				}
			}
			return words
		}})
}
