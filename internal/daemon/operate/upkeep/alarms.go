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

func (b *Orders) AckAlarm(ctx context.Context, r api.AckRequest, _ api.Progress) (*api.Outcome, error) {
	all, err := b.Alarms(ctx)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(all, func(a api.Alarm) bool { return a.Code == r.Code && (r.Object == "" || r.Object == a.Object) }) {
		return nil, api.Errorf(api.CodeNotFound, "there is no alarm %s on %s: hanode alarm list", r.Code, b.Self)
	}
	return b.CommitOne(ctx, r.Order, "ack", fmt.Sprintf("%s has seen the alarm %s", r.Who, r.Code), "alarm "+r.Code+" is acknowledged",
		&state.Command{AckAlarm: &state.AlarmAck{Code: r.Code, Object: r.Object, Who: r.Who, At: time.Now().UnixMilli()}})
}

// AlertTest tells a trial alarm, on this node.
func (b *Orders) AlertTest(ctx context.Context, r api.AlertRequest, _ api.Progress) (*api.Outcome, error) {
	self := b.Self
	if r.Plan {
		return &api.Outcome{Plan: b.Based(&api.Plan{Order: "alert test " + r.Name, Steps: []api.Step{{N: 1, Of: 1, Text: "tell a trial alarm from " + self + ", and that it is over"}}, Risk: api.NoReplicaAffected})}, nil
	}
	trials := b.Cfg.Alerts.Test(ctx, r.Name, notify.Alarm{Alarm: alarm.Alarm{Code: "test", Object: self, Severity: alarm.Info, Text: "this is a trial, ordered by " + r.Who + " on " + self, Remedy: "nothing is wrong"}, Since: time.Now()})
	if len(trials) == 0 {
		if r.Name != "" {
			return nil, api.Errorf(api.CodeNotFound, "there is no alert %s in the spec: hanode spec show", r.Name)
		}
		return nil, api.Refusal("nobody was told", "the spec has no alert: nobody hears of any alarm", "add alert \"NAME\" { exec = [...] } to the spec")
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
		return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%d of %d alerts told nobody on %s", len(errs), len(trials), self), Why: errors.Join(errs...).Error(), Do: "mend the program of the alert, then hanode alert test again"}
	}
	return &api.Outcome{Text: fmt.Sprintf("told on %s: %s. Every node tells what it sees itself: test each", self, strings.Join(told, ", ")), OutageMs: api.Ms(-time.Millisecond), ReadyMs: api.Ms(-time.Millisecond), Next: []string{"hanode alarm list"}}, nil
}
