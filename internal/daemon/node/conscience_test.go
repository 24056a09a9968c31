package node

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestANodeThatWasLateSaysSoAndGivesAwayInCalmWhatItHadThen(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	tr.protected(ctx)
	eventually(t, "a knows that b is well", func() bool {
		return slices.ContainsFunc(tr.a.m.Health(), func(h membership.Health) bool { return h.Member == 2 && h.Known && !h.Degraded })
	})
	c := &tr.a.conscience
	if err := tr.a.m.On(func(*decide.Core) { tr.a.onLate(400*time.Millisecond, 600*time.Millisecond) }); err != nil {
		t.Fatal(err)
	}
	if got := c.due(time.Now()); got != nil {
		t.Fatalf("%v is to be given away before there is calm", got)
	}
	eventually(t, "the alarm stands", func() bool {
		for _, a := range tr.a.standing() {
			if a.Code == "late" && strings.Contains(a.Text, "400 ms") {
				return true
			}
		}
		return false
	})
	due := c.due(time.Now().Add(accuseCalm))
	if len(due) != 1 {
		t.Fatalf("%v is to be given away, want one service", due)
	}
	for no, epoch := range due {
		tr.a.giveAway(ctx, no, epoch+1, false) // another tenure: not accused
		if tr.a.giveAway(ctx, no, epoch, false) {
			c.given(time.Now())
		}
	}
	eventually(t, "b is active in epoch 2", func() bool {
		st, err := tr.b.operator.Status(ctx, api.StatusQuery{})
		return err == nil && st.Service("db").Active == "b" && st.Service("db").Epoch == 2
	})
	x, err := tr.b.operator.Reporter.Explain(ctx, "db")
	if err != nil || !strings.Contains(x.Sentence, "a reported itself unhealthy: the daemon missed a timer by 400 ms") {
		t.Errorf("explain says %q, %v", x.Sentence, err)
	}
	_ = tr.a.m.On(func(*decide.Core) { tr.a.onLate(300*time.Millisecond, 600*time.Millisecond) })
	if got := c.due(time.Now().Add(accuseCalm)); got != nil {
		t.Errorf("%v is to be given away a second time within %v", got, accusePause)
	}
}
