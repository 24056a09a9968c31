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
	call                       func(api.Backend, context.Context, api.SiteMoveRequest, api.Progress) (*api.Outcome, error)
}

var siteOrders = []siteOrder{{
	verb: "switchover", to: true, call: api.Backend.SiteSwitchover, what: "move %s to the other site",
	short: "move a service to its other site; volumes lose nothing",
	long: `Stops a service in good order, waits until the other site has its last write, and starts it there. An error before
the hand-over brings the service back. Either site takes the order. Memory regions do not move.

If the site that holds the service answers but cannot serve it, --accept-loss moves the service to the newest replica
at the other site. --plan states the potential data loss. No node has to be switched off.`,
	example: "  hanode site switchover db --to lyon --plan\n  hanode site switchover --all --to lyon\n  hanode site switchover db --to lyon --accept-loss",
}, {
	verb: "failback", call: api.Backend.SiteFailback, what: "move %s back to the first site",
	short: "move a service back to its first site; volumes lose nothing",
	long: `Makes a site switchover to the site whose nodes the service lists. It waits until the copy there has caught up.
Either site takes the order.`,
	example: "  hanode site failback db --plan\n  hanode site failback --all",
}, {
	verb: "failover", to: true, declares: true, call: api.Backend.SiteFailover, what: "take %s over",
	short: "take a service over from a site that is off; the newest writes may be lost",
	long: `Starts a service at this site, from the copy here. The possible loss is shown first. What only the other site had
is set aside there when it returns. You must have verified that the other site is off: if it still runs, both sites
serve until they hear each other. A person types that it is off; a script names it and says --yes.`,
	example: "  hanode site failover db --plan\n  hanode site failover db --i-have-verified-off=paris",
}, {
	verb: "claim", declares: true, call: api.Backend.SiteClaim, what: "serve %s here",
	short: "serve again after this site was off, although the other site does not answer",
	long: `A site that was off as a whole cannot know whether the other one has taken its services, and waits for its word.
This order ends the wait. You must have verified that the other site is off, and that it has not taken the service.

If the other site is running and only the WAN link is down, hanode site status there may show a --conceded-term.
With that flag the other site does not have to be off.`,
	example: "  hanode site claim db --plan\n  hanode site claim --all --i-have-verified-off=lyon",
}}

func (s siteOrder) command(e *env) *cobra.Command {
	var o orderFlags
	var req api.SiteMoveRequest
	cmd := &cobra.Command{
		Use: s.verb + " SERVICE|--all", Short: s.short, Long: s.long, Example: s.example,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			if req.All == (len(args) == 1) {
				return api.Errorf(api.CodeUsage, "site %s: name one service, or say --all", s.verb)
			}
			req.Service = strings.Join(args, "")
			o.timeout = cmp.Or(o.timeout, noTimeout)
			return e.carryOut(ctx, s.order(e, o, &req))
		}),
	}
	o.register(cmd, 0)
	cmd.Flags().Lookup("timeout").Usage = "give up after this time; by default the command waits while the move makes progress"
	o.registerBase(cmd)
	cmd.Flags().BoolVar(&req.All, "all", false, "every service that has two sites")
	if s.to {
		cmd.Flags().StringVar(&req.To, "to", "", "the site that is to serve; by default the one that does not")
	}
	if s.verb == "claim" {
		cmd.Flags().StringVar(&req.ConcededTerm, "conceded-term", "", "the code that hanode site status at the other site has just shown, while only the WAN link is down")
	} else {
		cmd.Flags().BoolVar(&req.AcceptLoss, "accept-loss", false, "move the service although the replica may lack acknowledged writes")
	}
	if s.declares {
		cmd.Flags().StringSliceVar((*[]string)(&req.VerifiedOff), "i-have-verified-off", nil, "the site that you have seen to be off; add \"arbiter\" if that is off too")
	}
	return cmd
}

func (s siteOrder) order(e *env, flags orderFlags, req *api.SiteMoveRequest) order {
	o := order{flags: flags, asking: askIfThere, what: fmt.Sprintf(s.what, cmp.Or(req.Service, "every service")), do: send(e, s.call, req),
		command: "hanode site " + s.verb + " " + cmp.Or(req.Service, "--all"), next: []string{"hanode site status"}}
	if req.To != "" {
		o.command += " --to " + req.To
	}
	if req.AcceptLoss {
		o.command, o.asking = o.command+" --accept-loss", askAlways
	}
	if req.ConcededTerm != "" {
		o.command += " --conceded-term=" + req.ConcededTerm
	}
	if !s.declares {
		return o
	}
	o.asking = askTheWords
	o.words = func(p *api.Plan) []string {
		return append([]string{cmp.Or(req.Service, "all")}, declareOff(p, &req.VerifiedOff)...)
	}
	return o
}
