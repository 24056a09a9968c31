package unit

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestAFailedWriteOfADropInIsReportedAndRepairedByTheNextCall(t *testing.T) {
	p := newPeer(t)
	c := claim
	c.Slice = "hanode.slice"
	sysfault.Sweep{Skip: `^(open|read|readdir) .*(\.slice|\.conf|\.d|/\d+)$`}.Run(t, func(attempt sysfault.Attempt) {
		runtimeUnits = t.TempDir()
		failed := attempt(func() error { return Tell(t.Context(), nodeSlice, []Claim{c}) })
		if path, ok := strings.CutPrefix(failed, "write "); ok && errorOf(os.Stat(path)) == nil {
			t.Errorf("the incomplete file %s is left", path)
		}
		must(t, Tell(t.Context(), nodeSlice, []Claim{c}))
		p.do(func() {
			if p.slice() != c.Slice {
				t.Errorf("after a failed %s, the slice is %s", failed, p.slice())
			}
			p.loaded = ""
		})
	})
}

func TestAReleasedUnitLeavesNoFilesAndOtherNodesKeepTheirs(t *testing.T) {
	ready(t)
	for _, node := range []string{"hanode-b.slice", nodeSlice} {
		must(t, Tell(t.Context(), node, nil))
		for _, path := range []string{filepath.Dir(dropInOf(claim.Unit)), leaveOf(claim.Unit)} {
			if _, err := os.Stat(path); os.IsNotExist(err) != (node == nodeSlice) {
				t.Errorf("after %s has released its units, %s: %v", node, path, err)
			}
		}
	}
}

func TestAFailedReloadIsNotRepeatedImmediately(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, _ *Unit) {
		p.do(func() { p.revert(); p.refuse = "Reload" })
		wantError(t, tell(t), refused)
		p.do(func() { p.refuse = "" })
		wantError(t, tell(t), refused)
		time.Sleep(reloadPause)
		must(t, tell(t))
	})
}

func TestCallersStopWaitingForAReloadThatHangs(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, u *Unit) {
		p.do(func() { p.revert(); p.ignore = "Reload" })
		first := async(t, func() error { return u.repair(within(t, 10*time.Second), State{}, false) })
		synctest.Wait()
		wantError(t, Tell(within(t, time.Second), nodeSlice, nil), "deadline exceeded")
		wantError(t, u.repair(within(t, time.Second), State{}, false), "deadline exceeded")
		u.limits.Start = time.Second
		wantError(t, u.Start(), "start_timeout = 1s")
		wantError(t, u.Fault(), "has not loaded")
		wantError(t, first(), "daemon-reload failed")
	})
}

func TestFailuresToChangeTheStartPermissionAreReported(t *testing.T) {
	_, u := ready(t)
	sysfault.Sweep{}.Run(t, func(attempt sysfault.Attempt) {
		leaves = t.TempDir() + "/units"
		attempt(func() error { return u.Allow("page") })
	})
	take := func() error { return errorOf(Take(t.Context(), claim, generous)) }
	wantError(t, sysfault.Fail(t, "^unlink", take), "cannot prevent it from starting")
	must(t, take())
	wantError(t, errorOf(os.Stat(leaveOf(u.Unit))), "no such file")
}

func TestTakeNeedsTheSliceAndNoticesItsRemoval(t *testing.T) {
	p, u := ready(t)
	slice := filepath.Dir(p.group.Path())
	must(t, os.Rename(slice, slice+".old"))
	wantError(t, u.Start(), "the guard can no longer fence")
	must(t, os.Rename(slice+".old", slice))
	openSlice = func(string) (*cgroup.Group, error) { return nil, errors.New("cgroup2 is not mounted") }
	wantError(t, errorOf(Take(t.Context(), claim, generous)), "not mounted")
}
