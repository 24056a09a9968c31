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
	return cli.Group("arbiter", "the third party that lets a site take over by itself", arbiterStatusCmd(e), arbiterJoinCmd(e), arbiterRemoveCmd(e))
}

func arbiterStatusCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "ask the arbiter from each site",
		Long:  "Has one node of each site ask its arbiter now. Exit status 4: they do not all reach the same one.",
		Args:  cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			b, hangUp := e.daemon()
			defer hangUp()
			ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
			defer cancel()
			st, err := b.ArbiterStatus(ctx)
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
		Short: "give the linked sites an arbiter, or another one",
		Long: `Gives this site, and those linked with it, the arbiter that printed the token ("hanode-witness arbiter add", at a
third place). It replaces the one that they have. Run it once, on any node, while the sites hear each other.
Without a token it tells the other sites of this site's arbiter, as a site needs that was built anew.`,
		Args: cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			if err := witness.ReadToken(e.Env, &join); err != nil {
				return err
			}
			b, hangUp := e.daemon()
			defer hangUp()
			return e.carryOut(ctx, order{flags: o, asking: askNever, what: "join the arbiter", command: "hanode site arbiter join", next: []string{"hanode site arbiter status"},
				do: func(ctx context.Context, ord api.Order, p api.Progress) (*api.Outcome, error) {
					return b.ArbiterJoin(ctx, api.SiteRequest{Order: ord, Token: join.Token}, p)
				}})
		}),
	}
	o.register(cmd, time.Minute)
	o.registerBase(cmd)
	cmd.Flags().StringVar(&join.Token, "token", "", `the token; "-" reads it from stdin, where no process list shows it`)
	return cmd
}

func arbiterRemoveCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:   "remove",
		Short: "let the linked sites go on without an arbiter",
		Args:  cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			b, hangUp := e.daemon()
			defer hangUp()
			return e.carryOut(ctx, order{flags: o, asking: askAlways, what: "remove the arbiter", command: "hanode site arbiter remove", next: []string{"hanode site status"},
				do: func(ctx context.Context, ord api.Order, p api.Progress) (*api.Outcome, error) {
					return b.ArbiterRemove(ctx, api.SiteRequest{Order: ord}, p)
				}})
		}),
	}
	o.register(cmd, time.Minute)
	o.registerBase(cmd)
	return cmd
}
