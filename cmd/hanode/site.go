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
	cmd := cli.Group("site", "Link a second site and move services between sites", siteStatusCmd(e), siteInviteCmd(e), siteJoinCmd(e), siteRemoveCmd(e), siteArbiterCmd(e))
	for _, s := range siteOrders {
		cmd.AddCommand(s.command(e))
	}
	return cmd
}

func siteStatusCmd(e *env) *cobra.Command {
	var q api.SiteQuery
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show which site owns each service, and the replication lag",
		Long: `Shows which site owns each service, what happens if that site is lost, and the replication lag of
each remote replica. A replica has every acknowledged write that is older than its lag, except for
unsynced writes to an image. The command works at either site, even if the other is unreachable.`,
		Example: "  hanode site status",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			b, hangUp := e.daemon()
			defer hangUp()
			ctx, cancel := context.WithTimeout(ctx, readTimeout)
			defer cancel()
			st, err := api.OpSiteStatus.Get(ctx, b, q)
			if err != nil {
				return err
			}
			return e.Print(st, func(w io.Writer) {
				ui.Sites(w, st, e.Screen())
				e.Next(st.Next...)
			})
		}),
	}
	cmd.Flags().StringVar(&q.Claimant, "claimant", "", "show the --conceded-term codes for the `ID` that hanode site claim reports at the other site")
	return cmd
}

func siteInviteCmd(e *env) *cobra.Command {
	var o orderFlags
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "invite SITE",
		Short: "Create a token for linking another site",
		Long: `Creates a single-use token for "hanode site join" and prints it on stdout. SITE is the name that
"hanode site status" shows at the other site. Linked sites trust each other: each runs the services
that the other shares with it.`,
		Example: "  hanode site invite lyon",
		Args:    cli.Args("SITE"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			if ttl < time.Second || ttl > 24*time.Hour {
				return api.Errorf(api.CodeUsage, "invalid --ttl %v: must be between 1s and 24h", ttl)
			}
			b, hangUp := e.daemon()
			defer hangUp()
			ctx, cancel := context.WithTimeout(ctx, o.timeout)
			defer cancel()
			t, err := api.OpSiteInvite.Call(ctx, b, api.SiteRequest{Order: o.order(), Site: args[0], TTLMs: api.Ms(ttl)}, e.Progress())
			if err != nil {
				return err
			}
			t.Next = []string{"hanode site join --token " + t.Token + "     on a node at " + args[0]}
			return e.Print(t, func(w io.Writer) {
				fmt.Fprintln(w, t.Token)
				e.Say("token for site %s, valid until %s (%s)", args[0], e.Screen().Clock(t.Expires.Time), t.Decision)
				e.Next(t.Next...)
			})
		}),
	}
	cmd.Flags().DurationVar(&ttl, "ttl", 10*time.Minute, "how long the token is valid")
	cmd.Flags().StringVar(&o.reason, "reason", "", "reason to record in the log")
	cmd.Flags().DurationVar(&o.timeout, "timeout", 30*time.Second, "maximum time to wait")
	return cmd
}

func siteJoinCmd(e *env) *cobra.Command {
	var o orderFlags
	var join api.JoinOptions
	cmd := &cobra.Command{
		Use:   "join --token TOKEN",
		Short: "Link this site to the site that issued a token",
		Long: `Links this cluster to the one where "hanode site invite" created the token. Run it on one node; the
other nodes of both sites connect automatically. Every node must be able to reach TCP port 7400 on
every node of the other site.`,
		Example: "  hanode site join --token TOKEN",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			if err := witness.ReadToken(e.Env, &join); err != nil {
				return err
			}
			return e.carryOut(ctx, order{flags: o, what: "link the two sites", command: "hanode site join", next: []string{"hanode site status"},
				do: send(e, api.OpSiteJoin, &api.SiteRequest{Token: join.Token})})
		}),
	}
	cmd.Flags().StringVar(&join.Token, "token", "", "join token; \"-\" reads it from stdin, which keeps it out of the process list")
	cmd.Flags().DurationVar(&o.timeout, "timeout", 2*time.Minute, "maximum time to wait")
	_ = cmd.MarkFlagRequired("token") // the flag was defined above
	return cmd
}

func siteRemoveCmd(e *env) *cobra.Command {
	var o orderFlags
	var req api.SiteRequest
	cmd := &cobra.Command{
		Use:   "remove SITE",
		Short: "Unlink another site and stop replicating to it",
		Long: `Removes the link at both sites. An unreachable site is not notified and keeps the services that it
shared with this one. Those services then need "hanode site claim" after every start of this site,
until the sites are linked again.

For services without a remote block, --permanently removes that requirement. With this flag you
declare that the other site will never run again with its current state, because a failover there
would cause split brain. Confirm by typing the requested text, or use --yes in a script.`,
		Example: "  hanode site remove lyon\n  hanode site remove lyon --permanently",
		Args:    cli.Args("SITE"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			req.Site = args[0]
			command := "hanode site remove " + req.Site
			if req.Name != "" {
				command += " --remote " + req.Name
			}
			ord := order{flags: o, what: "remove the link to " + cmp.Or(req.Name, req.Site), command: command, next: []string{"hanode site status"},
				do: send(e, api.OpSiteRemove, &req)}
			if req.GoneForGood {
				ord.command = command + " --permanently"
			}
			return e.carryOut(ctx, ord)
		}),
	}
	o.register(cmd, siteMoveTimeout) // a person may have to look at the other site first
	o.registerBase(cmd)
	o.registerDiscard(cmd)
	cmd.Flags().StringVar(&req.Name, "remote", "", "remove only this remote `NODE`, which has left the site or was replaced")
	cmd.Flags().BoolVar(&req.GoneForGood, "permanently", false, "declare the site permanently lost; this site becomes the only owner of services without a remote block")
	cli.FormerName(cmd.Flags(), "remote", "guest")
	cli.FormerName(cmd.Flags(), "permanently", "gone-for-good")
	return cmd
}
