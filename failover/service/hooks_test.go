package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/supervise/launch"
)

func TestAHookRunsWithItsOwnAccountOrThatOfItsProcess(t *testing.T) {
	dir := t.TempDir()
	envFile, runtime := filepath.Join(dir, "env"), filepath.Join(dir, "run")
	if err := os.WriteFile(envFile, []byte("FILE=1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	me := fmt.Sprint(os.Getuid())
	sv := &cluster.ServiceSpec{Processes: []cluster.ProcessSpec{{Name: "app", User: me, Groups: []string{"adm"}, Umask: "0077", NoNewPrivs: true, Dir: "/srv",
		Capabilities: []string{"CAP_KILL"}, Env: map[string]string{"KEY": "1"}, EnvFile: envFile, RuntimeDir: runtime}}}
	for _, h := range []cluster.HookSpec{
		{Account: cluster.Account{User: "nobody", Group: "adm"}},
		{Process: "app"},
		{Process: "app", Account: cluster.Account{User: "other"}},
	} {
		h.At, h.Timeout = "before-start", time.Minute
		sv.Hooks = append(sv.Hooks, h)
	}
	var ran []string
	s := &Runner{w: World{Now: func() cluster.Instant { return 1 }, Log: slog.New(slog.DiscardHandler), Clear: func(*alarm.Kind, string) {},
		run: func(_ context.Context, p launch.Program) error {
			_, err := os.Stat(runtime)
			ran = append(ran, fmt.Sprintf("%s:%s %v caps=%v nnp=%v umask=%s dir=%s env=%v runtime=%v", p.User, p.Group, p.Groups, p.Caps, p.NoNewPrivs, p.Umask, p.Dir,
				slices.Contains(p.Env, "KEY=1") && slices.Contains(p.Env, "FILE=1"), err == nil))
			return nil
		}}}
	s.terms.Store(sv)
	want := []string{
		"nobody:adm [] caps=[] nnp=false umask= dir= env=false runtime=false",
		me + ": [adm] caps=[5] nnp=true umask=0077 dir=/srv env=true runtime=true",
		"other: [] caps=[] nnp=false umask=0077 dir=/srv env=true runtime=true",
	}
	if err := s.runHooks(t.Context(), "before-start", nil); err != nil || !slices.Equal(ran, want) {
		t.Errorf("%v\ngot  %q\nwant %q", err, ran, want)
	}
}

func TestAHookThatMayFailNeitherStopsTheStartNorRaisesAnAlarm(t *testing.T) {
	for _, mayFail := range []bool{true, false} {
		raised := false
		s := &Runner{w: World{Now: func() cluster.Instant { return 1 }, Log: slog.New(slog.DiscardHandler), Clear: func(*alarm.Kind, string) {},
			Raise: func(*alarm.Kind, string, ...any) { raised = true },
			run:   func(context.Context, launch.Program) error { return errors.New("exit status 1") }}}
		s.terms.Store(&cluster.ServiceSpec{Hooks: []cluster.HookSpec{{At: "before-start", Timeout: time.Minute, MayFail: mayFail}}})
		if err := s.runHooks(t.Context(), "before-start", nil); (err == nil) != mayFail || raised == mayFail {
			t.Errorf("may_fail = %v: error %v, alarm %v", mayFail, err, raised)
		}
	}
}
