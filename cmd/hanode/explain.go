package main

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

func explainCmd(e *env) *cobra.Command {
	var timeout time.Duration
	var data string
	cmd := &cobra.Command{
		Use:   "explain [SERVICE | DECISION | ALARM]",
		Short: "Explain a decision, a service's state or an alarm",
		Long: `Explains a decision: its timeline, what the cluster knew, any data loss, and why the alternatives
were rejected. Given a service, it explains the latest decision, or why no action was taken. Given
an alarm code, it explains that alarm.

If the daemon is not responding, the command uses the most recent decisions saved on this node and
exits with status 4.`,
		Example:           "  hanode explain db\n  hanode explain D-231",
		Args:              atMostOne("SERVICE, DECISION or ALARM"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return runExplain(ctx, e, optional(args), data, timeout)
		}),
	}
	cmd.Flags().DurationVar(&timeout, "timeout", readTimeout, "maximum time to wait")
	cmd.Flags().StringVar(&data, "data", dataDir, "state directory to read if the daemon is not responding")
	return cmd
}

func runExplain(ctx context.Context, e *env, target, data string, timeout time.Duration) error {
	b, hangUp := e.daemon()
	defer hangUp()
	ask, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	x, err := api.OpExplain.Get(ask, b, target)
	if err != nil {
		return explainLast(ctx, e, target, data, err)
	}
	return e.Print(x, func(w io.Writer) { ui.Explain(w, x, e.Screen()) })
}

// explainLast answers from what the daemon left, when it does not answer.
func explainLast(ctx context.Context, e *env, target, data string, cause error) error {
	said := api.AsError(cause)
	if ctx.Err() != nil || e.pass != "" || said.Code != api.CodeUnreachable && said.Code != api.CodeTimeout {
		return cause
	}
	x, err := api.ExplainLast(data, target)
	if err != nil {
		also := *said
		also.Why = strings.TrimPrefix(also.Why+"; "+err.Error(), "; ")
		return &also
	}
	x.Next = []string{"hanode status", "systemctl start hanode"}
	if !e.JSON {
		ui.Error(e.Stderr, &api.Error{What: said.What, Why: said.Why, Do: "the output below is the last known state; run this command on another node for newer decisions"}, e.Side())
	}
	if err := e.Print(x, func(w io.Writer) { ui.Explain(w, x, e.Screen()) }); err != nil {
		return err
	}
	return &cli.Quiet{Status: api.ExitUnreachable}
}
