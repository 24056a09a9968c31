package moves

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

const (
	byPolicy = "policy"
	// resumedWithin is how long a command that has lost its target waits for Resume.
	resumedWithin = 30 * time.Second
)

// Resume continues or reverses a move that has stalled between its Release and its first Grant (T18). It uses only
// the heir, or a replica that is proven to have the last write, and does nothing if there is none.
func (m *SiteMover) Resume(ctx context.Context, service string) error {
	all := m.sites.Survey(ctx)
	shared := m.sites.SharedNow()
	s := snapshot.SharedNamed(shared, service)
	if s == nil || !s.Lock.Quorum {
		return nil
	}
	u := survey.UnitOf(shared, s)
	if s.State == api.SiteAway {
		return m.takeReleased(ctx, all, u.In(api.SiteAway))
	}
	stranded := u.Where(func(s *snapshot.Shared) bool {
		k := all.Best(s, all.UsableSpares(s))
		_, planned := all.ReleasedAt(s.Name, s.Term-1)
		return planned && s.Lock.NeverServed && !all.WillServe(s.Name, s.Lock) && k != nil && all.Complete(s, k)
	})
	if len(stranded) == 0 || len(u.In(api.SiteHere)) < len(u) {
		return nil
	}
	why := fmt.Sprintf("no node at %s could start %s after the site switchover", s.Holder, stranded[0].Name)
	r := api.SiteMoveRequest{Order: api.Order{Who: byPolicy, Reason: why}, Service: service, To: s.Peer}
	back, err := m.Prepare(ctx, "switchover", r, s, nil)
	if err == nil {
		_, err = back.Run(ctx, 0)
	}
	return err
}

// takeReleased takes tickets that neither site holds. The old site does so only if the new one cannot.
func (m *SiteMover) takeReleased(ctx context.Context, all survey.Views, u survey.Unit) error {
	s, own := u[0], m.sites.Own()
	if slices.ContainsFunc(u, func(o *snapshot.Shared) bool { return o.Ticket.Heir == "" || o.Ticket.Phase != s.Ticket.Phase }) {
		return nil
	}
	nodes, returns := successors(all, u, own), s.Ticket.Phase == ticket.Released
	if returns && (!all.Unheld(s) || all.LacksQuorum(s.Peer) || successors(all, u, s.Peer) != nil) || nodes == nil {
		return nil
	}
	var parts []tickets.Part
	for i, s := range u {
		word := s.Ticket.Word()
		d := &state.Decision{Kind: "site-switchover", Service: s.Name, From: s.Peer, To: own, OrderedBy: byPolicy, Outcome: "done"}
		switch {
		case returns:
			d.Sentence = fmt.Sprintf("%s took %s back because no node at %s could complete the switchover", own, s.Name, s.Peer)
		case nodes[i] != word.Heir:
			d.Sentence = fmt.Sprintf("%s took over %s on %s because %s could not complete the switchover from %s", own, s.Name, nodes[i], word.Heir, s.Peer)
		default:
			d.Sentence = fmt.Sprintf("%s took over %s because %s had started a switchover to %s, but the final step of that command did not arrive", own, s.Name, s.Peer, word.Heir)
		}
		last, lossless := all.ReleasedAt(s.Name, s.Term)
		k := all.CopyOf(nodes[i], s.Name, nodes[i])
		complete := lossless && k != nil && survey.PositionOf(k) == last
		risk := claim.Target{HasLastWrite: claim.Current(complete), NoVolumes: claim.Current(!survey.HasVolumes(s))}.Risk()
		if d.Lost = risk.String(); complete {
			d.NoteRelease(s.Term, last)
		} else if !risk.None() {
			d.Lost = fmt.Sprintf("unknown, because %s has not confirmed that %s has the last write (see hanode explain %s there)", s.Peer, nodes[i], s.Name)
			d.Values = survey.PossibleLossValue(api.RiskOf(risk))
		}
		parts = append(parts, tickets.Part{Order: tickets.Order{Service: s.Name, Who: byPolicy, Decision: d}, Node: nodes[i], Basis: tickets.Basis{Released: &word}})
	}
	return m.inherit(ctx, parts...)
}

// successors chooses a node at a site for each released service, preferably its heir. It returns nil if one is missing.
func successors(all survey.Views, u survey.Unit, site string) (nodes []string) {
	var among survey.Unit
	for _, s := range u {
		only, heir := *s, s.Ticket.Heir
		only.SpareNodes = nil
		if last, ok := all.ReleasedAt(s.Name, s.Term); ok {
			only.SpareNodes = all.NodesWith(site, s.Name, last)
		} else if slices.Contains(all.NodesAt(site), heir) {
			only.SpareNodes = []string{heir}
		}
		if i := slices.Index(only.SpareNodes, heir); i > 0 {
			only.SpareNodes[0], only.SpareNodes[i] = heir, only.SpareNodes[0]
		}
		among = append(among, &only)
	}
	copies, _ := all.Takers(among, func(*snapshot.Shared) bool { return true })
	for _, k := range copies {
		nodes = append(nodes, k.Node)
	}
	return nodes
}

// awaitResumed reports where the services run after the call to the heir has failed. Both results are nil if that is unknown.
func (m *SiteMove) awaitResumed(ctx context.Context, cause error) (*api.Outcome, error) {
	s, heir := m.s, m.Heirs[0].Node
	commit.TellStep(m.p, "%s has not confirmed the takeover; waiting for another node", heir)
	for began := m.clock.Now(); m.since(began) < resumedWithin && m.clock.Sleep(ctx, time.Second) == nil; {
		all := m.sites.Survey(ctx)
		runsAt := func(site string) bool {
			return !slices.ContainsFunc(m.Unit, func(s *snapshot.Shared) bool { return servingNode(all, site, s.Name) == "" })
		}
		switch {
		case runsAt(s.Peer):
			return &api.Outcome{Service: s.Name, From: s.Holder, To: s.Peer, OutageMs: api.NotKnown, ReadyMs: api.NotKnown,
				Text: fmt.Sprintf("%s is active on %s at %s, although the connection to %s failed during the move", survey.Subject(s), servingNode(all, s.Peer, s.Name), s.Peer, heir),
				Next: []string{seeStatus, "hanode explain " + s.Name}}, nil
		case runsAt(s.Holder):
			return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%s failed, and the service has returned to %s", m.what(), s.Holder),
				Why: fmt.Sprintf("%s did not take over: %v", heir, cause), Do: "check hanode site status, then run the command again"}
		case len(all.NodesAt(s.Peer)) == 0:
			return nil, nil
		}
	}
	if ctx.Err() != nil {
		return nil, nil
	}
	return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%s was released to %s, which has not confirmed that it is running", survey.Subject(s), s.Peer),
		Why: fmt.Sprintf("the connection to %s failed during the move. %s is reachable, but has not completed the start within %v", heir, s.Peer, resumedWithin),
		Do:  fmt.Sprintf("check power and network on %s. hanode status at %s shows what is down, and the command that starts it", heir, s.Peer)}
}

// servingNode returns the node of a site that reports that it runs a service, or "".
func servingNode(all survey.Views, site, service string) string {
	for _, node := range all.NodesAt(site) {
		if v := all.ServiceOf(node, service); v.Active == node && v.Serving != nil && v.Serving.State == api.StateActive {
			return node
		}
	}
	return ""
}
