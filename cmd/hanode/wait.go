package main

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

type waitOptions struct {
	goal    string
	timeout time.Duration
}

func waitCmd(e *env) *cobra.Command {
	var o waitOptions
	cmd := &cobra.Command{
		Use:   "wait SERVICE --for STATE",
		Short: "Wait until a service is active, in sync or protected",
		Long: `Waits until a service reaches one of the following states, and reports the progress of any
resynchronization. The exit status is 5 if --timeout expires first.

  active             the service is running at this site
  locally-protected  it would survive the loss of its active node (alias: in-sync)
  remote-in-sync     a replica at the remote site is within max_lag and could take over
  protected          it is locally-protected and, if it has a remote site, remote-in-sync`,
		Example:           "  hanode wait db --for in-sync --timeout 10m && hanode failback db --yes\n  hanode wait db --for remote-in-sync --timeout 12h",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runWait(ctx, e, args[0], o) }),
	}
	cmd.Flags().StringVar(&o.goal, "for", api.WaitActive, strings.Join(api.WaitGoals, ", "))
	cmd.Flags().DurationVar(&o.timeout, "timeout", 10*time.Minute, "maximum time to wait")
	_ = cmd.RegisterFlagCompletionFunc("for", cobra.FixedCompletions(api.WaitGoals, cobra.ShellCompDirectiveNoFileComp)) // defined above
	return cmd
}

func runWait(ctx context.Context, e *env, service string, o waitOptions) error {
	if !slices.Contains(api.WaitGoals, o.goal) {
		return api.Errorf(api.CodeUsage, "invalid --for %s: must be one of %s", o.goal, strings.Join(api.WaitGoals, ", "))
	}
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	out, err := api.OpWait.Call(ctx, b, api.WaitRequest{Service: service, For: o.goal}, e.Progress())
	if errors.Is(err, context.DeadlineExceeded) {
		return &api.Error{Code: api.CodeTimeout, What: service + " did not become " + o.goal + " within " + o.timeout.String(), Do: "hanode explain " + service}
	}
	if err != nil {
		return err
	}
	if len(out.Next) == 0 {
		out.Next = []string{"hanode status"}
	}
	return e.Print(out, func(w io.Writer) {
		ui.Outcome(w, out, e.Screen())
		e.Next(out.Next...)
	})
}
