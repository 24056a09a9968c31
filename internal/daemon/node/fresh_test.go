package node

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

// The node that serves has heard the first beat of a run that has just begun: it says that it has heard nobody yet.
func TestOrdersWaitForAStandbyThatHasJustBeenStarted(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	tr.protected(ctx)
	from, to := tr.a, tr.b
	if tr.b.byNo(1).IsActive() {
		from, to = tr.b, tr.a
	}
	begins := func() {
		_ = from.m.On(func(c *decide.Core) {
			from.m.StepNow(decide.Received{From: c.State().MemberByName(to.dir.Identity.Name).No, Frame: &decide.Beat{Inc: to.dir.Inc + 1}})
		})
	}
	begins()
	if out, err := from.operator.Members.Drain(ctx, api.MemberRequest{Order: api.Order{Who: "test", Plan: true}, Name: from.dir.Identity.Name}, nil); err != nil || len(out.Plan.Warnings) > 0 {
		t.Errorf("the plan of a drain: %+v, %v", out, err)
	}
	begins()
	if _, err := to.operator.Services.Switchover(ctx, api.MoveRequest{Order: orderOf("test"), Service: "db"}, nil); err != nil {
		t.Error(err)
	}
}
