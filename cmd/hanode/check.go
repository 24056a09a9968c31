package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

func checkCmd(e *env) *cobra.Command {
	return cli.Group("check", "List, run and pause health checks", checkListCmd(e),
		checkOrderCmd(e, api.CheckRun, "Run a health check now",
			`Runs a check once on the service's active node. The result does not count toward the failure
threshold. The exit status is 1 if the check fails.`),
		checkOrderCmd(e, api.CheckPause, "Pause a health check",
			`Pauses one check on all nodes until you run "hanode check resume" or the time given by --for has
passed. A paused check cannot mark the service as failed. Other checks keep running.`),
		checkOrderCmd(e, api.CheckResume, "Resume a paused health check", `Resumes a paused check and resets its state.`))
}

func checkListCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "list [SERVICE]",
		Short:             "List health checks and their results on each node",
		Example:           "  hanode check list\n  hanode check list db",
		Args:              atMostOne("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			l, err := ask(ctx, e, api.OpChecks)
			if err != nil {
				return err
			}
			if service := optional(args); service != "" {
				l = slices.DeleteFunc(l, func(c api.CheckLine) bool { return c.Service != service })
			}
			return e.Print(map[string]any{"checks": api.List[api.CheckLine](l)}, func(w io.Writer) { ui.Checks(w, l, e.Screen()) })
		}),
	}
}

type checkOptions struct {
	orderFlags
	lasts time.Duration
}

func checkOrderCmd(e *env, action, short, long string) *cobra.Command {
	var o checkOptions
	cmd := &cobra.Command{
		Use:               action + " SERVICE/CHECK",
		Short:             short,
		Long:              long,
		Example:           "  hanode check " + action + " db/sql",
		Args:              cli.Args("SERVICE/CHECK"),
		ValidArgsFunction: e.completeChecks,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runCheck(ctx, e, action, args[0], o) }),
	}
	o.register(cmd, time.Minute)
	o.registerBase(cmd)
	if action == api.CheckPause {
		cmd.Flags().DurationVar(&o.lasts, "for", time.Hour, "duration of the pause")
	}
	return cmd
}

func runCheck(ctx context.Context, e *env, action, name string, o checkOptions) error {
	service, check, ok := strings.Cut(name, "/")
	if !ok || service == "" || check == "" {
		return &api.Error{Code: api.CodeUsage, What: fmt.Sprintf("invalid check name %q", name), Why: "expected SERVICE/CHECK, such as db/sql", Do: "hanode check list"}
	}
	return e.carryOut(ctx, order{flags: o.orderFlags, what: action + " check " + name, command: "hanode check " + action + " " + name, next: []string{"hanode check list " + service},
		do: send(e, api.OpCheck, &api.CheckRequest{Service: service, Check: check, Action: action, ForMs: api.Ms(o.lasts)})})
}

// completeChecks asks the daemon for the names of checks, quickly or not at all.
func (e *env) completeChecks(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return e.names(args, func(s *api.Status) (out []string) {
		for _, v := range s.Services {
			for _, c := range v.Checks {
				out = append(out, v.Name+"/"+c.Name)
			}
		}
		return out
	})
}
