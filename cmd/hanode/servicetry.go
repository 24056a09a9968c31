package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/operate/specs"
	"github.com/hanode/hanode/internal/sandbox/lab"
)

func serviceTryCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "try SERVICE",
		Short: "start a service on this node as a rehearsal, apart from everything, and see what it prints",
		Long: `Starts a service on this node as it would be started after a failover, with its hooks, users, limits and checks, and prints what its
programs print. Nobody notices: it has a network of its own, where its address is, and a copy of this machine's files, which is
thrown away. The real service goes on where it is. Volumes begin empty, so that a database ends with the words that it has for
that; its program, user and configuration were found then. It needs root. Exit status 0: it was ready.`,
		Example:           "  hanode service try web",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runServiceTry(ctx, e, args[0]) }),
	}
}

func runServiceTry(ctx context.Context, e *env, service string) error {
	if e.rehearse == nil {
		return unwired("rehearse a service")
	}
	if e.pass != "" {
		return api.Errorf(api.CodeUsage, "a rehearsal takes place on the node where it is ordered: log in there")
	}
	st, err := ask(ctx, e, func(b api.Backend, ctx context.Context) (*api.Status, error) { return b.Status(ctx, api.StatusQuery{}) })
	if err != nil {
		return err
	}
	if st.Service(service) == nil {
		return &api.Error{Code: api.CodeNotFound, What: "there is no service " + service, Do: "hanode status"}
	}
	now, err := e.spec(ctx, "")
	if err != nil {
		return err
	}
	r, err := e.rehearse(ctx, lab.Trial{Text: []byte(now.Text), FromUnit: specs.FromUnit}, service, st.Node)
	if err != nil {
		return &api.Error{Code: api.CodeFailed, What: service + " could not be rehearsed", Why: err.Error()}
	}
	if err := e.Print(r, func(w io.Writer) {
		for _, l := range r.Output {
			fmt.Fprintln(w, l)
		}
		for _, l := range r.Left {
			e.Say("%s", l)
		}
		if r.Ready {
			fmt.Fprintf(w, "%s would start on %s: it was ready after %.0f ms\n", service, st.Node, r.TookMS)
		}
	}); err != nil || r.Ready {
		return err
	}
	return &api.Error{Code: api.CodeFailed, What: service + " does not start on " + st.Node, Why: r.Why, Do: "mend that on " + st.Node + "; what it lacks there: hanode alarm list"}
}
