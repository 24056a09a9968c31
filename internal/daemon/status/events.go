package status

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// Events calls yield for each event that the log keeps, and then for new ones.
func (b *Reporter) Events(ctx context.Context, q api.EventQuery, yield func(api.Event) error) error {
	if q.Follow && !q.Until.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, q.Until.Time)
		defer cancel()
	}
	var after uint64
	for {
		var batch []state.Event
		batch = slices.Clone(b.Cluster.Snapshot().State().Events)
		sent := after
		if len(batch) > 0 {
			after = max(after, batch[len(batch)-1].ID)
		}
		batch = slices.DeleteFunc(withoutRepetitions(batch), func(e state.Event) bool { return e.ID <= sent })
		batch = selectEvents(batch, q)
		q.Limit = 0 // it applies only to past events
		for _, e := range batch {
			kind, _ := incident.SplitKind(e.Kind)
			ev := api.Event{Seq: e.ID, At: api.Stamp(e.At), Severity: e.Severity, Kind: kind, Service: e.Object, Text: e.Text}
			if e.Decision != 0 {
				ev.Decision = api.DecisionID(e.Decision)
			}
			if err := yield(ev); err != nil {
				return err
			}
		}
		if !q.Follow || !q.Until.IsZero() && time.Now().After(q.Until.Time) {
			return nil
		}
		if !b.News.Wait(ctx, func() bool {
			return b.Cluster.Snapshot().State().LastEvent > after
		}) {
			return nil
		}
	}
}

// withoutRepetitions keeps one event for each alarm or incident that several nodes have recorded. Each node checks the log
// before it records one, but nodes that do so at the same moment all find nothing. It modifies all.
func withoutRepetitions(all []state.Event) []state.Event {
	kept := map[string][]incident.Event{} // by object
	return slices.DeleteFunc(all, func(e state.Event) bool {
		kind, topic := incident.SplitKind(e.Kind)
		if topic == "" && kind != api.EventAlarmRaised && kind != api.EventAlarmCleared {
			return false
		}
		observed := incident.Event{At: time.UnixMilli(e.At), Kind: kind, Object: e.Object, Topic: topic, Text: e.Text}
		if observed.Duplicates(kept[e.Object]) {
			return true
		}
		kept[e.Object] = append(kept[e.Object], observed)
		return false
	})
}

// selectEvents returns the events that match, or the last q.Limit of those. It modifies all.
func selectEvents(all []state.Event, q api.EventQuery) []state.Event {
	all = slices.DeleteFunc(all, func(e state.Event) bool {
		at := time.UnixMilli(e.At)
		return !q.Since.IsZero() && at.Before(q.Since.Time) || !q.Until.IsZero() && at.After(q.Until.Time) || q.Service != "" && q.Service != e.Object
	})
	if q.Limit > 0 && len(all) > q.Limit {
		return all[len(all)-q.Limit:]
	}
	return all
}

// Decisions are the newest n, or all that the log keeps.
func (b *Reporter) Decisions(_ context.Context, n int) ([]api.Decision, error) {
	if n <= 0 {
		n = math.MaxInt
	}
	var out []api.Decision
	for _, d := range b.Newest(n) {
		out = append(out, *d)
	}
	return out, nil
}

// Newest are up to n decisions in words, the newest last.
func (b *Reporter) Newest(n int) []*api.Decision {
	var out []*api.Decision
	c := b.Cluster.Snapshot()
	all := c.State().Decisions
	for i := max(0, len(all)-n); i < len(all); i++ {
		out = append(out, b.decision(c.State(), &all[i]))
	}
	return out
}

// EventReverted is the kind of the event that reports a spec change that the other site replaced with its older block. Its object is the service.
const EventReverted = "spec-reverted"
