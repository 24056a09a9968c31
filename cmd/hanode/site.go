package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/cli"
	"github.com/hanode/hanode/internal/ui"
	"github.com/hanode/hanode/internal/witness"
)

func siteCmd(e *env) *cobra.Command {
	return cli.Group("site", "copies of services' data at another site", siteStatusCmd(e), siteInviteCmd(e), siteJoinCmd(e), siteRemoveCmd(e))
}

func siteStatusCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "show the other sites, and how old each copy is",
		Long: `Shows which nodes of other sites are guests here, where this node is a guest, and each copy of a service's data at
another site with its age: everything that was acknowledged up to so long ago is in it. Both sites answer, also when
the other one is gone.`,
		Args: cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			b, hangUp := e.daemon()
			defer hangUp()
			ctx, cancel := context.WithTimeout(ctx, readTimeout)
			defer cancel()
			st, err := b.SiteStatus(ctx, api.SiteQuery{})
			if err != nil {
				return err
			}
			return e.Print(st, func(w io.Writer) {
				ui.Sites(w, st, e.Screen())
				if len(st.Links) == 0 {
					e.Next("hanode site invite SITE")
				}
			})
		}),
	}
}

func siteInviteCmd(e *env) *cobra.Command {
	var o orderFlags
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "invite SITE",
		Short: "make a token with which a node of another site becomes a guest",
		Long: `Makes a token with which one node of another site's cluster becomes a guest of this one. A guest keeps copies of
the services whose spec has a block remote "SITE". It has no vote, no write waits for it, and it never takes a service
over. The token works once; it alone stands on stdout.`,
		Args: cli.Args("SITE"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			if ttl < time.Second || ttl > 24*time.Hour {
				return api.Errorf(api.CodeUsage, "--ttl %v: choose 1s to 24h", ttl)
			}
			b, hangUp := e.daemon()
			defer hangUp()
			ctx, cancel := context.WithTimeout(ctx, o.timeout)
			defer cancel()
			t, err := b.SiteInvite(ctx, api.SiteRequest{Order: o.order(), Site: args[0], TTLMs: api.Ms(ttl)}, e.Progress())
			if err != nil {
				return err
			}
			t.Next = []string{"hanode site join --token " + t.Token + "     on a node at " + args[0]}
			return e.Print(t, func(w io.Writer) {
				fmt.Fprintln(w, t.Token)
				e.Say("for one guest at %s, until %s (%s)", args[0], e.Screen().Clock(t.Expires.Time), t.Decision)
				e.Next(t.Next...)
			})
		}),
	}
	cmd.Flags().DurationVar(&ttl, "ttl", 10*time.Minute, "how long it can be used")
	cmd.Flags().StringVar(&o.reason, "reason", "", "why; it stands in the log")
	cmd.Flags().DurationVar(&o.timeout, "timeout", 30*time.Second, "give up after this time")
	return cmd
}

func siteJoinCmd(e *env) *cobra.Command {
	var o orderFlags
	var join api.JoinOptions
	cmd := &cobra.Command{
		Use:   "join --token TOKEN",
		Short: "make this node a guest of another site's cluster",
		Long: `Makes this node a guest of the cluster that the token comes from ("hanode site invite", there). It stays a node of
its own cluster. It calls the other site and is never called: tcp port 7400 of the nodes there has to be open to it.`,
		Args: cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			if err := witness.ReadToken(e.Env, &join); err != nil {
				return err
			}
			b, hangUp := e.daemon()
			defer hangUp()
			return e.carryOut(ctx, order{flags: o, asking: askNever, what: "make this node a guest", command: "hanode site join", next: []string{"hanode site status"},
				do: func(ctx context.Context, ord api.Order, p api.Progress) (*api.Outcome, error) {
					return b.SiteJoin(ctx, api.SiteRequest{Order: ord, Token: join.Token}, p)
				}})
		}),
	}
	cmd.Flags().StringVar(&join.Token, "token", "", `the token; "-" reads it from stdin, where no process list shows it`)
	cmd.Flags().DurationVar(&o.timeout, "timeout", 2*time.Minute, "give up after this time")
	_ = cmd.MarkFlagRequired("token") // the flag was defined above
	return cmd
}

func siteRemoveCmd(e *env) *cobra.Command {
	var o orderFlags
	var name string
	cmd := &cobra.Command{
		Use:   "remove SITE",
		Short: "take the guests of another site out; they get nothing more",
		Args:  cli.Args("SITE"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			b, hangUp := e.daemon()
			defer hangUp()
			return e.carryOut(ctx, order{flags: o, asking: askAlways, what: "take the guests of " + args[0] + " out", command: "hanode site remove " + args[0], next: []string{"hanode site status"},
				do: func(ctx context.Context, ord api.Order, p api.Progress) (*api.Outcome, error) {
					return b.SiteRemove(ctx, api.SiteRequest{Order: ord, Site: args[0], Name: name}, p)
				}})
		}),
	}
	o.register(cmd, 30*time.Second)
	o.registerBase(cmd)
	cmd.Flags().StringVar(&name, "guest", "", "only this node of it")
	return cmd
}
