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
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/test/sysfault"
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

func TestTheAlarmOfAHookEndsWhenItSucceedsOrMayFail(t *testing.T) {
	for _, mayFail := range []bool{false, true} {
		withRig(t, "after-start", func(r *rig) {
			r.inject("after-start", errInjected)
			r.serve()
			r.wantAlarm(alarm.HookFailed, true)
			r.wantRecorded("hook after-start (after-start): injected")
			r.change(func(s *cluster.ServiceSpec) { s.Hooks[0].MayFail = mayFail })
			r.inject("after-start", map[bool]error{true: errors.New("tolerated")}[mayFail])
			r.CloseTenure(decide.Close{Epoch: 1})
			r.serve()
			if r.wantAlarm(alarm.HookFailed, false); mayFail {
				r.wantRecorded("tolerated")
			}
		})
	}
}

func TestAHookOfAnUnknownProcessFails(t *testing.T) {
	withRig(t, "before-start", func(r *rig) {
		r.change(func(s *cluster.ServiceSpec) { s.Hooks[0].Process = "missing" })
		r.promote()
		r.want("guard guard")
		r.wantRecorded(`unknown process "missing"`)
	})
}

func TestOnlyBeforeMarkHooksStopAtTheFirstFailure(t *testing.T) {
	withRig(t, "before-mark before-mark after-mark after-mark", func(r *rig) {
		r.trace()
		r.inject("before-mark after-mark", errInjected)
		_, err := r.AroundMark(r.t.Context(), "x", nil)
		wantError(r.t, err, "(after-mark): injected")
		r.want("before-mark after-mark after-mark")
	})
}

func TestAHookDoesNotRunOutsideItsCgroup(t *testing.T) {
	withRig(t, "cgroup before-start", func(r *rig) {
		r.serve()
		run := func() error { return r.runHooks(r.t.Context(), "before-start", nil) }
		sysfault.Sweep{Skip: "^[a-z]+ /etc/"}.Run(r.t, func(attempt sysfault.Attempt) {
			if failed, calls := attempt(run), r.trace(); (failed == "") != (calls == "before-start") {
				r.t.Errorf("after a failure of %q, the calls are %q", failed, calls)
			}
		})
		r.inject("before-start", errInjected)
		time.Sleep(rigLease)
		wantError(r.t, run(), "the lease expired")
	})
}

func TestAHotServiceIsDemotedOnlyAfterTheLeftoversOfHooksAreKilled(t *testing.T) {
	withRig(t, "cgroup hot after-start", func(r *rig) {
		r.serve()
		kill := filepath.Join(r.Group.SubPath(hooksGroup), "cgroup.kill")
		must(r.t, os.WriteFile(kill, nil, 0o600))
		demote := func() error { return r.demoteProcesses(r.t.Context(), 1) }
		for _, call := range []string{"^mkdir", "^write .*cgroup.kill"} {
			wantError(r.t, sysfault.Fail(r.t, call, demote), sysfault.Err.Error())
			r.want("")
		}
		for _, want := range []string{"1", ""} { // no hook has run before the second demotion
			must(r.t, os.Truncate(kill, 0))
			must(r.t, demote())
			r.want("thaw demote")
			if got, _ := os.ReadFile(kill); string(got) != want {
				r.t.Errorf("cgroup.kill has %q, want %q", got, want)
			}
		}
		if open := sysfault.OpenFiles(r.Group.Path()); len(open) != 1 {
			r.t.Errorf("more than the service's own cgroup is open: %q", open)
		}
	})
}
