package main

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/admin/web"
	"github.com/hanode/hanode/internal/api"
)

// verifyTimeout allows for a verification that has to wait for another one.
const verifyTimeout = 30 * time.Second

type verifyOptions struct {
	all, last bool
	html      string
}

func verifyCmd(e *env) *cobra.Command {
	var o verifyOptions
	cmd := &cobra.Command{
		Use:   "verify [SERVICE]",
		Short: "Check that the cluster is ready for a failover",
		Long: `Runs read-only checks of hosts, clocks, networks, volumes, programs, permissions, sites and DNS on
all nodes at once, and prints each failure and warning with its remedy. A check that cannot be run is
reported as skipped, with the reason. With SERVICE, only that service, its nodes and the quorum are
checked.

The exit status is 1 if a check has failed, and 0 otherwise. The cluster also runs the checks once a
week, and raises an alarm for each failure. To compare the content of replicas, use "hanode volume
verify".`,
		Example:           "  hanode verify\n  hanode verify db --all\n  hanode verify --html report.html\n  hanode verify --last --json",
		Args:              atMostOne("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runVerify(ctx, e, optional(args), o) }),
	}
	cmd.Flags().BoolVar(&o.all, "all", false, "also list the checks that passed or do not apply")
	cmd.Flags().BoolVar(&o.last, "last", false, "show the latest report instead of running the checks")
	cmd.Flags().StringVar(&o.html, "html", "", "also write the report to this HTML `FILE`")
	return cmd
}

func runVerify(ctx context.Context, e *env, service string, o verifyOptions) error {
	if o.last && service != "" {
		return api.Errorf(api.CodeUsage, "--last cannot be combined with SERVICE; only reports on the whole cluster are kept")
	}
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	var r *api.VerifyReport
	var err error
	if o.last {
		r, err = api.OpLastVerify.Get(ctx, b, api.StatusQuery{})
	} else {
		r, err = api.OpVerify.Get(ctx, b, api.VerifyRequest{Service: service})
	}
	if err != nil {
		return err
	}
	if r.At.IsZero() {
		return api.Errorf(api.CodeNotFound, "no reachable node has a report yet; run hanode verify")
	}
	if o.html != "" {
		var page bytes.Buffer
		if err := web.VerifyReport(&page, r, cmp.Or(e.Zone, time.UTC)); err != nil {
			return err
		}
		if err := os.WriteFile(o.html, page.Bytes(), 0o640); err != nil {
			return api.Errorf(api.CodeFailed, "cannot write the report: %w", err)
		}
	}
	if err := e.Print(r, func(w io.Writer) { ui.Verify(w, r, o.all, e.Screen()) }); err != nil || r.Counts.Fail == 0 {
		return err
	}
	return &cli.Quiet{Status: api.ExitFailed}
}

const skipVerifyHelp = "move even if the checks of hanode verify fail on the target"

// registerSkipVerify is for the commands that begin a planned move.
func (f *orderFlags) registerSkipVerify(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.skipVerify, "skip-verify", false, skipVerifyHelp)
}
