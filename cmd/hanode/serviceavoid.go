package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

func serviceAvoidCmd(e *env) *cobra.Command {
	var (
		o      orderFlags
		node   string
		during time.Duration
		clear  bool
	)
	cmd := &cobra.Command{
		Use:   "avoid SERVICE --node NODE | --clear",
		Short: "Keep a service off a node",
		Long: `Keeps one service off a node, and moves it if it is active there. The service does not return, even
in a failover, until the time given by --for has passed or you use --clear. Other services are not
affected. The command is refused if no other node can run the service.`,
		Example:           "  hanode service avoid web --node a --for 2h\n  hanode service avoid web --clear",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			if node == "" && !clear || clear && during != 0 {
				return api.Errorf(api.CodeUsage, "specify either --node NODE (optionally with --for) or --clear")
			}
			return runServiceAvoid(ctx, e, args[0], node, during, clear, o)
		}),
	}
	o.register(cmd, moveTimeout)
	o.registerBase(cmd)
	o.registerSkipVerify(cmd)
	fl := cmd.Flags()
	fl.StringVar(&node, "node", "", "`NODE` to avoid")
	fl.DurationVar(&during, "for", 0, "how long to avoid the node (default: until --clear)")
	fl.BoolVar(&clear, "clear", false, "allow the service on all its nodes again, or only on the one given by --node")
	_ = cmd.RegisterFlagCompletionFunc("node", e.completeNodes) // the flag was defined above
	return cmd
}

func runServiceAvoid(ctx context.Context, e *env, service, node string, d time.Duration, clear bool, o orderFlags) error {
	command, next, action := "hanode service avoid "+service, "hanode service avoid "+service+" --clear", api.ActionAvoid
	if node != "" {
		command += " --node " + node
	}
	if clear {
		command, next, action = command+" --clear", "hanode status", api.ActionAllow
	}
	if d < 0 || d != 0 && d < time.Minute {
		return api.Errorf(api.CodeUsage, "invalid --for %v: must be at least 1m", d)
	}
	if o.skipVerify {
		command += " --skip-verify"
	}
	if d > 0 {
		command += " --for " + d.String()
	}
	return e.carryOut(ctx, order{flags: o, what: "keep " + service + " off " + node, command: command, next: []string{next},
		do: send(e, api.OpService, &api.ServiceRequest{Service: service, Action: action, Node: node, ForMs: api.Ms(d)})})
}
