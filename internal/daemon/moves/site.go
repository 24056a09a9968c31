package moves

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// The active node runs a planned move between sites:
//
//  1. It chooses a node at the other site, the heir, and waits until its replica has nearly caught up.
//  2. It gives up the ticket. The service stops, and the heir's replica makes the last write durable.
//  3. It releases the ticket. Until then, any error restores the service.
//  4. The heir takes the ticket, and starts the service. If the heir fails, Resume continues or reverses the move.
//
// No step has a fixed time limit: each waits while the replica advances. Any node of the owning site
// can move a service that does not run. The replicas are compared then, because nothing feeds them.
const (
	// NearEnough is the replication lag beyond which the last writes would lengthen the outage.
	NearEnough = 500 * time.Millisecond

	takerWithin = 15 * time.Second // a site that has just started, or given the service up, needs a moment

	seeStatus   = "hanode site status"
	tryAgain    = "run the command again"
	tryWhenIdle = "run the command again when the write load is lower, " +
		"or give replication more WAN bandwidth (max_rate, compress)"
)

// SiteMove is a planned move to the other site, with its heirs chosen. Nothing has changed before Run.
type SiteMove struct {
	Unit  survey.Unit // one service, or the members of its group that this site owns
	Heirs []*Heir     // for each of them

	*SiteMover
	verb  string
	r     api.SiteMoveRequest
	s     *snapshot.Shared // the service that the request names
	p     api.Progress
	began time.Time

	failedThere bool // the other site has taken the services, but could not start them
}

// Prepare waits until the other site can take a service, or its group if it has one. verb is "switchover" or
// "failback". For a plan, it waits only briefly.
func (sm *SiteMover) Prepare(ctx context.Context, verb string, r api.SiteMoveRequest, s *snapshot.Shared,
	p api.Progress) (*SiteMove, error) {
	m := &SiteMove{SiteMover: sm, verb: verb, r: r, s: s, p: p, began: sm.clock.Now()}
	if l := s.Lock; l != nil && l.Rewinding != "" { // the log would refuse the Give (R9)
		return nil, m.refuse(l.Rewinding+" is being rewound", "wait until the rewind has finished; if its node has failed, follow the remedy in hanode status")
	}
	prepare := m.prepareService
	if s.Group != "" {
		prepare = m.prepareGroup
	}
	if err := prepare(ctx); err != nil {
		return nil, err
	}
	return m, nil
}

// Run moves the services, and waits until they run at the other site. trip is the time of one call to that site.
// Once they are stopping, the move ends one way or the other, even if ctx is canceled.
func (m *SiteMove) Run(ctx context.Context, trip time.Duration) (*api.Outcome, error) {
	run, what := m.runService, "service"
	if m.s.Group != "" {
		run, what = m.runGroup, "group"
	}
	if _, busy := m.leaving.LoadOrStore(m.s.Unit(), true); busy {
		return nil, m.refuse("another command is already moving the "+what, seeStatus)
	}
	defer m.leaving.Delete(m.s.Unit())
	serving := m.restorable(ctx)
	out, err := run(ctx, trip)
	if m.failedThere && len(serving) > 0 {
		err = m.rollBack(context.WithoutCancel(ctx), *api.AsError(err), serving)
	}
	return out, err
}

// restorable returns the services that serve clients here, or nil if a return would not help because one has failed.
// Rollbacks cannot alternate forever, because a node refuses a move while it runs another.
func (m *SiteMove) restorable(ctx context.Context) (serving []string) {
	if m.Ops.SiteSwitchover == nil || m.r.AcceptLoss {
		return nil
	}
	st, err := m.env.Status(ctx, api.StatusQuery{Local: true})
	if err != nil {
		return nil
	}
	for _, s := range m.Unit {
		switch v := st.Service(s.Name); {
		case v != nil && v.State == api.StateActive:
			serving = append(serving, s.Name)
		case v == nil || v.State != api.StateStopped:
			return nil
		}
	}
	return serving
}

// rollBack requests an ordinary site switchover to this site, which cannot lose data.
func (m *SiteMove) rollBack(ctx context.Context, failure api.Error, serving []string) error {
	subject, home := survey.Subject(m.s), m.s.Holder
	commit.TellStep(m.p, "%s is not healthy at %s; moving it back to %s", subject, m.s.Peer, home)
	r := api.SiteMoveRequest{Order: api.Order{Who: m.r.Who, Reason: rollbackOf + "the " + m.what(), SkipVerify: m.r.SkipVerify},
		Service: m.s.Name, To: home, KeepStopped: len(serving) < len(m.Unit)}
	for began := m.clock.Now(); ; {
		_, err := m.Ops.SiteSwitchover(ctx, r, m.p)
		if err == nil {
			_, err = m.Served(ctx, serving[len(serving)-1], "rollback", 0, nil)
		}
		if err == nil {
			return &api.Error{Code: api.CodeFailed, What: m.what() + " failed and was rolled back",
				Why: fmt.Sprintf("%s was not healthy at %s: %s. Clients are served again at %s", subject, m.s.Peer, cmp.Or(failure.Why, failure.What), home),
				Do:  "fix the cause at " + m.s.Peer + ", then " + tryAgain}
		}
		if cause := api.AsError(err); cause.Code != api.CodeRefused || m.since(began) > moveBackWithin || m.clock.Sleep(ctx, time.Second) != nil {
			failure.Why, failure.Do = strings.TrimPrefix(failure.Why+". The rollback failed too: "+summary(cause), ". "), seeStatus
			return &failure
		}
	}
}

// SiteCommand names a command for messages, as in "site switchover of db".
func SiteCommand(verb string, s *snapshot.Shared) string {
	return "site " + verb + " of " + survey.Subject(s)
}

// SiteRefusal converts an error of the other site, or of a ticket, into the refusal of a command.
func SiteRefusal(what string, err error) error {
	var r *site.Refused
	if errors.As(err, &r) {
		return api.Refusal(what+" refused", r.Why, r.Do)
	}
	return api.Refusal(what+" refused", err.Error(), "fix the cause and run the command again")
}

func (m *SiteMove) what() string { return SiteCommand(m.verb, m.s) }

func (m *SiteMove) refuse(why, do string) error { return api.Refusal(m.what()+" refused", why, do) }

func (m *SiteMove) order(s *snapshot.Shared) tickets.Order {
	return tickets.Order{Service: s.Name, Who: m.r.Who, Reason: m.r.Reason}
}

func (m *SiteMove) prepareService(ctx context.Context) error {
	heir, err := m.chooseHeir(ctx)
	if err == nil && !m.r.Plan && heir.Live {
		var waited bool
		if waited, err = m.awaitNeighbours(ctx, heir.Node); err == nil && waited {
			heir, err = m.chooseHeir(ctx) // the preferred node may be ready now
		}
	}
	m.Unit, m.Heirs = survey.Unit{m.s}, []*Heir{heir}
	return err
}

func (m *SiteMove) runService(ctx context.Context, trip time.Duration) (*api.Outcome, error) {
	s, heir := m.s, m.Heirs[0]
	complete, err := m.bringNear(ctx, heir)
	if err != nil {
		return nil, err
	}
	ctx = context.WithoutCancel(ctx)
	stopping, stopped := m.watchHandOver(ctx, heir.Node)
	take, lost, err := m.release(stopping, heir.Node, complete)
	if stopped(); err != nil {
		return nil, err
	}
	ctx, cancel := m.clock.WithTimeout(ctx, 2*m.env.Patience(s.Name))
	defer cancel()
	take.Elapsed, take.Running = take.Elapsed+trip/2, heir.Live || !survey.HasVolumes(s) && s.Active != ""
	commit.TellStep(m.p, "%s is released; %s is starting it on %s", s.Name, s.Peer, heir.Node)
	out, err := m.callHeir(ctx, CallTake, take)
	if err != nil {
		return nil, err
	}
	if take.Running {
		m.noteOutage(ctx, s.Name, s.Peer, out.ReadyMs)
	}
	return m.completed(out, lost), nil
}

// handed is what the heir has of a service that has stopped.
type handed struct {
	last cluster.Position // the service's last operation, if the heir has it
	risk api.Risk         // what the volumes may lose
}

// completion is called after the service has stopped. It returns what the heir has, or why the service must not move.
type completion func(context.Context) (handed, error)

// bringNear waits until the heir has nearly caught up, and begins the handover.
func (m *SiteMove) bringNear(ctx context.Context, heir *Heir) (completion, error) {
	if !heir.Live {
		return func(ctx context.Context) (handed, error) { return m.compareAgain(ctx, heir.Node) }, nil
	}
	replica, _ := m.sites.Replica(m.s.Name)
	if replica == nil {
		return nil, m.refuse("the service is being restarted for a new spec", tryAgain)
	}
	commit.TellStep(m.p, "waiting for the replica of %s on %s to catch up", m.s.Name, heir.Node)
	for {
		err := m.awaitNear(ctx, replica, heir.Node)
		if err == nil {
			break
		}
		// The wait continues only while the lag shrinks.
		k := m.fedCopy(ctx, heir.Node)
		if k == nil || k.LineRate <= k.WriteRate || ctx.Err() != nil {
			do := "run the command again when hanode site status shows that the replica has caught up"
			if k != nil && k.State == "behind" && k.LineRate < k.WriteRate {
				do = tryWhenIdle
			}
			return nil, m.refuse(err.Error(), do)
		}
		commit.TellStep(m.p, "%v", err)
	}
	self, before := m.lockNow()
	done := replica.HandTo(heir.Node)
	return func(ctx context.Context) (handed, error) {
		last, err := done()
		if _, after := m.lockNow(); err == nil && !after.VacatedBy(self, &before) {
			return m.compareAgain(ctx, heir.Node) // another tenure may have followed the one that was handed over
		}
		return handed{last: last, risk: api.RiskOf(claim.Target{HasLastWrite: claim.Current(err == nil)}.Risk())}, err
	}, nil
}

// lockNow returns this node's number and the service's lock. Both are zero if the service is unknown.
func (m *SiteMove) lockNow() (cluster.MemberNo, lock.Service) {
	now := m.env.Snapshot()
	if s := now.State().ServiceByName(m.s.Name); s != nil {
		return now.Self(), s.Lock
	}
	return 0, lock.Service{}
}

// awaitNear waits for at most takerWithin until a remote replica is recent and has no backlog.
func (m *SiteMove) awaitNear(ctx context.Context, replica Replica, node string) error {
	ctx, cancel := m.clock.WithTimeout(ctx, takerWithin)
	defer cancel()
	for began := m.clock.Now(); ; {
		if err := replica.Near(ctx, node, NearEnough); err != nil {
			return err
		}
		k := m.fedCopy(ctx, node)
		if k == nil || !hasBacklog(k) {
			return nil
		}
		if m.clock.Sleep(ctx, NearEnough/5) != nil || m.since(began) >= takerWithin {
			return fmt.Errorf("the replica on %s is %s behind", node, human.Bytes(k.LagBytes))
		}
	}
}

// fedCopy returns a remote replica as this node sees it, or nil.
func (m *SiteMove) fedCopy(ctx context.Context, node string) *api.SiteCopy {
	return survey.Views{m.self: m.sites.OwnView(ctx)}.CopyOf(m.self, m.s.Name, node)
}

// hasBacklog reports whether a replica is missing more than the link has transferred in two seconds. Just after a burst
// of writes, its age does not show that yet. The measured rate of an idle link says nothing, so a small amount is allowed.
func hasBacklog(k *api.SiteCopy) bool { return k.LagBytes > max(1<<20, 2*k.LineRate) }

// watchHandOver reports the progress of the last writes. The context ends when nothing has advanced
// for twice as long as the service may take to stop.
func (m *SiteMove) watchHandOver(parent context.Context, heir string) (_ context.Context, stop func()) {
	patience := 2 * m.env.Patience(m.s.Name)
	ctx, cancel := m.clock.WithCancel(parent)
	ended := make(chan struct{})
	m.clock.Go(func() {
		defer close(ended)
		defer cancel()
		advanced, reported := m.clock.Now(), int64(0)
		for m.since(advanced) < patience && m.clock.Sleep(ctx, 2*time.Second) == nil {
			replica, _ := m.sites.Replica(m.s.Name)
			if replica == nil {
				continue
			}
			if left, running := replica.HandOverLeft(); running && left != reported {
				advanced, reported = m.clock.Now(), left
				commit.TellStep(m.p, "%s is stopped; sending its last writes to %s, %s left", m.s.Name, heir, human.Bytes(left))
			}
		}
	})
	return ctx, func() {
		cancel()
		_ = m.clock.Wait(parent, ended) // parent is never canceled
	}
}

// release stops the service and releases its ticket. After an error this site keeps the service.
func (m *SiteMove) release(ctx context.Context, heir string, complete completion) (_ *Released, lost api.Risk, _ error) {
	s, o, began := m.s, m.order(m.s), m.clock.Now()
	commit.TellStep(m.p, "stopping %s at %s", s.Name, s.Holder)
	given, err := m.tickets.Give(ctx, o)
	if err != nil {
		_, _ = complete(ctx) // ends the handover
		return nil, lost, SiteRefusal(m.what(), err)
	}
	has, err := complete(ctx)
	var words []ticket.Word
	if err == nil {
		o.Decision = m.decision(s, heir, has, began)
		words, err = m.tickets.Release(ctx, given, tickets.Part{Order: o, Node: heir})
	}
	if err != nil {
		return nil, lost, m.takeBack(ctx, given, began, err)
	}
	take := m.released(words[0], *o.Decision, began)
	return &take, survey.WithRegions(has.risk, s.Spec), nil
}

// stopped is the part of a decision that is the same however the move ends.
func (m *SiteMove) stopped(s *snapshot.Shared, began time.Time) *state.Decision {
	return &state.Decision{Kind: "site-" + m.verb, Service: s.Name, From: s.Holder, To: s.Peer,
		OrderedBy: m.r.Who, Reason: m.r.Reason, Steps: []state.Step{
			{Kind: state.StepOther, What: "stop started", Who: m.self},
			{Us: m.since(began).Microseconds(), Kind: state.StepReleased, What: "service stopped", Who: m.self},
		}}
}

// decision records the release of a service that has stopped.
func (m *SiteMove) decision(s *snapshot.Shared, heir string, has handed, began time.Time) *state.Decision {
	d := m.stopped(s, began)
	d.Outcome, d.Lost = "done", has.risk.Text
	d.Sentence = fmt.Sprintf("%s moved %s from %s to %s", m.r.Who, s.Name, s.Holder, s.Peer)
	if !has.risk.None() {
		d.Sentence += fmt.Sprintf(", and accepted that %s may be missing acknowledged writes", heir)
		d.Values = survey.PossibleLossValue(has.risk)
		return d
	}
	if d.NoteRelease(s.Term, has.last); survey.HasVolumes(s) {
		d.Sentence += fmt.Sprintf(" after %s had received every write", heir)
	}
	return d
}

func (m *SiteMove) released(word ticket.Word, d state.Decision, began time.Time) Released {
	m.addStep(&d, began, "released to "+m.s.Peer)
	return Released{Word: word, Decision: d, Elapsed: m.since(began)}
}

// takeBack cancels a move that has failed before its release, and returns the error for the operator.
func (m *SiteMove) takeBack(ctx context.Context, given *tickets.Move, began time.Time, cause error) error {
	s, o, d := m.s, m.order(m.Unit[0]), m.stopped(m.Unit[0], began)
	d.Outcome, d.Lost, o.Decision = "restored", api.NoReplicaAffected.Text, d
	d.Sentence = fmt.Sprintf("%s stays at %s, because the move that %s requested to %s failed: %v",
		survey.Subject(s), s.Holder, m.r.Who, s.Peer, cause)
	switch back := m.tickets.TakeBack(ctx, given, o); {
	case errors.Is(back, tickets.ErrSuperseded):
		return SiteRefusal(m.what(), back)
	case back != nil:
		return &api.Error{Code: api.CodeFailed, What: m.what() + " failed partway through",
			Why: fmt.Sprintf("%v; the rollback also failed: %v", cause, back),
			Do: "one of the sites should start the service automatically. " +
				"If it stays down, hanode status shows the command that starts it"}
	}
	return &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%s failed, and %s keeps the service", m.what(), s.Holder),
		Why: cause.Error(), Do: "check hanode site status, then run the command again"}
}

// callHeir asks the other site to start what was released, and waits until it runs.
func (m *SiteMove) callHeir(ctx context.Context, kind string, request any) (*api.Outcome, error) {
	var remote RemoteOutcome
	if err := m.sites.Call(ctx, m.s.Peer, m.Heirs[0].Node, kind, request, &remote); err != nil {
		if out, err := m.awaitResumed(ctx, err); out != nil || err != nil {
			return out, err
		}
		return nil, &api.Error{Code: api.CodeFailed, Why: err.Error(),
			What: fmt.Sprintf("%s was released to %s, which has not confirmed the takeover", survey.Subject(m.s), m.s.Peer),
			Do: fmt.Sprintf("%s starts the service when it learns of the release. "+
				"If the service stays down, hanode status shows the command that starts it", m.s.Peer)}
	}
	if remote.Err != nil {
		m.failedThere = remote.Err.Code == api.CodeFailed // after a timeout, they may still be starting
		return nil, remote.Err
	}
	return remote.Out, nil
}

// completed adds to the other site's outcome what only this site knows.
func (m *SiteMove) completed(out *api.Outcome, lost api.Risk) *api.Outcome {
	out.Decision, out.TookMs = m.sites.LastSiteMove(m.s.Name), api.Ms(m.since(m.began))
	if !lost.None() {
		out.Lost, out.Text = &lost, out.Text+". Potential data loss: "+lost.Text
	}
	return out
}
