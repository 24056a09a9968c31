package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

// siteMoveTimeout leaves room for a copy to catch up, and for a cold start at the other site.
const siteMoveTimeout = 10 * time.Minute

// noTimeout stands for a --timeout of 0, the default of these commands. The time of a move grows with
// the data, and the daemon gives a move up when it stops advancing.
const noTimeout = 100 * 365 * 24 * time.Hour

// siteOrder is one of the commands that change which site serves.
type siteOrder struct {
	verb, short, long, example string
	what                       string // completes "Really ...?"; %s is the service
	to                         bool   // it takes --to
	declares                   bool   // it rests on a person's word that a site is off
	call                       api.Op[api.SiteMoveRequest, *api.Outcome]
}

var siteOrders = []siteOrder{{
	verb: "switchover", to: true, call: api.OpSiteSwitchover, what: "move %s to the other site",
	short: "Move a service to its other site without losing volume data",
	long: `Stops a service gracefully, waits until the other site has its last write, and starts it there. If
an error occurs before the handover, the service restarts at the original site. You can run the
command at either site. Memory regions are not transferred.

If the site that owns the service is reachable but cannot run it, --accept-loss moves the service to
the most recent replica at the other site. Use --plan to see the potential data loss. No node needs
to be powered off.`,
	example: "  hanode site switchover db --to lyon --plan\n  hanode site switchover --all --to lyon\n  hanode site switchover db --to lyon --accept-loss",
}, {
	verb: "failback", call: api.OpSiteFailback, what: "move %s back to the primary site",
	short: "Move a service back to its primary site without losing volume data",
	long: `Switches a service over to the site whose nodes it lists in the spec, once the replica there has
caught up. You can run the command at either site.`,
	example: "  hanode site failback db --plan\n  hanode site failback --all",
}, {
	verb: "failover", to: true, declares: true, call: api.OpSiteFailover, what: "take over %s",
	short: "Take over a service from a failed site (can lose recent writes)",
	long: `Starts a service at this site from the local replica, after showing the potential data loss. When
the other site returns, any writes that only it has are saved as divergent writes.

You must verify that the other site is powered off. If it is still running, both sites serve until
they reconnect (split brain). Confirm by typing that the site is off, or use --i-have-verified-off
and --yes in a script.`,
	example: "  hanode site failover db --plan\n  hanode site failover db --i-have-verified-off=paris",
}, {
	verb: "claim", declares: true, call: api.OpSiteClaim, what: "run %s at this site",
	short: "Resume a service after a site outage while the other site is unreachable",
	long: `After a complete outage, a site cannot know whether the other site has taken over its services, so
it waits for confirmation. This command overrides the wait. You must verify that the other site is
powered off and has not taken over the service.

If the other site is running and only the WAN link is down, "hanode site status" at that site may
show a value for --conceded-term. With that flag, the other site does not need to be powered off.
A code expires when the daemon on this node restarts.`,
	example: "  hanode site claim db --plan\n  hanode site claim --all --i-have-verified-off=lyon",
}}

func (s siteOrder) command(e *env) *cobra.Command {
	var o orderFlags
	var req api.SiteMoveRequest
	cmd := &cobra.Command{
		Use: s.verb + " SERVICE|GROUP|--all", Short: s.short, Long: s.long + "\n\nIf the service is in a group, the command applies to the whole group.", Example: s.example,
		Args:              atMostOne("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			if req.All == (len(args) == 1) {
				return api.Errorf(api.CodeUsage, "site %s: specify either one SERVICE or --all", s.verb)
			}
			req.Service = strings.Join(args, "")
			o.timeout = cmp.Or(o.timeout, noTimeout)
			return e.carryOut(ctx, s.order(e, o, &req))
		}),
	}
	o.register(cmd, 0)
	cmd.Flags().Lookup("timeout").Usage = "maximum time to wait (default: no limit while the move makes progress)"
	o.registerBase(cmd)
	cmd.Flags().BoolVar(&req.All, "all", false, "apply to all services that have a remote site")
	if s.to {
		cmd.Flags().StringVar(&req.To, "to", "", "target `SITE` (default: the standby site)")
	}
	if s.verb == "claim" {
		cmd.Flags().StringVar(&req.ConcededTerm, "conceded-term", "", "current `CODE` from hanode site status at the other site, if only the WAN link is down")
	} else {
		cmd.Flags().BoolVar(&req.AcceptLoss, "accept-loss", false, "move the service even if the replica may be missing acknowledged writes")
	}
	if s.declares {
		cmd.Flags().StringSliceVar((*[]string)(&req.VerifiedOff), "i-have-verified-off", nil, "the site that you have verified to be powered off; add \"arbiter\" if the arbiter is also off")
	} else {
		o.registerSkipVerify(cmd)
	}
	return cmd
}

func (s siteOrder) order(e *env, flags orderFlags, req *api.SiteMoveRequest) order {
	o := order{flags: flags, what: fmt.Sprintf(s.what, cmp.Or(req.Service, "all services")), do: send(e, s.call, req),
		command: "hanode site " + s.verb + " " + cmp.Or(req.Service, "--all"), next: []string{"hanode site status"}}
	if req.To != "" {
		o.command += " --to " + req.To
	}
	if req.AcceptLoss {
		o.command += " --accept-loss"
	}
	if flags.skipVerify {
		o.command += " --skip-verify"
	}
	if req.ConcededTerm != "" {
		o.command += " --conceded-term=" + req.ConcededTerm
	}
	if s.declares {
		o.words = func(p *api.Plan) []string { return declareOff(p, &req.VerifiedOff) }
	}
	return o
}
