package node

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestOneVoteProtectsNothing(t *testing.T) {
	tr, _ := newAlone(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	a := tr.a.operator
	tok, err := api.OpTokenCreate.Get(ctx, a, api.TokenRequest{Order: api.Order{Who: "alice", Reason: "a new machine"}, Role: "witness"}) // waits until the log has admitted a
	if err != nil {
		t.Fatal(err)
	}
	if x, err := api.OpExplain.Get(ctx, a, tok.Decision); err != nil || x.Decision.Reason != "a new machine" || x.Decision.OrderedBy != "alice" {
		t.Errorf("the token's decision %q: %+v, %v", tok.Decision, x, err)
	}
	if st, err := a.Status(ctx, api.StatusQuery{}); err != nil || st.Cluster.Protection != api.Degraded {
		t.Fatalf("a cluster of one vote is %s, %v", st.Cluster.Protection, err)
	}
	alone := strings.Replace(hot, `["a", "b"]`, `["a"]`, 1)
	if _, err := api.OpApply.Call(ctx, a, api.ApplyRequest{Order: orderOf("test"), File: "f.hcl", Text: alone}, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := api.OpWait.Call(ctx, a, api.WaitRequest{Service: "db", For: api.WaitActive}, nil); err != nil {
		t.Fatal(err)
	}
	st, err := a.Status(ctx, api.StatusQuery{})
	if err != nil {
		t.Fatal(err)
	}
	if why := st.Service("db").ProtectionReasons; !slices.Contains(why, api.ReasonOneVote) || slices.Contains(why, api.ReasonWitnessLost) {
		t.Errorf("without a witness that ever joined: %q", why)
	}
	l, err := api.OpSpecLog.Get(ctx, a, api.None{})
	if err != nil || len(l) != 1 || l[0].Summary == "" {
		t.Errorf("the first version of the spec changed nothing: %+v, %v", l, err)
	}
	_, _ = api.OpService.Call(ctx, a, api.ServiceRequest{Service: "db", Action: api.ActionStop}, nil)
}

func TestWhatIsTypedWrongIsNotRefusedForSafety(t *testing.T) {
	needNamespace(t)
	dir := filepath.Join(t.TempDir(), "x")
	_, err := Init(t.Context(), api.InitOptions{DataDir: dir, Name: "-x", Advertise: "127.0.9.1"}, nil)
	wantRefusal(t, err, api.CodeUsage, "expected 1 to 63 letters")
	_, err = Init(t.Context(), api.InitOptions{DataDir: dir, Name: "x", Advertise: "192.0.2.77"}, nil)
	wantRefusal(t, err, api.CodeUsage, "192.0.2.77 is not an address of this machine")
	_, err = Join(t.Context(), api.JoinOptions{DataDir: dir, Name: "x", Advertise: "127.0.9.1", Token: "hn1-damaged"}, nil)
	wantRefusal(t, err, api.CodeUsage, "token is incomplete or corrupt")
}

func TestAPlanShowsWhatAnOrderWillDoAndDoesNothing(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	tr.protected(ctx)
	a := tr.a.operator
	st, err := a.Status(ctx, api.StatusQuery{})
	if err != nil {
		t.Fatal(err)
	}
	active, standby := st.Service("db").Active, st.Service("db").Standby
	plan := orderOf("test")
	plan.Plan = true
	show := func(what string) func(*api.Outcome, error) *api.Plan {
		return func(out *api.Outcome, err error) *api.Plan {
			t.Helper()
			if err != nil || out.Plan == nil || out.Token != nil || len(out.Plan.Steps) == 0 {
				t.Fatalf("%s: %+v, %v", what, out, err)
			}
			return out.Plan
		}
	}
	show("replace")(api.OpMemberReplace.Call(ctx, a, api.MemberRequest{Order: plan, Name: standby}, nil))
	unused := 0
	_ = tr.a.m.On(func(c *decide.Core) {
		for _, k := range c.State().Tokens {
			if !k.Used {
				unused++
			}
		}
	})
	if unused > 0 {
		t.Error("the plan of a replacement has made a token")
	}
	if p := show("stop")(api.OpService.Call(ctx, a, api.ServiceRequest{Order: plan, Service: "db", Action: api.ActionStop}, nil)); p.OutageMs >= 0 {
		t.Errorf("no client waits for a service that is stopped: %+v", p)
	}
	if p := show("drain")(api.OpDrain.Call(ctx, a, api.MemberRequest{Order: plan, Name: active}, nil)); p.Steps[0].Text != "move db to "+standby {
		t.Errorf("the drain of %s, where db is active: %+v", active, p.Steps)
	}
	for _, s := range show("switchover")(api.OpSwitchover.Call(ctx, a, api.MoveRequest{Order: plan, Service: "db"}, nil)).Steps {
		if len(s.Who) != 1 || s.Who[0] == "" {
			t.Errorf("who does the step %q?", s.Text)
		}
	}
	_, err = api.OpDrain.Call(ctx, a, api.MemberRequest{Order: orderOf("test"), Name: "w"}, nil)
	wantRefusal(t, err, api.CodeUsage, "w is a witness")
}

// A service that crashes is starting, over and over; this one stays so, because its check never succeeds.
func TestOfAServiceThatDoesNotGetReadyStatusDoesNotSayTwoThings(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	text := strings.Replace(strings.TrimSuffix(hot, "}\n"), "    standby = \"hot\"\n", "", 1) + "\n  check \"never\" {\n    exec = [\"/bin/false\"]\n  }\n}\n"
	a := tr.a.operator
	if _, err := api.OpApply.Call(ctx, a, api.ApplyRequest{Order: orderOf("test"), File: "f.hcl", Text: text}, nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "starting, with a standby", func() bool {
		st, err := a.Status(ctx, api.StatusQuery{})
		if err != nil {
			t.Fatal(err)
		}
		s := st.Service("db")
		byItself := s.Outlook == api.OutlookFailover
		if byItself && slices.Contains(s.ProtectionReasons, api.ReasonNoStandby) {
			t.Fatalf("%q, and %q", s.IfActiveFails, s.ProtectionReasons)
		}
		return byItself && s.State == api.StateStarting && s.Protection == api.Degraded
	})
}
