package main

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/witness"
)

func siteArbiterCmd(e *env) *cobra.Command {
	return cli.Group("arbiter", "Manage the arbiter, which enables automatic failover between sites", arbiterStatusCmd(e), arbiterJoinCmd(e), arbiterRemoveCmd(e))
}

func arbiterStatusCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Check that each site can reach the arbiter",
		Long: `Contacts the arbiter from one node of each site. The exit status is 4 unless all sites reach the
same arbiter.`,
		Example: "  hanode site arbiter status",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			b, hangUp := e.daemon()
			defer hangUp()
			ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
			defer cancel()
			st, err := api.OpArbiterStatus.Get(ctx, b, api.None{})
			if err == nil {
				err = e.Print(st, func(w io.Writer) { ui.Arbiter(w, st, e.Screen()) })
			}
			if err == nil && slices.ContainsFunc(st.Sites, func(v api.ArbiterView) bool { return v.Problem != "" }) {
				return &cli.Quiet{Status: api.ExitUnreachable}
			}
			return err
		}),
	}
}

func arbiterJoinCmd(e *env) *cobra.Command {
	var o orderFlags
	var join api.JoinOptions
	cmd := &cobra.Command{
		Use:   "join [--token TOKEN]",
		Short: "Connect the linked sites to an arbiter",
		Long: `Connects this site and its linked sites to an arbiter, replacing the current one. To get the token,
run "hanode-witness arbiter add" on a machine at a third location. Run this command once, on any
node, while the sites can reach each other.

Without a token, the command sends this site's arbiter to the other sites. Use this after a site has
been rebuilt.`,
		Example: "  hanode site arbiter join --token TOKEN",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			if err := witness.ReadToken(e.Env, &join); err != nil {
				return err
			}
			return e.carryOut(ctx, order{flags: o, what: "join the arbiter", command: "hanode site arbiter join", next: []string{"hanode site arbiter status"},
				do: send(e, api.OpArbiterJoin, &api.SiteRequest{Token: join.Token})})
		}),
	}
	o.register(cmd, time.Minute)
	o.registerBase(cmd)
	cmd.Flags().StringVar(&join.Token, "token", "", "join token; \"-\" reads it from stdin, which keeps it out of the process list")
	return cmd
}

func arbiterRemoveCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:     "remove",
		Short:   "Disconnect the linked sites from their arbiter",
		Example: "  hanode site arbiter remove",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			return e.carryOut(ctx, order{flags: o, what: "remove the arbiter", command: "hanode site arbiter remove", next: []string{"hanode site status"},
				do: send(e, api.OpArbiterRemove, &api.SiteRequest{})})
		}),
	}
	o.register(cmd, time.Minute)
	o.registerBase(cmd)
	return cmd
}
