package node

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/sysfault"
)

// escape starts a process in the cgroup of a service and moves it to a scope. end removes both.
func (r *rig) escape(s *hosted) (end func()) {
	scope := r.n.root.Path() + "/session.scope"
	cmd := exec.Command("/bin/sh", "-c", `echo $$ >"$0/cgroup.procs" && exec sh -c 'echo $$ >"$0/cgroup.procs" && echo && exec sleep 1000' "$1"`,
		s.Group.Path()+"/run", scope)
	moved, err := cmd.StdoutPipe()
	r.must(errors.Join(err, os.Mkdir(scope, 0o755), cmd.Start()))
	end = sync.OnceFunc(func() {
		_, _ = cmd.Process.Kill(), cmd.Wait()
		eventually(r.T, "the scope is removed", func() bool { return os.Remove(scope) == nil })
	})
	r.Cleanup(end)
	_, err = moved.Read(make([]byte, 1))
	r.must(err)
	return end
}

func TestEscapesToAScopeAreGuardedWhileTheScopeExists(t *testing.T) {
	r, n := onHost(t)
	r.needTracker()
	s, e := r.idleService(cluster.ServiceSpec{Name: "db"}), &n.escapes
	r.must(n.startGuard())
	r.must(n.guardAdd(s))
	s.Extend(longTenure(s))
	r.equal("a search is due", e.isDue(0), false)
	round := func() error {
		e.findings = e.watcher.Look()
		e.guardScopes(n.ctx)
		n.judgeEscapes(s, nil)
		return nil
	}

	end := r.escape(s)
	r.equal("a search is due", e.isDue(0), true)
	r.must(sysfault.Fail(t, "session.scope/cgroup.events", round))
	r.contains(s.WhyUnready(), "the guard cannot watch")
	r.equal("services whose moves are handled", len(e.handled), 0)
	r.must(round())
	r.equal("doubts", s.Needs.Doubts(), "[]")
	r.equal("services whose moves are handled", len(e.handled), 1)
	no := scopeNos + e.lastNo
	r.equal("the scope is guarded", r.isGuarded(no), true)
	end()
	r.must(round())
	r.equal("the scope is guarded", r.isGuarded(no) || len(e.guarded) > 0, false)
	r.equal("a search is due", e.isDue(0), false)

	e.totals.Lost = 3
	n.judgeEscapes(s, nil)
	r.contains(s.Needs.Doubts(), "to track 3 processes")

	e.guard = nil // as after a restart of the guard, but this one refuses a second tracker
	r.contains(n.follow(n.ctx, n.guard.Load(), s), "the guard rejected")
	n.guardRemove(s)
	r.equal("what is remembered", len(e.owners)+len(e.handled)+len(e.seen)+len(e.watcher.Look().Handled), 0)

	n.close()
	e.handled[1] = 1
	r.equal("a new guard without a tracker fails", n.follow(n.ctx, n.guard.Load(), s) != nil, true)
	e.guard = n.guard.Load()
	r.equal("following without a tracker fails", n.follow(n.ctx, e.guard, s) != nil, true)
	_, err := e.tracker.Totals()
	r.equal("the tracker is closed", err != nil, true)
}

func TestEscapesWithoutATrackerAreADoubtUntilTheSpecChanges(t *testing.T) {
	r, n := onHost(t)
	r.contains(n.whyUntracked(), "disabled")
	r.processes = []supervise.ProcessState{{Name: "own", PID: 7}, {Name: "unit", PID: 8}, {Name: "own"}, {Name: "deleted", PID: 9}}
	s := r.idleService(cluster.ServiceSpec{Name: "db", Processes: []cluster.ProcessSpec{{Name: "own"}, {Name: "unit", Systemd: "app.service"}}})
	e := &n.escapes
	r.must(n.follow(n.ctx, nil, s))
	if got := e.ancestors(); len(got) != 2 || got[0].Service != s.Group || got[1].Service != s.Units {
		t.Errorf("the search begins at %+v", got)
	}
	now := cluster.Instant(time.Hour)
	r.equal("a search is due", []bool{e.isDue(now), e.isDue(now + 1), e.isDue(now.Add(searchEvery))}, "[true false true]")

	var log strings.Builder
	n.log = slog.New(slog.NewTextHandler(&log, nil))
	for _, adopted := range []bool{true, false} {
		n.noteEscape(cgroup.Escape{Group: s.Group.Path(), Name: "su", Pid: 7, To: "/user.slice", Adopted: adopted})
		n.judgeEscapes(s, nil)
		r.contains(s.Needs.Doubts(), "su (pid 7) moved from its cgroup to /user.slice")
	}
	r.contains(log.String(), "its new scope will be fenced")
	r.equal("lines in the log", strings.Count(log.String(), "\n"), 1)
	r.must(s.ChangeSpec(*s.Spec()))
	n.judgeEscapes(s, nil)
	r.equal("doubts", s.Needs.Doubts(), "[]")
}
