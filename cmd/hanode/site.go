package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/witness"
)

func siteCmd(e *env) *cobra.Command {
	cmd := cli.Group("site", "link another site, and move services between the two", siteStatusCmd(e), siteInviteCmd(e), siteJoinCmd(e), siteRemoveCmd(e), siteArbiterCmd(e))
	for _, s := range siteOrders {
		cmd.AddCommand(s.command(e))
	}
	return cmd
}

func siteStatusCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "show which site holds each service, and how old each copy is",
		Long: `Shows which site holds each service, what happens if that site is lost, and each copy at the other site with its
age. A copy has everything that was acknowledged up to so long ago. Both sites answer, also when the other one is gone.`,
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
				e.Next(st.Next...)
			})
		}),
	}
}

func siteInviteCmd(e *env) *cobra.Command {
	var o orderFlags
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "invite SITE",
		Short: "make the token that links another site with this one",
		Long: `Makes a token for "hanode site join" at the other site. SITE is the name that "hanode site status" shows there.
The token works once; it alone stands on stdout. Linked sites trust each other: each runs the services that the other
one shares with it.`,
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
				e.Say("for %s, until %s (%s)", args[0], e.Screen().Clock(t.Expires.Time), t.Decision)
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
		Short: "link this site with the one that made the token",
		Long: `Links this cluster with the one that the token comes from ("hanode site invite", there). Run it once: the other
nodes of both sites follow by themselves. Each node has to reach tcp port 7400 of each node of the other site.`,
		Args: cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			if err := witness.ReadToken(e.Env, &join); err != nil {
				return err
			}
			b, hangUp := e.daemon()
			defer hangUp()
			return e.carryOut(ctx, order{flags: o, asking: askNever, what: "link the two sites", command: "hanode site join", next: []string{"hanode site status"},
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
	var req api.SiteRequest
	cmd := &cobra.Command{
		Use:   "remove SITE",
		Short: "end the link with another site; no data go there any more",
		Long: `Ends the link at both sites. A site that does not answer is not told, and keeps the services that it shared with
this one. So they need hanode site claim after each start of this site, until the sites are linked again.
--gone-for-good ends that for services without a remote block. It is your word that the other site never runs again
with what it has: a failover there would serve beside this site. A person types that; a script says --yes.`,
		Example: "  hanode site remove lyon\n  hanode site remove lyon --gone-for-good",
		Args:    cli.Args("SITE"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			req.Site = args[0]
			command := "hanode site remove " + req.Site
			if req.Name != "" {
				command += " --guest " + req.Name
			}
			ord := order{flags: o, asking: askAlways, what: "end the link with " + cmp.Or(req.Name, req.Site), command: command, next: []string{"hanode site status"},
				do: send(e, api.Backend.SiteRemove, &req)}
			if req.GoneForGood {
				ord.asking, ord.command = askTheWords, command+" --gone-for-good"
				ord.words = func(*api.Plan) []string { return []string{req.Site + " is gone for good"} }
			}
			return e.carryOut(ctx, ord)
		}),
	}
	o.register(cmd, siteMoveTimeout) // a person may have to look at the other site first
	o.registerBase(cmd)
	o.registerDiscard(cmd)
	cmd.Flags().StringVar(&req.Name, "guest", "", "only forget this node, which has left that site or was replaced")
	cmd.Flags().BoolVar(&req.GoneForGood, "gone-for-good", false, "the site never runs again with what it has; services without a remote block become this site's alone")
	return cmd
}
