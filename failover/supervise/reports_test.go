package supervise

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/test/tier"
)

func TestAProcessReportsItsReadinessAndItsFailureThroughTheLibrary(t *testing.T) {
	app := sh("app", forever)
	app.Ready, app.StartTimeout = "notify", tier.Hang
	w := newWorld(t, nil, sh("other", forever), app)
	started := make(chan error, 1)
	go func() { started <- w.Start(t.Context(), Active, 7) }()
	e, _ := w.event(Started, 2)
	if w.Process(e.Pid) != "app" || w.Process(os.Getpid()) != "" || w.Begun("app") == 0 || w.Begun("none") != 0 {
		t.Errorf("pid %d belongs to %q, which began at %v", e.Pid, w.Process(e.Pid), w.Begun("app"))
	}
	w.SaidReady("app")
	if e, _ := w.event(Ready, 2); e.Process != "app" || <-started != nil {
		t.Errorf("the start has not succeeded: %+v", e)
	}
	w.SaidFailed("app", "bad index")
	if e, _ := w.event(GaveUp, 1); e.Process != "app" || !strings.Contains(e.Reason, "bad index") {
		t.Errorf("got %+v", e)
	}
}

func TestASupervisorRefusesWhatItCannotDo(t *testing.T) {
	if _, err := New(Config{Service: "svc"}); err == nil {
		t.Error("a service without a cgroup is accepted")
	}
	w := newWorld(t, nil, sh("app", forever))
	if w.Start(t.Context(), "leader", 7) == nil {
		t.Error("an unknown role is accepted")
	}
	w.start(Active)
	if err := w.end(); err != nil {
		t.Fatal(err)
	}
	for name, call := range map[string]func(context.Context) error{
		"Start":  func(ctx context.Context) error { return w.Start(ctx, Active, 8) },
		"Demote": func(ctx context.Context) error { return w.Demote(ctx, 8) },
		"Stop":   w.Stop,
	} {
		if err := call(t.Context()); err == nil || !strings.Contains(err.Error(), "has stopped") {
			t.Errorf("%s after the end returns %v", name, err)
		}
	}
}
