package apitest

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// hang is how long a test waits for an event before it reports a hang.
const hang = 2 * time.Minute

// Suite is what every Backend does. make returns a cluster with one service, db, that is active on a, in sync on b, and
// may run nowhere else; each call a new one.
func Suite(t *testing.T, make func(t *testing.T) api.Backend) {
	for _, c := range []struct {
		name string
		run  func(t *testing.T, ctx context.Context, b api.Backend)
	}{
		{"a plan changes nothing", planChangesNothing},
		{"an operation with a stale plan is refused", movedPlanIsRefused},
		{"a switchover moves the service, and raises the epoch, and is explained", switchoverMoves},
		{"a move to where it is already is refused with a remedy", moveToActiveIsRefused},
		{"what does not exist is not found", unknownIsNotFound},
		{"the spec is a compare-and-set", specIsCompareAndSet},
		{"a service that a file forgets is refused unless it is named", forgottenServiceIsRefused},
		{"a force without acceptance of loss is refused", forceNeedsAcceptance},
		{"a recover with a quorum is refused", recoverNeedsALostQuorum},
		{"waiting ends when the state is there, or with the context", waiting},
		{"events are in order, and following sees new ones", events},
		{"pause and resume", pauseAndResume},
		{"a token is made", tokenIsMade},
		{"everything that can be read answers", readsAnswer},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), hang)
			defer cancel()
			c.run(t, ctx, make(t))
		})
	}
}

func none(api.Step) {}

func service(t *testing.T, ctx context.Context, b api.Backend) *api.Service {
	t.Helper()
	s, err := b.Status(ctx, api.StatusQuery{})
	if err != nil {
		t.Fatal(err)
	}
	db := s.Service("db")
	if db == nil {
		t.Fatal("the status has no service db")
	}
	return db
}

func wantCode(t *testing.T, err error, code api.Code) *api.Error {
	t.Helper()
	var e *api.Error
	if !errors.As(err, &e) || e.Code != code {
		t.Fatalf("got %v, want an error of the kind %s", err, code)
	}
	if e.What == "" {
		t.Fatalf("%+v does not say what happened", e)
	}
	return e
}

func planChangesNothing(t *testing.T, ctx context.Context, b api.Backend) {
	before := service(t, ctx, b)
	out, err := api.OpSwitchover.Call(ctx, b, api.MoveRequest{Service: "db", Order: api.Order{Plan: true}}, none)
	if err != nil {
		t.Fatal(err)
	}
	if out.Plan == nil || len(out.Plan.Steps) == 0 || out.Plan.Base == 0 || out.Decision != "" {
		t.Fatalf("not a plan: %+v", out)
	}
	if s := service(t, ctx, b); s.Active != before.Active || s.Epoch != before.Epoch {
		t.Fatalf("the plan moved the service: %+v", s)
	}
}

func movedPlanIsRefused(t *testing.T, ctx context.Context, b api.Backend) {
	out, err := api.OpSwitchover.Call(ctx, b, api.MoveRequest{Service: "db", Order: api.Order{Plan: true}}, none)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := api.OpPause.Call(ctx, b, api.PauseRequest{Service: "db", ForMs: api.Ms(time.Minute)}, none); err != nil {
		t.Fatal(err)
	}
	_, err = api.OpSwitchover.Call(ctx, b, api.MoveRequest{Service: "db", Order: api.Order{Base: out.Plan.Base}}, none)
	wantCode(t, err, api.CodeMoved)
}

func switchoverMoves(t *testing.T, ctx context.Context, b api.Backend) {
	before := service(t, ctx, b)
	steps := 0
	out, err := api.OpSwitchover.Call(ctx, b, api.MoveRequest{Service: "db", To: "b", Order: api.Order{Reason: "test", Who: "alice"}}, func(api.Step) { steps++ })
	if err != nil {
		t.Fatal(err)
	}
	if out.Decision == "" || out.To != "b" || out.Text == "" || steps == 0 {
		t.Fatalf("%d steps, outcome %+v", steps, out)
	}
	if s := service(t, ctx, b); s.Active != "b" || s.Epoch <= before.Epoch {
		t.Fatalf("active %s in epoch %d, was %d", s.Active, s.Epoch, before.Epoch)
	}
	if ds, err := api.OpDecisions.Get(ctx, b, 1); err != nil || len(ds) != 1 || ds[0].ID != out.Decision {
		t.Fatalf("the newest decision is %+v, %v; want %s", ds, err, out.Decision)
	}
	x, err := api.OpExplain.Get(ctx, b, out.Decision)
	if err != nil || x.Decision == nil || x.Decision.OrderedBy == "" || x.Sentence == "" {
		t.Fatalf("explain %s: %+v, %v", out.Decision, x, err)
	}
	if x, err = api.OpExplain.Get(ctx, b, "db"); err != nil || x.Sentence == "" {
		t.Fatalf("explain db: %+v, %v", x, err)
	}
}

func moveToActiveIsRefused(t *testing.T, ctx context.Context, b api.Backend) {
	_, err := api.OpSwitchover.Call(ctx, b, api.MoveRequest{Service: "db", To: "a"}, none)
	if e := wantCode(t, err, api.CodeRefused); e.Why == "" || e.Do == "" {
		t.Fatalf("%+v does not say why and what to do", e)
	}
}

func unknownIsNotFound(t *testing.T, ctx context.Context, b api.Backend) {
	_, err := api.OpSwitchover.Call(ctx, b, api.MoveRequest{Service: "nope"}, none)
	wantCode(t, err, api.CodeNotFound)
	_, err = api.OpSwitchover.Call(ctx, b, api.MoveRequest{Service: "db", To: "nope"}, none)
	wantCode(t, err, api.CodeNotFound)
	_, err = api.OpExplain.Get(ctx, b, "nope")
	wantCode(t, err, api.CodeNotFound)
	_, err = api.OpSpec.Get(ctx, b, 1<<40)
	wantCode(t, err, api.CodeNotFound)
	_, err = api.OpService.Call(ctx, b, api.ServiceRequest{Service: "nope", Action: api.ActionStart}, none)
	wantCode(t, err, api.CodeNotFound)
	_, err = api.OpDrain.Call(ctx, b, api.MemberRequest{Name: "nope"}, none)
	wantCode(t, err, api.CodeNotFound)
	_, err = api.OpAckAlarm.Call(ctx, b, api.AckRequest{Code: "nope"}, none)
	wantCode(t, err, api.CodeNotFound)
}

func specIsCompareAndSet(t *testing.T, ctx context.Context, b api.Backend) {
	s, err := api.OpSpec.Get(ctx, b, 0)
	if err != nil {
		t.Fatal(err)
	}
	text := "# changed\n" + s.Text
	out, err := api.OpApply.Call(ctx, b, api.ApplyRequest{File: "f", Text: text, SpecVersion: s.Version}, none)
	if err != nil || out.Spec <= s.Version || out.Decision == "" {
		t.Fatalf("apply: %+v, %v", out, err)
	}
	_, err = api.OpApply.Call(ctx, b, api.ApplyRequest{File: "f", Text: s.Text, SpecVersion: s.Version}, none)
	wantCode(t, err, api.CodeMoved)
	now, err := api.OpSpec.Get(ctx, b, 0)
	if err != nil || now.Text != text || now.Version != out.Spec {
		t.Fatalf("the spec is %+v, %v", now, err)
	}
	log, err := api.OpSpecLog.Get(ctx, b, api.None{})
	if err != nil || len(log) < 2 {
		t.Fatalf("the log has %d lines, %v", len(log), err)
	}
}

func forgottenServiceIsRefused(t *testing.T, ctx context.Context, b api.Backend) {
	_, err := api.OpApply.Call(ctx, b, api.ApplyRequest{File: "f", Text: "# nothing\n"}, none)
	wantCode(t, err, api.CodeRefused)
}

func forceNeedsAcceptance(t *testing.T, ctx context.Context, b api.Backend) {
	_, err := api.OpForce.Call(ctx, b, api.ForceRequest{Service: "db", To: "b"}, none)
	wantCode(t, err, api.CodeRefused)
}

func recoverNeedsALostQuorum(t *testing.T, ctx context.Context, b api.Backend) {
	st, err := b.Status(ctx, api.StatusQuery{})
	if err != nil {
		t.Fatal(err)
	}
	_, err = api.OpRecover.Call(ctx, b, api.RecoverRequest{Keep: st.Node, VerifiedOff: []string{"a", "b", "w"}}, none)
	wantCode(t, err, api.CodeRefused)
}

func waiting(t *testing.T, ctx context.Context, b api.Backend) {
	if _, err := api.OpWait.Call(ctx, b, api.WaitRequest{Service: "db", For: api.WaitActive}, none); err != nil {
		t.Fatal(err)
	}
	if _, err := api.OpService.Call(ctx, b, api.ServiceRequest{Service: "db", Action: api.ActionStop}, none); err != nil {
		t.Fatal(err)
	}
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	_, err := api.OpWait.Call(short, b, api.WaitRequest{Service: "db", For: api.WaitActive}, none)
	if api.ExitStatus(err) != api.ExitTimeout {
		t.Fatalf("got %v, want a timeout", err)
	}
	done := make(chan error, 1)
	go func() {
		_, err := api.OpWait.Call(ctx, b, api.WaitRequest{Service: "db", For: api.WaitActive}, none)
		done <- err
	}()
	if _, err := api.OpService.Call(ctx, b, api.ServiceRequest{Service: "db", Action: api.ActionStart}, none); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	_, err = api.OpWait.Call(ctx, b, api.WaitRequest{Service: "db", For: "happiness"}, none)
	wantCode(t, err, api.CodeUsage)
}

func events(t *testing.T, ctx context.Context, b api.Backend) {
	if _, err := api.OpSwitchover.Call(ctx, b, api.MoveRequest{Service: "db"}, none); err != nil {
		t.Fatal(err)
	}
	var last uint64
	old := 0
	if err := api.OpEvents.Call(ctx, b, api.EventQuery{}, func(e api.Event) error {
		if e.Seq <= last {
			t.Errorf("event %d after %d", e.Seq, last)
		}
		last = e.Seq
		old++
		return nil
	}); err != nil || old == 0 {
		t.Fatalf("%d events, %v", old, err)
	}
	stop := errors.New("enough")
	seen := 0
	err := api.OpEvents.Call(ctx, b, api.EventQuery{Follow: true}, func(api.Event) error {
		if seen++; seen == old {
			go func() { _, _ = api.OpSwitchover.Call(ctx, b, api.MoveRequest{Service: "db"}, none) }()
		}
		if seen > old {
			return stop
		}
		return nil
	})
	if !errors.Is(err, stop) {
		t.Fatalf("got %v after %d events, want to see one more than %d", err, seen, old)
	}
}

func pauseAndResume(t *testing.T, ctx context.Context, b api.Backend) {
	out, err := api.OpPause.Call(ctx, b, api.PauseRequest{Service: "db", ForMs: api.Ms(time.Hour)}, none)
	if err != nil || out.Decision == "" {
		t.Fatalf("%+v, %v", out, err)
	}
	if s := service(t, ctx, b); s.PausedUntil.IsZero() {
		t.Fatal("not paused")
	}
	if _, err := api.OpResume.Call(ctx, b, api.PauseRequest{All: true}, none); err != nil {
		t.Fatal(err)
	}
	if s := service(t, ctx, b); !s.PausedUntil.IsZero() {
		t.Fatal("still paused")
	}
}

func tokenIsMade(t *testing.T, ctx context.Context, b api.Backend) {
	tok, err := api.OpTokenCreate.Get(ctx, b, api.TokenRequest{Role: "node", TTLMs: api.Ms(10 * time.Minute)})
	if err != nil || tok.Token == "" || tok.Expires.IsZero() {
		t.Fatalf("%+v, %v", tok, err)
	}
}

func readsAnswer(t *testing.T, ctx context.Context, b api.Backend) {
	if v, err := b.Version(ctx); err != nil || v.Version == "" {
		t.Fatalf("version: %+v, %v", v, err)
	}
	if m, err := api.OpMembers.Get(ctx, b, api.None{}); err != nil || len(m) == 0 {
		t.Fatalf("members: %+v, %v", m, err)
	}
	if l, err := api.OpLeader.Get(ctx, b, api.None{}); err != nil || l.Leader == "" {
		t.Fatalf("leader: %+v, %v", l, err)
	}
	if _, err := api.OpAlarms.Get(ctx, b, api.None{}); err != nil {
		t.Fatal(err)
	}
	if s, err := b.Status(ctx, api.StatusQuery{Local: true}); err != nil || s.Source != api.SourceLocal {
		t.Fatalf("local status: %+v, %v", s, err)
	}
	var buf bytes.Buffer
	if err := api.OpDebugBundle.Call(ctx, b, &buf); err != nil || !bytes.HasPrefix(buf.Bytes(), []byte{0x1f, 0x8b}) {
		t.Fatalf("debug bundle of %d bytes, %v", buf.Len(), err)
	}
}
