// Package commit writes an operator's commands to the log. It checks that their plan is still current,
// explains a missing quorum, and retries operations that are refused for a temporary reason.
package commit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// Committer commits commands on behalf of operators.
type Committer struct{ Deps }

// riskOf is unknown unless a log entry is of a kind that leaves all replicas as they are. For the other kinds, the handler
// examines the replicas.
func riskOf(cmd *state.Command) api.Risk {
	harmless := cmd.MemberSet != nil && !cmd.MemberSet.Drain || cmd.Approval != nil && !cmd.Approval.Yes ||
		cmd.AckAlarm != nil || cmd.CheckPause != nil || cmd.OperatorSet != nil || cmd.Level != nil
	return api.RiskOf(claim.Command{LeavesReplicas: claim.Current(harmless)}.Risk())
}

// CommitOne commits a command with its decision.
// step is for the plan, in the imperative. sentence is for the log, and text for the user once the command is done.
func (b *Committer) CommitOne(ctx context.Context, o api.Order, kind, step, sentence, text string, cmd *state.Command) (*api.Outcome, error) {
	if err := b.CheckBase(ctx, o); err != nil {
		return nil, err
	}
	if o.Plan {
		if err := b.NoQuorum(); err != nil {
			return nil, err
		}
		return &api.Outcome{Plan: b.Based(&api.Plan{Order: step, Steps: []api.Step{{N: 1, Of: 1, Text: step}}, Risk: riskOf(cmd)})}, nil
	}
	cmd.Decision = &state.Decision{Kind: kind, OrderedBy: o.Who, Reason: o.Reason, Outcome: "done", Sentence: sentence}
	out, err := b.Commit(ctx, Signed(o, cmd))
	if err != nil {
		return nil, err
	}
	return &api.Outcome{Decision: api.DecisionID(out.Decision), Text: text, Next: []string{"hanode status"}}, nil
}

// KnownMember refuses a name that no member bears.
func (b *Committer) KnownMember(name string) error {
	if b.Cluster.Snapshot().State().MemberByName(name) == nil {
		return api.UnknownMember(name)
	}
	return nil
}

// Signed adds the operator and the reason to a command.
func Signed(o api.Order, cmd *state.Command) *state.Command {
	cmd.Who, cmd.Reason = o.Who, o.Reason
	return cmd
}

// base numbers the state that a plan rests on: it grows with everything that happens to members, services and spec, and with nothing else.
func (b *Committer) base() uint64 {
	return b.Cluster.Snapshot().State().LastEvent + 1
}

func (b *Committer) Based(p *api.Plan) *api.Plan {
	p.Base = b.base()
	p.MarkUnknownTimes()
	return p
}

// catchUp is how long an order waits on a node that has just started.
const catchUp = 5 * time.Second

// CheckBase refuses an order whose plan rests on a state that is no longer the present one. A daemon that has just started does not know the present one yet, and would refuse, say, a
// spec because its nodes have not joined: it waits until the log has admitted it.
func (b *Committer) CheckBase(ctx context.Context, o api.Order) error {
	return b.CheckBaseOf(ctx, o, "")
}

// CheckBaseOf is CheckBase for an operation that does not depend on any service but the named one.
func (b *Committer) CheckBaseOf(ctx context.Context, o api.Order, service string) error {
	wait, cancel := context.WithTimeout(ctx, catchUp)
	defer cancel()
	if err := b.Member.WaitJoined(wait); err != nil {
		return cmp.Or(b.NoQuorum(), error(&api.Error{Code: api.CodeNoQuorum, What: "command refused", Why: err.Error(), Do: "check hanode status and try again, or run the command on another node (but not leave, which removes the node where it runs)"}))
	}
	if now := b.base(); o.Base != 0 && o.Base != now && !o.Plan && changedSince(b.Cluster.Snapshot().State(), o.Base, service) {
		return &api.Error{Code: api.CodeMoved, What: "command refused", Why: fmt.Sprintf("the cluster has changed since the plan was made (state %d then, %d now)", o.Base, now), Do: "review the plan again with --plan"}
	}
	return nil
}

// changedSince reports whether anything has happened since a base that could invalidate a plan. Reports of alarms and
// incidents cannot. If service is not empty, events about other services cannot either.
func changedSince(s *state.State, base uint64, service string) bool {
	if base > s.LastEvent+1 || len(s.Events) == 0 || base < s.Events[0].ID {
		return true
	}
	return slices.ContainsFunc(s.Events, func(e state.Event) bool {
		switch kind, _ := incident.SplitKind(e.Kind); kind {
		case api.EventAlarmRaised, api.EventAlarmCleared, api.EventIncidentBegan, api.EventIncidentEnded:
			return false
		}
		ofOtherService := service != "" && e.Object != service && s.ServiceByName(e.Object) != nil && s.MemberByName(e.Object) == nil
		return e.ID >= base && !ofOtherService
	})
}

// Commit has a command committed and turns what went wrong into words for the operator.
func (b *Committer) Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error) {
	o, err := b.Member.CommitSettled(ctx, cmd)
	switch {
	case err != nil && errors.Is(err, context.DeadlineExceeded):
		if e := b.NoQuorum(); e != nil {
			return o, e
		}
		return o, api.Errorf(api.CodeNoQuorum, "no leader accepted the command: %v", err)
	case err != nil:
		return o, api.Errorf(api.CodeNoQuorum, "%v", err)
	case o.Err() != nil:
		return o, api.Refusal("refused", o.Err().Error(), "hanode status")
	}
	// Whoever gave an order here sees it done here.
	wait, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	b.News.Wait(wait, func() bool { return b.News.Reached(o.Index) })
	return o, nil
}

// NoQuorum says why no order can be recorded, and what leads out; nil: a majority is heard.
func (b *Committer) NoQuorum() error {
	c := b.Cluster.Snapshot()
	heard, total, needed, ok := c.Quorum()
	if ok || c.Err() != nil {
		return nil
	}
	var silent []string
	for i := range c.State().Members {
		if m := &c.State().Members[i]; !m.Removed && m.No != c.Self() && !c.Alive(m.No) {
			silent = append(silent, m.Name)
		}
	}
	who := strings.Join(silent, " and ")
	why := fmt.Sprintf("only %d of %d voters can be reached, and a quorum needs %d (unreachable: %s)", heard, total, needed, who)
	if total == 0 { // the log is applied only once a leader has been elected
		who, why = "the other members", b.Self+" has not reached a majority of the voters since its daemon started"
	}
	err := &api.Error{Code: api.CodeNoQuorum, What: "cannot run the command without a quorum", Why: why, Do: "bring " + who + " back online (see hanode status)"}
	if total == 0 { // only the plan knows the other members
		return err.Offer("if the loss is permanent,", api.OpRecover.Command(api.RecoverRequest{Keep: b.Self}).DryRun())
	}
	return err.Offer("if the loss is permanent, make sure that all other members are powered off, then", api.OpRecover.Command(api.RecoverRequest{Keep: b.Self, VerifiedOff: silent}))
}

// DefaultPause is how long a pause lasts that nobody ends.
const DefaultPause = time.Hour
