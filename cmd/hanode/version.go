package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

func versionCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the versions of this binary and of the daemon",
		Example: "  hanode version",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			b, hangUp := e.daemon()
			defer hangUp()
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			daemon, err := b.Version(ctx)
			if err != nil {
				daemon = nil
			}
			both := struct {
				Command api.Version  `json:"command"`
				Daemon  *api.Version `json:"daemon"`
			}{e.Version, daemon}
			return e.Print(both, func(w io.Writer) {
				fmt.Fprintln(w, cli.VersionLine("hanode", e.Version))
				if daemon == nil {
					e.Say("daemon version unknown: %s", api.AsError(err).What)
					return
				}
				fmt.Fprintln(w, cli.VersionLine("daemon", *daemon))
				if daemon.Version != e.Version.Version {
					e.Next("systemctl restart hanode     to run this version; check hanode status first, because restarting a degraded node causes an outage")
				}
			})
		}),
	}
}
