package desk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/daemon/member"
)

// Desk is what all subjects share: it reads the state, and has commands committed.
type Desk struct {
	Cfg    Config
	Member *member.Member
	Dir    *member.Dir
	Log    *slog.Logger
	Self   string // this node's name

	Targets TargetVerifier // nil: planned moves are not verified

	Verified func() []api.VerifyFinding // the failures that have an alarm; may be nil

	warm warmClients
}

// New starts nothing.
func New(cfg Config) *Desk {
	return &Desk{Cfg: cfg, Member: cfg.Member, Dir: cfg.Dir, Log: cfg.Log, Self: cfg.Dir.Identity.Name}
}

// CommitOne has a command about a member committed with its decision. Its plan says that no replica is affected:
// a command that affects one makes its own plan, with a Guard.
// step is for the plan, in the imperative. sentence is for the log, and text for the user once the command is done.
func (b *Desk) CommitOne(ctx context.Context, o api.Order, kind, step, sentence, text string, cmd *state.Command) (*api.Outcome, error) {
	if err := b.CheckBase(ctx, o); err != nil {
		return nil, err
	}
	if o.Plan {
		if err := b.NoQuorum(); err != nil {
			return nil, err
		}
		return &api.Outcome{Plan: b.Based(&api.Plan{Order: step, Steps: []api.Step{{N: 1, Of: 1, Text: step}}, Risk: api.NoReplicaAffected})}, nil
	}
	cmd.Decision = &state.Decision{Kind: kind, OrderedBy: o.Who, Reason: o.Reason, Outcome: "done", Sentence: sentence}
	out, err := b.Commit(ctx, b.Signed(o, cmd))
	if err != nil {
		return nil, err
	}
	return &api.Outcome{Decision: DecisionID(out.Decision), Text: text, Next: []string{"hanode status"}}, nil
}

// KnownMember refuses a name that no member bears.
func (b *Desk) KnownMember(name string) error {
	if !member.Ask(b.Member, func(c *decide.Core) bool { return c.State().MemberByName(name) != nil }) {
		return NoMember(name)
	}
	return nil
}

func (b *Desk) Signed(o api.Order, cmd *state.Command) *state.Command {
	cmd.Who, cmd.Reason = o.Who, o.Reason
	return cmd
}

func NoService(name string) error {
	return api.Errorf(api.CodeNotFound, "there is no service %s; hanode status lists the services", name)
}

// base numbers the state that a plan rests on: it grows with everything that happens to members, services and spec, and with nothing else.
func (b *Desk) base() uint64 {
	return member.Ask(b.Member, func(c *decide.Core) uint64 { return c.State().LastEvent + 1 })
}

func (b *Desk) Based(p *api.Plan) *api.Plan {
	p.Base = b.base()
	p.MarkUnknownTimes()
	return p
}

// catchUp is how long an order waits on a node that has just started.
const catchUp = 5 * time.Second

// CheckBase refuses an order whose plan rests on a state that is no longer the present one. A daemon that has just started does not know the present one yet, and would refuse, say, a
// spec because its nodes have not joined: it waits until the log has admitted it.
func (b *Desk) CheckBase(ctx context.Context, o api.Order) error { return b.CheckBaseOf(ctx, o, "") }

// CheckBaseOf is CheckBase for an operation that does not depend on any service but the named one.
func (b *Desk) CheckBaseOf(ctx context.Context, o api.Order, service string) error {
	wait, cancel := context.WithTimeout(ctx, catchUp)
	defer cancel()
	if err := b.Member.WaitJoined(wait); err != nil {
		return cmp.Or(b.NoQuorum(), error(&api.Error{Code: api.CodeNoQuorum, What: "command refused", Why: err.Error(), Do: "check hanode status, or run the command on another node"}))
	}
	if now := b.base(); o.Base != 0 && o.Base != now && !o.Plan && member.Ask(b.Member, func(c *decide.Core) bool { return changedSince(c.State(), o.Base, service) }) {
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

func NoMember(name string) error {
	return api.Errorf(api.CodeNotFound, "there is no member %s; see hanode member list", name)
}

func MillisOr(ms int64) api.Millis {
	if ms == 0 {
		return api.Ms(-time.Millisecond)
	}
	return api.Ms(time.Duration(ms) * time.Millisecond)
}

// Stamp is a time of the log, in milliseconds; 0: none.
func Stamp(ms int64) api.Time {
	if ms == 0 {
		return api.Time{}
	}
	return api.At(time.UnixMilli(ms))
}

// DecisionID is how a decision is called.
func DecisionID(id uint64) string { return "D-" + strconv.FormatUint(id, 10) }

// Commit has a command committed and turns what went wrong into words for the operator.
func (b *Desk) Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error) {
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
	b.Cfg.News.Wait(wait, func() bool { return b.Cfg.News.Reached(o.Index) })
	return o, nil
}

// NoQuorum says why no order can be recorded, and what leads out; nil: a majority is heard.
func (b *Desk) NoQuorum() error {
	var heard, total, needed int
	ok := true
	var silent []string
	if err := b.Member.On(func(c *decide.Core) {
		heard, total, needed, ok = c.Quorum()
		for i := range c.State().Members {
			if m := &c.State().Members[i]; !m.Removed && m.No != c.Self() && !c.Alive(m.No) {
				silent = append(silent, m.Name)
			}
		}
	}); err != nil || ok {
		return nil
	}
	who := strings.Join(silent, " and ")
	return &api.Error{Code: api.CodeNoQuorum, What: "cannot run the command without a quorum", Why: fmt.Sprintf("only %d of %d voters can be reached, and a quorum needs %d (unreachable: %s)", heard, total, needed, who),
		Do: fmt.Sprintf("bring %s back online. If the loss is permanent, run hanode recover --keep %s", who, b.Self)}
}

// Refused is a refusal for safety.
func Refused(what, why, do string) error {
	return &api.Error{Code: api.CodeRefused, What: what, Why: why, Do: do}
}

// RefusalOf words a refusal of the plan for the operator, and leaves any other error as it is.
func RefusalOf(err error) error {
	if r := (*plan.Refusal)(nil); errors.As(err, &r) {
		return api.Refusal(r.What, r.Why, r.Do)
	}
	return err
}

// DefaultPause is how long a pause lasts that nobody ends.
const DefaultPause = time.Hour

// NotYet says of an order that was given, and is not carried out yet, how it is called.
func NotYet(err error, decision string) error {
	var e *api.Error
	if errors.As(err, &e) {
		e.Decision = decision
	}
	return err
}

func TellStep(p api.Progress, format string, args ...any) {
	if p != nil {
		p(api.Step{Text: fmt.Sprintf(format, args...)})
	}
}
