package sites

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// resyncStall is how long a planned move waits for a resync that reports no progress. Some of its
// phases, such as an undo, report none.
const resyncStall = 5 * time.Minute

// heir is the replica at the other site whose node is to serve.
type heir struct {
	*api.SiteCopy
	fed      bool     // the service runs here, and the replica gets its last writes after the stop
	risk     api.Risk // what the volumes may lose
	warnings []string
}

// feeds says whether this node serves the service's data, and so can hand the last writes over.
func (m *siteMove) feeds() bool {
	run := m.Local.Service(m.s.Name)
	return hasVolumes(m.s) && run != nil && run.Copies() != nil && run.IsActive() && run.Copies().Leads()
}

// chooseHeir waits for a replica that can take the service. It prefers one that loses nothing.
func (m *siteMove) chooseHeir(ctx context.Context) (*heir, error) {
	began, within := time.Now(), commit.PassesWithin
	advanced, resynced := began, int64(0)
	return commit.Persist(ctx, m.p, func() (*heir, error) {
		asked := time.Now()
		all, feeds := m.survey(ctx), m.feeds()
		k, whyNot := all.taker(m.s, !feeds)
		switch {
		case k != nil && !feeds:
			return m.unfedHeir(all, asked, "")
		case k != nil && k.Node != m.s.SpareNodes[0] && all[m.s.SpareNodes[0]] != nil && time.Since(began) < commit.PassesWithin/2:
			return nil, commit.Passing(errors.New(whyNot), "the preferred node "+m.s.SpareNodes[0], unlimitedCall)
		case k != nil:
			return &heir{SiteCopy: k, fed: true, risk: noLoss}, nil
		case len(all.nodesAt(m.s.Peer)) == 0:
			return nil, commit.Passing(api.Refusal(m.what()+" refused", m.s.Peer+" is unreachable", "hanode site status"), m.s.Peer, within)
		}
		switch {
		case m.r.Plan:
		case all.catchingUp(m.s):
			if now := m.resyncProgress(); now != resynced || all.gaining(m.s) {
				advanced, resynced = time.Now(), now
			}
			within = min(time.Since(began)+takerWithin, advanced.Sub(began)+resyncStall)
		case slices.ContainsFunc(all.spares(m.s), func(k api.SiteCopy) bool { return k.State != "follows" && k.State != "behind" }):
			within = max(within, takerWithin)
		}
		// A replica that does not follow a running service is used only after it has had the time to reconnect.
		if usable, _ := all.taker(m.s, true); usable != nil && m.r.AcceptLoss && !all.catchingUp(m.s) && (m.r.Plan || time.Since(began) > takerWithin/2) {
			return m.unfedHeir(all, asked, "")
		}
		err := api.Refusal(m.what()+" refused", fmt.Sprintf("no node at %s can take over: %s", m.s.Peer, whyNot), "fix the cause, or wait until hanode site status shows that a replica there is replicating")
		return nil, commit.Passing(err, whyNot, within)
	})
}

func (m *siteMove) resyncProgress() int64 {
	if run := m.Local.Service(m.s.Name); run != nil && run.Copies() != nil {
		return run.Copies().ResyncProgress()
	}
	return 0
}

// gaining says that some remote replica receives data faster than the service writes.
func (s survey) gaining(sv *snapshot.Shared) bool {
	return slices.ContainsFunc(s.spares(sv), func(k api.SiteCopy) bool { return k.LineRate > k.WriteRate })
}

// unfedHeir chooses among replicas that will get no further writes; only names the one to use, if any.
// It refuses a loss that the operator has not accepted.
func (m *siteMove) unfedHeir(all survey, asked time.Time, only string) (*heir, error) {
	s := snapshot.SharedNamed(m.sharedNow(), m.s.Name)
	if s == nil || s.State == api.SiteAway {
		return nil, api.Refusal(m.what()+" refused", "the service has left this site", "hanode site status")
	}
	if l := s.Lock; l.Sticky && l.LastActive != "" && !l.LastActiveUp {
		return nil, api.Refusal(m.what()+" refused", l.LastActive+" is unreachable and may still be running the service without the witness",
			fmt.Sprintf("start %s, or power it off and run hanode member remove %[1]s", l.LastActive))
	}
	usable := slices.DeleteFunc(all.usableSpares(s), func(k *api.SiteCopy) bool { return only != "" && k.Node != only })
	k := all.best(s, usable)
	if k == nil {
		return nil, commit.Passing(api.Refusal(m.what()+" refused", "the replica at "+s.Peer+" can no longer take over", "hanode site status"), s.Peer, commit.PassesWithin)
	}
	h := &heir{SiteCopy: k, risk: all.lossOf(s, k, asked, m.clockOf(s.Holder))}
	if local := newest(all.usableAt(s.Holder, s.Name)); local != nil && !h.risk.None() && positionOf(local).Compare(positionOf(k)) > 0 {
		h.warnings = append(h.warnings, fmt.Sprintf("the replica on %s at %s has newer writes than the one on %s. They will not be part of the service's data", local.Node, s.Holder, k.Node))
	}
	if h.risk.None() || m.r.AcceptLoss {
		return h, nil
	}
	do := fmt.Sprintf("if %s cannot run the service, use hanode site switchover %s --to %s --accept-loss", s.Holder, s.Name, s.Peer)
	if s.Lock.Resting {
		do = fmt.Sprintf("the replica receives writes only while the service is running (hanode service start %s); %s", s.Name, do)
	}
	refusal := api.Refusal(m.what()+" refused", fmt.Sprintf("the replica of %s on %s may be missing the latest writes. Potential data loss: %s", s.Name, k.Node, h.risk.Text), do)
	return nil, commit.Passing(refusal, "the volume server to restart", commit.PassesWithin)
}

// compareAgain checks an unfed heir after the log has barred further Grants: the service may have run
// since the heir was chosen.
func (m *siteMove) compareAgain(ctx context.Context, node string) (handed, error) {
	h, err := commit.Persist(ctx, m.p, func() (*heir, error) {
		asked := time.Now()
		return m.unfedHeir(m.survey(ctx), asked, node)
	})
	if err != nil {
		return handed{}, err
	}
	return handed{last: positionOf(h.SiteCopy), risk: h.risk}, nil
}
