package main

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

type leaderOptions struct {
	orderFlags
	to string
}

func leaderCmd(e *env) *cobra.Command {
	var o leaderOptions
	cmd := &cobra.Command{
		Use:   "leader",
		Short: "Show or transfer Raft leadership",
		Long: `Shows which member is the Raft leader. With --to, it transfers leadership to another member. This
does not move or interrupt any service.`,
		Example: "  hanode leader\n  hanode leader --to w",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runLeader(ctx, e, o) }),
	}
	o.register(cmd, 30*time.Second)
	cmd.Flags().StringVar(&o.to, "to", "", "transfer leadership to this `MEMBER`")
	_ = cmd.RegisterFlagCompletionFunc("to", e.completeMembers) // the flag was defined above
	return cmd
}

func runLeader(ctx context.Context, e *env, o leaderOptions) error {
	if o.to != "" {
		return e.carryOut(ctx, order{flags: o.orderFlags, command: "hanode leader --to " + o.to, next: []string{"hanode leader"},
			do: send(e, api.OpTransferLeader, &api.LeaderRequest{To: o.to})})
	}
	l, err := ask(ctx, e, api.OpLeader)
	if err != nil {
		return err
	}
	if len(l.Next) == 0 {
		l.Next = []string{"hanode status"}
	}
	return e.Print(l, func(w io.Writer) { ui.Leader(w, l, e.Screen()) })
}
