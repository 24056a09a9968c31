package moves

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// The members of a group may be active on different nodes, so any node of the owning site runs the move:
//
//  1. It chooses a node at the other site for each member, and waits until those replicas are close.
//  2. It gives up all tickets in one log entry. The members stop in reverse order, and send their last writes.
//  3. It compares the replicas, as for a service that is not running, and releases all tickets in one entry.
//  4. A node of the other site takes all tickets in one entry. The members start in order.

// prepareGroup waits until the other site can take every member.
func (m *SiteMove) prepareGroup(ctx context.Context) (err error) {
	within, peer := takerWithin, m.s.Peer
	owned := func(s *snapshot.Shared) bool { return s.State != api.SiteAway }
	m.Heirs, err = commit.PersistOn(ctx, m.clock, m.p, func() ([]*Heir, error) {
		asked := m.clock.Now()
		all := m.surveyGroup(ctx)
		m.Unit = survey.UnitOf(m.sites.SharedNow(), m.s).Where(owned)
		switch {
		case len(m.Unit) == 0:
			return nil, m.refuse("the group has left this site", seeStatus)
		case len(all.NodesAt(peer)) == 0:
			return nil, commit.Passing(m.refuse(peer+" is unreachable", seeStatus), peer, commit.PassesWithin)
		case m.r.Plan:
			within = commit.PassesWithin
		case slices.ContainsFunc(m.Unit, func(s *snapshot.Shared) bool { return s.Active != "" && all.Advancing(s) }):
			within = m.since(m.began) + takerWithin
		}
		return m.groupHeirs(all, asked, within)
	})
	return err
}

// surveyGroup asks all nodes. With KeepStopped, a replica is usable although its service is stopped at the other site.
func (m *SiteMove) surveyGroup(ctx context.Context) survey.Views {
	all := m.sites.Survey(ctx)
	if !m.r.KeepStopped {
		return all
	}
	for _, node := range all.NodesAt(m.s.Peer) {
		for _, name := range m.s.GroupMembers {
			k, l := all.CopyOf(node, name, node), all.ServiceOf(node, name).Lock
			if k == nil || k.State == "resync" || k.State == "unknown" || l == nil || l.Unbar == nil || l.LastActive != "" {
				continue
			}
			if c, _ := l.Unbar.Operation(); isStart(c.Request) {
				k.Unable = ""
			}
		}
	}
	return all
}

func isStart(request any) bool {
	r, ok := request.(api.ServiceRequest)
	return ok && r.Action == api.ActionStart
}

// groupHeirs chooses the heirs from one survey. within is how long to wait for replicas that are not ready.
func (m *SiteMove) groupHeirs(all survey.Views, asked time.Time, within time.Duration) (heirs []*Heir, err error) {
	mayLose := m.mayLose(m.began)
	unfed := func(s *snapshot.Shared) bool { return mayLose || s.Active == "" }
	copies, whyNot := all.Takers(m.Unit, unfed)
	if copies == nil {
		err := m.refuse(fmt.Sprintf("%s cannot take over the group: %s", m.s.Peer, whyNot),
			"fix the cause, or wait until hanode site status shows that all replicas there are replicating")
		return nil, commit.Passing(err, whyNot, within)
	}
	heirs = make([]*Heir, len(m.Unit))
	for i, s := range m.Unit {
		switch k := copies[i]; {
		case s.Active != "" && k.State == "follows" && !hasBacklog(k),
			s.Active != "" && m.r.Plan && (k.State == "follows" || k.State == "behind"):
			heirs[i] = liveHeir(k)
		case !unfed(s):
			err := m.refuse(fmt.Sprintf("the replica of %s on %s has not caught up", s.Name, k.Node), tryWhenIdle)
			return nil, commit.Passing(err, "the replica of "+s.Name+" to catch up", within)
		default:
			if heirs[i], err = m.unfedHeir(s.Name, all, asked, k.Node); err != nil {
				return nil, err
			}
		}
	}
	return heirs, nil
}

func (m *SiteMove) runGroup(ctx context.Context, trip time.Duration) (*api.Outcome, error) {
	var patience time.Duration
	for _, s := range m.Unit {
		patience += 2 * m.env.Patience(s.Name)
	}
	ctx = context.WithoutCancel(ctx)
	takes, lost, err := m.releaseGroup(ctx, patience)
	if err != nil {
		return nil, err
	}
	for i := range takes {
		takes[i].Elapsed += trip / 2
	}
	ctx, cancel := m.clock.WithTimeout(ctx, patience)
	defer cancel()
	commit.TellStep(m.p, "group %s is released; %s is starting it", m.s.Group, m.s.Peer)
	out, err := m.callHeir(ctx, CallTakeGroup, takes)
	if err != nil {
		return nil, err
	}
	out.Service, out.Decisions = m.s.Name, nil
	for i, s := range m.Unit {
		if out.Decisions = append(out.Decisions, m.sites.LastSiteMove(s.Name)); takes[i].Running {
			m.noteOutage(ctx, s.Name, s.Peer, out.ReadyMs)
		}
	}
	return m.completed(out, lost), nil
}

// releaseGroup stops the members and releases their tickets. After an error this site keeps all of them.
func (m *SiteMove) releaseGroup(ctx context.Context, patience time.Duration) (takes []Released, lost api.Risk, _ error) {
	began := m.clock.Now()
	commit.TellStep(m.p, "stopping %s at %s in reverse order", survey.Subject(m.s), m.s.Holder)
	var orders []tickets.Order
	for _, s := range m.Unit {
		orders = append(orders, m.order(s))
	}
	stopping, cancel := m.clock.WithTimeout(ctx, patience)
	defer cancel()
	given, err := m.tickets.Give(stopping, orders...)
	if err != nil && (given == nil || stopping.Err() == nil) {
		return nil, lost, SiteRefusal(m.what(), err)
	}
	var has []handed
	if err == nil {
		has, err = m.compareGroup(stopping)
	}
	var parts []tickets.Part
	var risks []api.Risk
	for i, h := range has {
		orders[i].Decision = m.decision(m.Unit[i], m.Heirs[i].Node, h, began)
		parts, risks = append(parts, tickets.Part{Order: orders[i], Node: m.Heirs[i].Node}), append(risks, h.risk)
	}
	var words []ticket.Word
	if err == nil {
		words, err = m.tickets.Release(ctx, given, parts...)
	}
	if err != nil {
		return nil, lost, m.takeBack(ctx, given, began, err)
	}
	for i, word := range words {
		take := m.released(word, *orders[i].Decision, began)
		take.Running = m.Unit[i].Active != ""
		takes = append(takes, take)
	}
	return takes, m.Unit.Loss(risks), nil
}

// compareGroup returns what each heir has, after all members have stopped. It refuses a loss that was not accepted.
func (m *SiteMove) compareGroup(ctx context.Context) ([]handed, error) {
	return commit.PersistOn(ctx, m.clock, m.p, func() (has []handed, _ error) {
		asked := m.clock.Now()
		all := m.surveyGroup(ctx)
		for i, s := range m.Unit {
			h, err := m.unfedHeir(s.Name, all, asked, m.Heirs[i].Node)
			if _, passes := commit.Passes(err); passes && all.Restarting(s) {
				err = commit.Passing(err, "the replicas of "+s.Name+" to report their last write", decide.GroupComparesFor)
			}
			if err != nil {
				return nil, err
			}
			has = append(has, h.handed())
		}
		return has, nil
	})
}
