package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/sandbox"
)

func serviceTryCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "try SERVICE",
		Short: "Test-start a service in a sandbox on this node",
		Long: `Starts a service on this node as it would start after a failover, with its hooks, users, limits and
checks, and prints its output. The test runs in a private network with the service's addresses, on a
temporary copy of this machine's files. Units run under a systemd of their own. The real service is
not affected.

Volumes start empty, so a database may exit with an error about missing data. That error still shows
that its program, user and configuration were found. To test with the data, use "hanode drill run".
The command requires root. The exit status is 0 if the service became ready.`,
		Example:           "  hanode service try web",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runServiceTry(ctx, e, args[0]) }),
	}
}

func runServiceTry(ctx context.Context, e *env, service string) error {
	if e.rehearse == nil {
		return unwired("test-start a service")
	}
	if e.pass != "" {
		return api.Errorf(api.CodeUsage, "service try cannot run remotely: log in to the node and run it there")
	}
	st, err := ask(ctx, e, api.OpStatus)
	if err != nil {
		return err
	}
	if st.Service(service) == nil {
		return &api.Error{Code: api.CodeNotFound, What: "unknown service " + service, Do: "hanode status"}
	}
	now, err := e.spec(ctx, "")
	if err != nil {
		return err
	}
	r, err := e.rehearse(ctx, sandbox.Trial{Text: []byte(now.Text), Hide: []string{daemonStateDir(e.socket)}}, service, st.Node)
	if err != nil {
		return &api.Error{Code: api.CodeFailed, What: service + " could not be tested", Why: err.Error()}
	}
	if err := e.Print(r, func(w io.Writer) {
		for _, l := range r.Output {
			fmt.Fprintln(w, l)
		}
		for _, l := range r.Left {
			e.Say("%s", l)
		}
		if r.Ready {
			fmt.Fprintf(w, "%s would start on %s: it was ready after %s\n", service, st.Node, human.Duration(time.Duration(r.TookMS*float64(time.Millisecond))))
		}
	}); err != nil || r.Ready {
		return err
	}
	return &api.Error{Code: api.CodeFailed, What: service + " failed to start on " + st.Node, Why: r.Why, Do: "fix the problem on " + st.Node + "; hanode alarm list shows missing prerequisites"}
}
