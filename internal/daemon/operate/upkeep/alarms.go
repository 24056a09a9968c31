package upkeep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
)

func (b *Handlers) AckAlarm(ctx context.Context, r api.AckRequest, _ api.Progress) (*api.Outcome, error) {
	all, err := b.Reporter.Alarms(ctx)
	if err != nil {
		return nil, err
	}
	for _, a := range b.ActiveAlarms() { // a node may have more alarms than it lists
		all = append(all, api.Alarm{Code: a.Code, Object: a.Object})
	}
	if !slices.ContainsFunc(all, func(a api.Alarm) bool { return a.Code == r.Code && (r.Object == "" || r.Object == a.Object) }) {
		return nil, api.Errorf(api.CodeNotFound, "there is no alarm %s on %s; see hanode alarm list", r.Code, b.Self)
	}
	return b.Commits.CommitOne(ctx, r.Order, "ack", "acknowledge the alarm "+r.Code, fmt.Sprintf("%s acknowledged the alarm %s", r.Who, r.Code), "alarm "+r.Code+" is acknowledged",
		&state.Command{AckAlarm: &state.AlarmAck{Code: r.Code, Object: r.Object, Who: r.Who, At: time.Now().UnixMilli()}})
}

// AlertTest tells a trial alarm, on this node.
func (b *Handlers) AlertTest(ctx context.Context, r api.AlertRequest, _ api.Progress) (*api.Outcome, error) {
	self := b.Self
	if r.Plan {
		return &api.Outcome{Plan: b.Commits.Based(&api.Plan{Order: "alert test " + r.Name, Steps: []api.Step{{N: 1, Of: 1, Text: "send a test alarm from " + self + ", then clear it"}}, Risk: api.NoReplicaAffected})}, nil
	}
	trials := b.Alerts.Test(ctx, r.Name, notify.Alarm{Alarm: alarm.Alarm{Code: "test", Object: self, Severity: alarm.Info, Text: "this is a test alarm, requested by " + r.Who + " on " + self, Remedy: "no action is needed"}, Since: time.Now()})
	if len(trials) == 0 {
		if r.Name != "" {
			return nil, api.Errorf(api.CodeNotFound, "there is no alert %s in the spec; see hanode spec show", r.Name)
		}
		return nil, api.Refusal("no alert was sent", "the spec has no alert block, so alarms are not sent anywhere", "add alert \"NAME\" { exec = [...] } to the spec")
	}
	var told []string
	var errs []error
	for _, t := range trials {
		if t.Err != nil {
			errs = append(errs, fmt.Errorf("%s, %w", t.Alert, t.Err))
			continue
		}
		told = append(told, t.Alert)
	}
	if len(errs) > 0 {
		return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%d of %d alerts failed on %s", len(errs), len(trials), self), Why: errors.Join(errs...).Error(), Do: "fix the alert, then run hanode alert test again"}
	}
	return &api.Outcome{Text: fmt.Sprintf("test alarm sent from %s to %s. Each node sends its own alerts, so run this test on every node", self, strings.Join(told, ", ")), OutageMs: api.Ms(-time.Millisecond), ReadyMs: api.Ms(-time.Millisecond), Next: []string{"hanode alarm list"}}, nil
}
