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
		Short: "say why something happened, or why nothing did",
		Long: `Says why something happened: time line, what was known, what was lost, and why not otherwise. With a service's
name it is about its newest decision, or about why nothing happened; with an alarm's code about that alarm. Without the daemon it answers from the newest decisions that this one left, with exit status 4.`,
		Example:           "  hanode explain db\n  hanode explain D-231",
		Args:              atMostOne("SERVICE, DECISION or ALARM"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return runExplain(ctx, e, optional(args), data, timeout)
		}),
	}
	cmd.Flags().DurationVar(&timeout, "timeout", readTimeout, "give up after this time")
	cmd.Flags().StringVar(&data, "data", dataDir, "state directory, for the newest decisions that are known")
	return cmd
}

func runExplain(ctx context.Context, e *env, target, data string, timeout time.Duration) error {
	b, hangUp := e.daemon()
	defer hangUp()
	ask, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	x, err := b.Explain(ask, target)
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
		ui.Error(e.Stderr, &api.Error{What: said.What, Why: said.Why, Do: "what follows is the last that is known here; ask another node for newer decisions"}, e.Side())
	}
	if err := e.Print(x, func(w io.Writer) { ui.Explain(w, x, e.Screen()) }); err != nil {
		return err
	}
	return &cli.Quiet{Status: api.ExitUnreachable}
}
