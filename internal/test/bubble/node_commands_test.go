package bubble_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// hot is a service that runs on both nodes and needs no address.
const hot = `cluster { profile = "normal" }
service "db" {
  nodes = ["a", "b"]
  process "main" {
    start   = ["/bin/true"]
    standby = "hot"
  }
}
`

func awaitProtectedOnBoth(nodes []*bubble.Machine) {
	for _, m := range nodes[:2] {
		bubble.Do(m, api.OpWait, api.WaitRequest{Service: "db", For: api.WaitProtected})
	}
}

func wantRefusal(t *testing.T, err error, code api.Code, phrase string) {
	t.Helper()
	if err == nil || api.AsError(err).Code != code || !strings.Contains(err.Error(), phrase) {
		t.Fatalf("got %v, want an error of the kind %s with %q", err, code, phrase)
	}
}

func TestOrdersReturnWhenTheyAreCarriedOut(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		t, ctx, nodes := w.T, w.Context(), w.Site("paris", "a", "b", "w")
		nodes[0].Apply(hot)
		awaitProtectedOnBoth(nodes)
		a, b := nodes[0].Client, nodes[1].Client
		state := func() *api.Service {
			st, err := b.Status(ctx, api.StatusQuery{})
			if err != nil {
				t.Fatal(err)
			}
			return st.Service("db")
		}
		service := func(by *api.Client, action string) *api.Outcome {
			t.Helper()
			out, err := api.OpService.Call(ctx, by, api.ServiceRequest{Service: "db", Action: action}, nil)
			if err != nil || out.Decision == "" {
				t.Fatalf("%s: %+v, %v", action, out, err)
			}
			return out
		}
		service(b, api.ActionStop)
		if s := state(); s.State != api.StateStopped || s.Active != "" {
			t.Fatalf("after stop: %+v", s)
		}
		if w.RunsOn("db") != "" {
			t.Error("stop has returned, and the service is active on a")
		}
		service(b, api.ActionStart)
		if s := state(); s.State != api.StateActive {
			t.Fatalf("after start: %+v", s)
		}
		awaitProtectedOnBoth(nodes)
		if _, err := api.OpFailback.Call(ctx, b, api.MoveRequest{All: true}, nil); err != nil {
			t.Fatal(err)
		}
		awaitProtectedOnBoth(nodes)
		before := len(w.Calls("start"))
		service(b, api.ActionRestart) // passed on to a
		if starts := len(w.Calls("start")) - before; starts != 1 || w.RunsOn("db") != "a" {
			t.Errorf("after the restart, db was started %d times and runs on %q", starts, w.RunsOn("db"))
		}
		service(a, api.ActionClear)

		awaitProtectedOnBoth(nodes)
		if _, err := api.OpDrain.Call(ctx, b, api.MemberRequest{Name: "a"}, nil); err != nil {
			t.Fatal(err)
		}
		if s := state(); s.Active != "b" {
			t.Fatalf("a is drained, and db is active on %q", s.Active)
		}
		_, err := api.OpDrain.Call(ctx, b, api.MemberRequest{Name: "b"}, nil)
		wantRefusal(t, err, api.CodeRefused, "no other node can take db")
		_, err = api.OpMemberRemove.Call(ctx, a, api.MemberRequest{Name: "b"}, nil)
		wantRefusal(t, err, api.CodeRefused, "active services")
		if _, err := api.OpUndrain.Call(ctx, b, api.MemberRequest{Name: "a"}, nil); err != nil {
			t.Fatal(err)
		}
		for _, to := range []string{"b", "a", "w", "b"} { // asked of a, whoever leads
			if out, err := api.OpTransferLeader.Call(ctx, a, api.LeaderRequest{To: to}, nil); err != nil {
				t.Fatalf("leader to %s: %v", to, err)
			} else if l, err := api.OpLeader.Get(ctx, a, api.None{}); err != nil || l.Leader != to {
				t.Fatalf("leader to %s: %+v, and %+v leads, %v", to, out, l, err)
			}
		}
		if _, err := api.OpMemberRemove.Call(ctx, b, api.MemberRequest{Name: "w"}, nil); err != nil {
			t.Fatal(err)
		}
		m, err := api.OpMembers.Get(ctx, b, api.None{})
		if err != nil || len(m) != 2 {
			t.Fatalf("%d members after the witness was removed, %v", len(m), err)
		}
		out, err := api.OpApply.Call(ctx, a, api.ApplyRequest{File: "none.hcl", Text: `cluster { profile = "normal" }`, Remove: api.List[string]{"db"}}, nil)
		if err != nil || out.Spec != 2 {
			t.Fatalf("delete the service: %+v, %v", out, err)
		}
	})
}

func TestOneVoteProtectsNothing(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		t, ctx, nodes := w.T, w.Context(), w.Site("paris", "a")
		a := nodes[0].Client
		tok, err := api.OpTokenCreate.Get(ctx, a, api.TokenRequest{Order: api.Order{Reason: "a new machine"}, Role: "witness"})
		if err != nil {
			t.Fatal(err)
		}
		if x, err := api.OpExplain.Get(ctx, a, tok.Decision); err != nil || x.Decision.Reason != "a new machine" || x.Decision.OrderedBy != "root" {
			t.Errorf("the token's decision %q: %+v, %v", tok.Decision, x, err)
		}
		if st, err := a.Status(ctx, api.StatusQuery{}); err != nil || st.Cluster.Protection != api.Degraded {
			t.Fatalf("a cluster of one vote is %s, %v", st.Cluster.Protection, err)
		}
		alone := strings.Replace(hot, `["a", "b"]`, `["a"]`, 1)
		if _, err := api.OpApply.Call(ctx, a, api.ApplyRequest{File: "f.hcl", Text: alone}, nil); err != nil {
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
	})
}

func TestAPlanShowsWhatAnOrderWillDoAndDoesNothing(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		t, ctx, nodes := w.T, w.Context(), w.Site("paris", "a", "b", "w")
		nodes[0].Apply(hot)
		awaitProtectedOnBoth(nodes)
		a := nodes[0].Client
		st, err := a.Status(ctx, api.StatusQuery{})
		if err != nil {
			t.Fatal(err)
		}
		active, standby := st.Service("db").Active, st.Service("db").Standby
		plan := api.Order{Plan: true}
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
		for _, token := range nodes[0].State().Tokens {
			if !token.Used {
				t.Error("the plan of a replacement has made a token")
			}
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
		_, err = api.OpDrain.Call(ctx, a, api.MemberRequest{Name: "w"}, nil)
		wantRefusal(t, err, api.CodeUsage, "w is a witness")
	})
}

// A service that crashes is starting, over and over; this one stays so, because its check never succeeds.
func TestOfAServiceThatDoesNotGetReadyStatusDoesNotSayTwoThings(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		t, ctx, nodes := w.T, w.Context(), w.Site("paris", "a", "b", "w")
		w.OnProgram("/bin/false", func(bubble.Call) (int, string) { return 1, "" })
		text := strings.Replace(strings.TrimSuffix(hot, "}\n"), "    standby = \"hot\"\n", "", 1) + "\n  check \"never\" {\n    exec = [\"/bin/false\"]\n  }\n}\n"
		a := nodes[0].Client
		if _, err := api.OpApply.Call(ctx, a, api.ApplyRequest{File: "f.hcl", Text: text}, nil); err != nil {
			t.Fatal(err)
		}
		w.Until("starting, with a standby", func() bool {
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
	})
}

func TestPlansSayWhatWouldHappen(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		t, ctx, nodes := w.T, w.Context(), w.Site("paris", "a", "b", "w")
		nodes[0].Apply(hot + "service \"solo\" {\n  nodes = [\"a\"]\n}")
		awaitProtectedOnBoth(nodes)
		w.Until("solo runs", func() bool { return nodes[0].Service("solo").State == api.StateActive })
		op, dry := nodes[0].Client, api.Order{Plan: true}
		says := func(out *api.Outcome, err error) string {
			if err != nil {
				return err.Error()
			}
			if out.Plan == nil {
				return out.Text
			}
			return out.Plan.Order + "; " + strings.Join(out.Plan.Warnings, "; ")
		}
		want := func(got, words string) {
			t.Helper()
			if !strings.Contains(got, words) {
				t.Errorf("got %q, want %q", got, words)
			}
		}
		want(says(api.OpMemberRemove.Call(ctx, op, api.MemberRequest{Order: dry, Name: "w"}, nil)), "only 2 voters and no automatic failover. If a or b fails")
		want(says(api.OpUndrain.Call(ctx, op, api.MemberRequest{Order: dry, Name: "b"}, nil)), "allow services to run on b")
		want(says(api.OpResume.Call(ctx, op, api.PauseRequest{Order: dry, All: true}, nil)), "resume db, solo")
		want(says(api.OpDrain.Call(ctx, op, api.MemberRequest{Order: dry, Name: "a"}, nil)), "drain of a refused")
		if _, err := api.OpService.Call(ctx, op, api.ServiceRequest{Service: "solo", Action: api.ActionStop}, nil); err != nil {
			t.Fatal(err)
		}
		if out, err := api.OpFailback.Call(ctx, op, api.MoveRequest{Order: dry, All: true}, nil); err != nil {
			t.Errorf("failback --all with a stopped service: %+v, %v", out, err)
		}
	})
}

func TestAnAddressGoesToAnotherServiceOnlyWhenItsOwnerIsStopped(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		t, ctx, nodes := w.T, w.Context(), w.Site("paris", "a")
		const vip = "  vip \"10.9.0.8/24\" {\n    interface = \"lo\"\n  }\n"
		spec := func(web, db string) string {
			return "service \"web\" {\n  nodes = [\"a\"]\n" + web + "}\n\nservice \"db\" {\n  nodes = [\"a\"]\n" + db + "}\n"
		}
		nodes[0].Apply(spec(vip, ""))
		w.Until("web is active", func() bool {
			st, err := nodes[0].Client.Status(ctx, api.StatusQuery{Local: true})
			return err == nil && st.Service("web") != nil && st.Service("web").State == api.StateActive
		})
		apply := func(text string) error {
			_, err := api.OpApply.Call(ctx, nodes[0].Client, api.ApplyRequest{File: "ha.hcl", Text: text}, nil)
			return err
		}
		if err := apply(spec("", vip)); err == nil || !strings.Contains(api.AsError(err).Do, "hanode service stop web ; hanode apply ha.hcl ; hanode service start web") {
			t.Fatalf("the address of a service that is served: %v", err)
		}
		if err := apply(spec("", "")); err != nil { // it may be given up
			t.Fatal(err)
		}
		if err := apply(spec(vip, "")); err != nil {
			t.Fatal(err)
		}
		if _, err := api.OpService.Call(ctx, nodes[0].Client, api.ServiceRequest{Service: "web", Action: api.ActionStop}, nil); err != nil {
			t.Fatalf("just after its spec has changed: %v", err)
		}
		if err := apply(spec("", vip)); err != nil {
			t.Errorf("its owner is stopped: %v", err)
		}
	})
}
