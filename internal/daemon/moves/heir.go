package moves

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// resyncStall is how long a planned move waits for a resync that reports no progress. Some of its
// phases, such as an undo, report none.
const resyncStall = 5 * time.Minute

// Heir is the replica at the other site whose node is to serve.
type Heir struct {
	*api.SiteCopy
	Live     bool     // the service is running, and the replica gets its last writes after the stop
	Risk     api.Risk // what the volumes may lose
	Warnings []string
}

// liveHeir is a replica that follows a running service. Its risk is a forecast, which the move replaces after the stop.
func liveHeir(k *api.SiteCopy) *Heir {
	return &Heir{SiteCopy: k, Live: true, Risk: api.RiskOf(claim.Target{AwaitsLastWrite: claim.Current(true)}.Risk())}
}

func (h *Heir) handed() handed { return handed{last: survey.PositionOf(h.SiteCopy), risk: h.Risk} }

// feeds reports whether this node serves the service's data, and so can hand the last writes over.
func (m *SiteMove) feeds() bool {
	replica, active := m.sites.Replica(m.s.Name)
	return survey.HasVolumes(m.s) && replica != nil && active && replica.Leads()
}

// mayLose reports whether the move may use a replica that does not follow a running service. Even if the operator
// accepts a loss, the replica first gets the time to reconnect.
func (m *SiteMove) mayLose(began time.Time) bool {
	return m.r.AcceptLoss && (m.r.Plan || m.since(began) > takerWithin/2)
}

// chooseHeir waits for a replica that can take the service. It prefers one that loses nothing.
func (m *SiteMove) chooseHeir(ctx context.Context) (*Heir, error) {
	s, began, within := m.s, m.clock.Now(), commit.PassesWithin
	advanced, resynced := began, int64(0)
	disconnected := func(k api.SiteCopy) bool { return k.State != "follows" && k.State != "behind" }
	gaining := func(k api.SiteCopy) bool { return k.LineRate > k.WriteRate }
	return commit.PersistOn(ctx, m.clock, m.p, func() (*Heir, error) {
		asked := m.clock.Now()
		all, feeds := m.sites.Survey(ctx), m.feeds()
		k, whyNot := all.Taker(s, !feeds)
		switch {
		case k != nil && !feeds:
			return m.unfedHeir(s.Name, all, asked, "")
		case k != nil && k.Node != s.SpareNodes[0] && all[s.SpareNodes[0]] != nil && m.since(began) < commit.PassesWithin/2:
			return nil, commit.Passing(errors.New(whyNot), "the preferred node "+s.SpareNodes[0], math.MaxInt64)
		case k != nil:
			return liveHeir(k), nil
		case len(all.NodesAt(s.Peer)) == 0:
			return nil, commit.Passing(m.refuse(s.Peer+" is unreachable", seeStatus), s.Peer, within)
		}
		switch {
		case m.r.Plan:
		case all.CatchingUp(s):
			if now := m.resyncProgress(); now != resynced || slices.ContainsFunc(all.Spares(s), gaining) {
				advanced, resynced = m.clock.Now(), now
			}
			within = min(m.since(began)+takerWithin, advanced.Sub(began)+resyncStall)
		case slices.ContainsFunc(all.Spares(s), disconnected):
			within = max(within, takerWithin)
		}
		if usable, _ := all.Taker(s, true); usable != nil && !all.CatchingUp(s) && m.mayLose(began) {
			return m.unfedHeir(s.Name, all, asked, "")
		}
		err := m.refuse(fmt.Sprintf("no node at %s can take over: %s", s.Peer, whyNot),
			"fix the cause, or wait until hanode site status shows that a replica there is replicating")
		return nil, commit.Passing(err, whyNot, within)
	})
}

func (m *SiteMove) resyncProgress() int64 {
	if replica, _ := m.sites.Replica(m.s.Name); replica != nil {
		return replica.ResyncProgress()
	}
	return 0
}

// unfedHeir chooses among replicas that will get no further writes; only names the one to use, if any.
// It refuses a loss that the operator has not accepted.
func (m *SiteMove) unfedHeir(service string, all survey.Views, asked time.Time, only string) (*Heir, error) {
	s := snapshot.SharedNamed(m.sites.SharedNow(), service)
	if s == nil || s.State == api.SiteAway {
		return nil, m.refuse("the service has left this site", seeStatus)
	}
	if l := s.Lock; l.Sticky && l.LastActive != "" && !l.LastActiveUp {
		return nil, m.refuse(l.LastActive+" is unreachable and may still be running the service without the witness",
			fmt.Sprintf("start %s, or power it off and run %s", l.LastActive, api.OpMemberRemove.Command(api.MemberRequest{Name: l.LastActive, VerifiedOff: []string{l.LastActive}})))
	}
	usable := slices.DeleteFunc(all.UsableSpares(s), func(k *api.SiteCopy) bool { return only != "" && k.Node != only })
	k := all.Best(s, usable)
	if k == nil {
		err := m.refuse("the replica at "+s.Peer+" can no longer take over", seeStatus)
		return nil, commit.Passing(err, s.Peer, commit.PassesWithin)
	}
	ownClock := survey.SiteClock{Known: true} // this site made the writes
	h := &Heir{SiteCopy: k, Risk: all.LossOf(s, k, asked, m.clock.Now(), ownClock)}
	local := survey.Newest(all.UsableAt(s.Holder, s.Name))
	if local != nil && !h.Risk.None() && survey.PositionOf(local).Compare(survey.PositionOf(k)) > 0 {
		h.Warnings = append(h.Warnings, fmt.Sprintf("the replica on %s at %s has newer writes than the one on %s. "+
			"They will not be part of the service's data", local.Node, s.Holder, k.Node))
	}
	if h.Risk.None() || m.r.AcceptLoss {
		return h, nil
	}
	do := fmt.Sprintf("if %s cannot run the service, use %s",
		s.Holder, api.OpSiteSwitchover.Command(api.SiteMoveRequest{Service: s.Name, To: s.Peer, AcceptLoss: true}))
	if s.Lock.Resting {
		do = fmt.Sprintf("the replica receives writes only while the service is running (hanode service start %s); %s",
			s.Name, do)
	}
	why := fmt.Sprintf("the replica of %s on %s may be missing the latest writes. Potential data loss: %s",
		s.Name, k.Node, h.Risk.Text)
	return nil, commit.Passing(m.refuse(why, do), "the volume server to restart", commit.PassesWithin)
}

// WouldRefuse returns the refusal of a switchover of a service that is down, judging by one survey. u is its unit.
func (sm *SiteMover) WouldRefuse(r api.SiteMoveRequest, s *snapshot.Shared, u survey.Unit, all survey.Views) (err error) {
	r.Plan = true
	m := &SiteMove{SiteMover: sm, verb: "switchover", r: r, s: s, began: sm.clock.Now()}
	m.Unit = u.Where(func(s *snapshot.Shared) bool { return s.State != api.SiteAway })
	if s.Group != "" {
		_, err = m.groupHeirs(all, m.began, 0)
	} else if s.Active == "" {
		_, err = m.unfedHeir(s.Name, all, m.began, "")
	}
	return err
}

// compareAgain checks an unfed heir after the log has barred further Grants: the service may have run
// since the heir was chosen.
func (m *SiteMove) compareAgain(ctx context.Context, node string) (handed, error) {
	h, err := commit.PersistOn(ctx, m.clock, m.p, func() (*Heir, error) {
		asked := m.clock.Now()
		return m.unfedHeir(m.s.Name, m.sites.Survey(ctx), asked, node)
	})
	if err != nil {
		return handed{}, err
	}
	return h.handed(), nil
}
