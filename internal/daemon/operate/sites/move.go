package sites

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/operate/services"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

const callExpect = "site-expect"

// SiteSwitchover moves services to their other site without loss.
func (b *Handlers) SiteSwitchover(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	if r.All && r.To == "" {
		return nil, api.Errorf(api.CodeUsage, "site switchover --all requires --to SITE")
	}
	return b.moveShared(ctx, "switchover", r, p)
}

// SiteFailback moves services to their first site without loss.
func (b *Handlers) SiteFailback(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	return b.moveShared(ctx, "failback", r, p)
}

func (b *Handlers) moveShared(ctx context.Context, verb string, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	all, err := b.sharedFor(ctx, &r)
	if err != nil {
		return nil, err
	}
	if len(all) > 1 {
		if err := b.checkAllFit(ctx, verb, r.To); err != nil {
			return nil, err
		}
	}
	out, err := eachShared(all, p, func(s *snapshot.Shared, p api.Progress) (*api.Outcome, error) {
		m, u := siteMove{Handlers: b, verb: verb, r: r, s: s, p: p}, survey.UnitOf(b.sharedNow(), s)
		m.r.All, m.r.Base, m.r.To = false, 0, cmp.Or(r.To, s.Other)
		switch {
		case verb == "failback":
			m.r.To = u[0].Home
		case r.To == "" && u.Divided():
			return nil, api.Refusal(m.what()+" refused", "each site owns some of its services", "specify the site that is to run the group with --to")
		}
		// The member that is least ready decides how the command continues.
		if left := slices.Concat(u.In(api.SiteMoving), u.In(api.SiteUnconfirmed), u.Where(func(s *snapshot.Shared) bool { return s.Holder != m.r.To })); len(left) > 0 {
			m.s = left[0]
		}
		m.r.Service = m.s.Name
		return m.route(ctx)
	})
	if err == nil && out.Plan != nil {
		b.Commits.Based(out.Plan)
	}
	return out, err
}

// checkAllFit refuses to move all services before any of them stops, unless they can run together. A failback has no site in to.
func (b *Handlers) checkAllFit(ctx context.Context, verb, to string) error {
	shared := b.sharedNow()
	var moving survey.Unit
	for i := range shared {
		if s := &shared[i]; s.Other == cmp.Or(to, survey.UnitOf(shared, s)[0].Home) {
			moving = append(moving, s)
		}
	}
	if site, why := b.survey(ctx).WhyNotTogether(moving); why != "" {
		return api.Refusal("site "+verb+" of all services refused", why, "move only some of the services, or "+survey.PlacementRemedy(site))
	}
	return nil
}

// siteMove is the request to move one service or group. It is routed, checked and planned here, and run by package moves.
type siteMove struct {
	*Handlers
	verb string
	r    api.SiteMoveRequest
	s    *snapshot.Shared
	p    api.Progress
}

func (m *siteMove) what() string { return moves.SiteCommand(m.verb, m.s) }

// alreadyAt answers an order that has nothing left to do.
func alreadyAt(s *snapshot.Shared, plan bool) *api.Outcome {
	text := fmt.Sprintf("%s is already at %s", survey.Subject(s), s.Holder)
	if plan {
		return &api.Outcome{Service: s.Name, Plan: &api.Plan{Order: text, Risk: api.NoReplicaAffected}}
	}
	return &api.Outcome{Service: s.Name, Text: text, OutageMs: api.NotKnown, ReadyMs: api.NotKnown}
}

// route brings the order to the active node.
func (m *siteMove) route(ctx context.Context) (*api.Outcome, error) {
	switch s := m.s; {
	case s.State == api.SiteMoving:
		return nil, api.Refusal(m.what()+" refused", "a move to "+s.Peer+" is already in progress", "hanode site status")
	case s.State == api.SiteUnconfirmed && !m.r.AcceptLoss: // the other site confirms the new term in any case (T3)
		return nil, api.Refusal(m.what()+" refused", s.Notes[0], "hanode site status")
	case s.Holder == m.r.To:
		return alreadyAt(s, m.r.Plan), nil
	case s.State == api.SiteAway:
		return m.askHolder(ctx)
	case s.Group != "":
		return m.runGroup(ctx)
	case s.Active == "" || s.Active == m.Self:
		return m.run(ctx)
	case m.r.Via != "":
		return nil, api.Refusal(m.what()+" refused", "the service has just moved to "+s.Active, "run the command again")
	}
	c, err := m.Peers.Peer(m.s.Active)
	if err != nil {
		return nil, moves.SiteRefusal(m.what(), err)
	}
	defer c.Close()
	if m.verb == "failback" {
		return api.OpSiteFailback.Call(ctx, c, m.r, m.p)
	}
	return api.OpSiteSwitchover.Call(ctx, c, m.r, m.p)
}

// expect tells the holder whether this site runs the same block of a service.
func (b *Handlers) expect(ctx context.Context, from site.Caller, k site.Block) (any, error) {
	if _, err := b.mover.SharedWith(from.Site, k.Service); err != nil {
		return nil, err
	}
	if slices.Contains(from.RolledBack, k.Service) { // its spec is not copied, and this site's belongs to the data that it has
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, commit.PassesWithin)
	defer cancel()
	if !b.News.Wait(ctx, func() bool { return b.blocks.BlockOf(b.specText(), k.Service) == k.Text }) {
		return nil, &site.Refused{Why: b.Sites.Own() + " has not received the latest spec of the service", Do: "run hanode alarm list on " + b.Self}
	}
	if !b.News.Wait(ctx, func() bool { return !slices.Contains(b.Cluster.Snapshot().State().Compiled().Joining(), k.Service) }) {
		return nil, &site.Refused{Why: k.Service + " has not joined its group at " + b.Sites.Own() + " yet", Do: "see hanode site status"}
	}
	return nil, nil
}

func (b *Handlers) specText() string {
	return string(b.Cluster.Snapshot().State().Spec.Source)
}

func (m *siteMove) run(ctx context.Context) (*api.Outcome, error) {
	move, err := m.mover.Prepare(ctx, m.verb, m.r, m.s, m.p)
	if err != nil {
		return nil, err
	}
	heir := move.Heirs[0]
	trip, err := m.expectBlock(ctx, m.s, heir.Node)
	if err != nil {
		return nil, err
	}
	if err := m.checkSetup(ctx, m.what(), m.s, heir.SiteCopy, m.p); err != nil {
		return nil, err
	}
	warnings, err := m.Verifier.VerifyMoves(ctx, m.r.Order, m.what(), m.p, inventory.Move{Service: m.s.Name, From: m.s.Active, To: heir.Node})
	if err != nil {
		return nil, err
	}
	if m.r.Plan {
		plan := m.plan(heir, trip)
		plan.Warnings = append(plan.Warnings, warnings...)
		return &api.Outcome{Service: m.s.Name, Plan: plan}, nil
	}
	return move.Run(ctx, trip)
}

// expectBlock makes sure that the heir has the current block of the service, and returns how long the call took.
func (m *siteMove) expectBlock(ctx context.Context, s *snapshot.Shared, heir string) (time.Duration, error) {
	block, asked := m.blocks.BlockOf(m.specText(), s.Name), time.Now()
	if err := m.Sites.Call(ctx, s.Peer, heir, callExpect, site.Block{Service: s.Name, Text: block}, nil); err != nil {
		return 0, moves.SiteRefusal(m.what(), err)
	}
	return time.Since(asked), nil
}

func (m *siteMove) plan(heir *moves.Heir, trip time.Duration) *api.Plan {
	s, here, there := m.s, []string{m.Self}, []string{heir.Node}
	release := api.Step{Text: "release the ticket (errors until here roll back)", Who: here, TookMs: api.Ms(trip)}
	start := api.Step{Text: "start " + s.Name + " with the addresses of " + s.Peer, Who: there}
	p := &api.Plan{Order: fmt.Sprintf("%s, %s to %s", m.what(), s.Holder, s.Peer), ExpectedMs: api.NotKnown, OutageMs: api.NotKnown,
		Risk: survey.WithRegions(heir.Risk, s.Spec), Warnings: heir.Warnings}
	if heir.Why != "" {
		p.Warnings = append(p.Warnings, heir.Why)
	}
	if !survey.HasVolumes(s) && s.Active != "" {
		p.OutageMs = 0
		services.AddOutage(p, s.Name, forecast.Of(m.Services.History(), s.Name, forecast.SiteSwitchover))
		p.Steps = numbered([]api.Step{{Text: "stop " + s.Name + " gracefully", Who: here}, release, start})
		return p
	}
	if !heir.Live {
		p.Steps = numbered([]api.Step{{Text: "make sure that " + s.Name + " is stopped at " + s.Holder, Who: here}, release, start})
		return p
	}
	send := api.Step{Text: fmt.Sprintf("send the %s that the replica is missing", human.Bytes(heir.LagBytes)), Who: here}
	last := api.Step{Text: "make the last write durable at " + s.Peer, Who: there}
	behind, gain := heir.AgeMs < 0 || heir.AgeMs.D() > peers.SilentAfter, heir.LineRate-heir.WriteRate
	if behind && gain > 0 {
		send.TookMs = api.Ms(time.Duration(heir.LagBytes/gain) * time.Second)
	}
	f := forecast.Of(m.Services.History(), s.Name, forecast.SiteSwitchover)
	p.OutageMs = 0
	if outage := services.AddOutage(p, s.Name, f); outage > 0 && (!behind || gain > 0) {
		p.ExpectedMs = send.TookMs + outage
	}
	if !s.Spec.Hot() {
		p.Warnings = append(p.Warnings, "the outage also depends on how much "+s.Name+" writes when it stops. If it is a database, run a checkpoint first")
	}
	p.Steps = numbered([]api.Step{send, {Text: "stop " + s.Name + " gracefully", Who: here, TookMs: api.Ms(f.Stop)}, last, release, start})
	return p
}

const regionsStay = "memory regions are not replicated to the other site, so the service starts there from its files"
