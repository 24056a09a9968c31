package main

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/node"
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
refused if this node has data that no other replica has, unless --discard names the service. That
includes the unreleased volumes of a removed service.

With --wipe, the command also works while the daemon is stopped, to clean up a node that was removed
or to dissolve the cluster. It then notifies no other member. Unless the node was removed, it is
refused if the cluster had services or this node has unreleased volumes that --discard does not name.`,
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
	leave := func(ctx context.Context, r api.LeaveRequest, p api.Progress) (*api.Outcome, error) {
		return api.OpLeave.Call(ctx, b, r, p)
	}
	what := "remove this node from the cluster"
	if o.wipe && isStoppedNode(ctx, e, o.data) {
		what = "wipe this node"
		leave = func(_ context.Context, r api.LeaveRequest, _ api.Progress) (*api.Outcome, error) {
			plan, err := e.planWipe(o.data, r)
			if err != nil || r.Plan {
				return &api.Outcome{Plan: plan}, err
			}
			if o.yes { // otherwise the plan has shown them
				for _, w := range plan.Warnings {
					e.Say("note: %s", w)
				}
			}
			return &api.Outcome{Text: "this machine is no longer a node"}, nil
		}
	}
	return e.carryOut(ctx, order{flags: o.orderFlags, what: what, command: "hanode leave" + o.given("wipe", "force", "data", "skip-verify"),
		next: []string{"systemctl disable --now hanode"},
		do: sendWith(api.OpLeave, &api.LeaveRequest{}, func(ctx context.Context, ord api.Order, p api.Progress) (*api.Outcome, error) {
			out, err := leave(ctx, api.LeaveRequest{Order: ord, Wipe: o.wipe, Force: o.force}, p)
			if err != nil {
				return nil, err
			}
			if out.Next = nil; !o.wipe { // the daemon suggests hanode status, which no longer works here
				return out, nil
			}
			leftovers := node.Leftovers(o.data)
			if ord.Plan {
				if out.Plan != nil {
					out.Plan.Warnings = append(out.Plan.Warnings, leftovers...)
				}
				return out, nil
			}
			if err := e.wipe(ctx, o.data); err != nil {
				what := o.data + " was not emptied"
				if out.Decision != "" {
					what = "the node has left (" + out.Decision + "), but " + what
				}
				return nil, &api.Error{Code: api.CodeFailed, What: what, Why: err.Error(), Do: "fix the cause, run systemctl stop hanode, and repeat the command"}
			}
			out.Text += "; " + o.data + " was deleted"
			for _, l := range leftovers {
				out.Problems = append(out.Problems, api.Diagnostic{Severity: "warning", Text: l})
			}
			return out, nil
		})})
}

// isStoppedNode reports whether this machine has a node's state, and no daemon answers.
func isStoppedNode(ctx context.Context, e *env, dataDir string) bool {
	if _, err := os.Stat(filepath.Join(dataDir, "identity.json")); err != nil {
		return false
	}
	_, err := askWith(ctx, e, api.Backend.Version)
	return api.ExitStatus(err) == api.ExitUnreachable
}
