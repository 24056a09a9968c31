package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

type leaveOptions struct {
	orderFlags
	wipe  bool
	force bool
	data  string
}

func leaveCmd(e *env) *cobra.Command {
	var o leaveOptions
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Remove this node from the cluster",
		Long: `Removes this node from the cluster. Its services move to other nodes without data loss, it gives up
its vote, and its daemon exits. Volume files are never deleted. With --wipe, the state directory is
emptied so that the machine can join again as a new member.

The command is refused (exit status 3) if a service would stop, unless you use --force. It is also
refused if this node has data that no other replica has, unless --discard names the service.`,
		Example: "  hanode leave --plan\n  hanode leave --wipe",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runLeave(ctx, e, o) }),
	}
	o.register(cmd, 10*time.Minute)
	o.registerDiscard(cmd)
	o.registerSkipVerify(cmd)
	cmd.Flags().BoolVar(&o.wipe, "wipe", false, "empty the state directory after leaving")
	cmd.Flags().BoolVar(&o.force, "force", false, "leave even if services would stop or lose protection")
	cmd.Flags().StringVar(&o.data, "data", dataDir, "state directory for --wipe")
	return cmd
}

func runLeave(ctx context.Context, e *env, o leaveOptions) error {
	b, hangUp := e.daemon()
	defer hangUp()
	err := e.carryOut(ctx, order{flags: o.orderFlags, what: "remove this node from the cluster", command: "hanode leave" + o.given("wipe", "force", "data", "skip-verify"),
		next: []string{"systemctl disable --now hanode"},
		do: sendWith(api.OpLeave, &api.LeaveRequest{}, func(ctx context.Context, ord api.Order, p api.Progress) (*api.Outcome, error) {
			out, err := api.OpLeave.Call(ctx, b, api.LeaveRequest{Order: ord, Wipe: o.wipe, Force: o.force}, p)
			if err != nil || ord.Plan || !o.wipe {
				return out, err
			}
			if err := e.wipe(ctx, o.data); err != nil {
				return nil, &api.Error{Code: api.CodeFailed, What: "the node has left (" + out.Decision + "), but " + o.data + " was not emptied", Why: err.Error(),
					Do: "stop hanode, check the directory and remove it manually"}
			}
			out.Text += "; " + o.data + " is empty"
			return out, nil
		})})
	return err
}
