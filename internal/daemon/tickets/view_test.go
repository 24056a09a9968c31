package tickets

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
)

// healthyView is that of a confirmed owner in manual mode, which has just heard the arbiter and the other site.
func healthyView() *view {
	v := &view{name: "db", self: "c", arbiter: "x", now: cluster.Instant(time.Hour), spec: &cluster.ServiceSpec{SiteFailover: "automatic"},
		Record: ticket.Record{Phase: ticket.Here, Other: "paris", Arbiter: "x", Seat: ticket.Agreed, Sure: cluster.SetOf(1)}}
	v.agent.Self.Node, v.agent.Arbiter.At, v.agent.Site.At = 1, v.now, v.now
	return v
}

func TestAViewExplainsTheStateOfTheTicket(t *testing.T) {
	phase := func(v *view) string { return v.wrongPhase().Error() }
	for _, x := range []struct {
		explain func(*view) string
		given   func(*view)
		want    string
	}{
		{(*view).notAutomatic, func(v *view) { v.spec.SiteFailover = "manual" }, ""},
		{(*view).notAutomatic, func(v *view) { v.Mode = ticket.Automatic }, ""},
		{(*view).notAutomatic, func(v *view) { v.arbiter = "" }, "has not joined an arbiter"},
		{(*view).notAutomatic, func(v *view) { v.resting = "held" }, "the service is held"},
		{(*view).notAutomatic, func(v *view) { v.Seat = ticket.Offered }, "have not agreed"},
		{(*view).notAutomatic, func(v *view) { v.agent.Arbiter.At = 1 }, "arbiter is unreachable from c"},
		{(*view).notAutomatic, func(v *view) { v.agent.Site.At = 1 }, "paris is unreachable"},
		{(*view).notAutomatic, func(v *view) { v.unable = "c is drained" }, "this site would be unable to take over: c is drained"},
		{(*view).notAutomatic, func(*view) {}, "stable contact"},
		{(*view).waits, func(*view) {}, ""},
		{(*view).waits, func(v *view) { v.Sure = 0 }, "paris is reachable but has not confirmed"},
		{(*view).waits, func(v *view) { v.Mode = ticket.Automatic }, "did not renew the ticket"},
		{(*view).noVote, func(*view) {}, ""},
		{(*view).noVote, func(v *view) { v.agent.Arbiter.At = 1 }, "also unreachable"},
		{(*view).noVote, func(v *view) { v.agent.Arbiter.Silent = -1 }, "since the arbiter started"},
		{phase, func(v *view) { v.Phase = ticket.Leaving }, "db is moving to paris"},
		{phase, func(v *view) { v.Phase = ticket.Blank }, "has never reported"},
	} {
		v := healthyView()
		x.given(v)
		if got := x.explain(v); !strings.Contains(got, x.want) || x.want == "" && got != "" {
			t.Errorf("got %q, want %q", got, x.want)
		}
	}
}

func TestTheDecisionOfAMoveNamesTheGroupAndTheLostRegions(t *testing.T) {
	v, d := healthyView(), &state.Decision{Lost: "nothing"}
	v.Phase, v.spec.Group, v.spec.Memories = ticket.Away, "shop", make([]cluster.MemorySpec, 1)
	got := v.completed(d, ticket.Command{Op: ticket.Declare})
	if !strings.Contains(got.Sentence, "all of group shop") || !strings.Contains(got.Lost, RegionsStay) || len(got.Values) == 0 {
		t.Errorf("got %+v", got)
	}
	if got := v.completed(d, ticket.Command{Op: ticket.TakeBack}); got.Lost != "nothing" {
		t.Errorf("a canceled move loses %s", got.Lost)
	}
}
