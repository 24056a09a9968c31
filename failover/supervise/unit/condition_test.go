package unit

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/rt"
)

func TestOnlyAServiceUnitCanBeAProcess(t *testing.T) {
	newPeer(t)
	must(t, Exists(claim.Unit))
	if got := Obstacles(claim.Unit); len(got) != 0 {
		t.Errorf("a plain service has the obstacles %v", got)
	}
	if got := fmt.Sprint(Obstacles("db.socket")); !strings.Contains(got, "not a service unit") {
		t.Errorf("a socket has the obstacles %v", got)
	}
}

func TestAUnitOutsideItsSliceMayNotStart(t *testing.T) {
	permit := t.TempDir() + "/permit"
	must(t, os.WriteFile(permit, nil, 0o600))
	for why, args := range map[string][]string{"internal command": {permit}, "cannot fence this unit": {permit, "db", claim.Slice}} {
		if err := MayStart(args); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%q: got %v, want %q", args, err, why)
		}
	}
}

func TestAUnitMayStartOnlyWithPermissionAndAValidLease(t *testing.T) {
	_, u := ready(t)
	replace(t, &ownCgroup, t.TempDir()+"/cgroup")
	must(t, os.WriteFile(ownCgroup, []byte("0::/"+claim.Slice+"/db.service\n"), 0o600))
	lease := func(left time.Duration) string {
		w, err := page.Create("db")
		must(t, err)
		t.Cleanup(func() { w.Close() })
		w.Set(7, rt.Now().Add(left), page.Active)
		return fmt.Sprint("/proc/self/fd/", w.File().Fd())
	}
	args := []string{leaveOf(u.Unit), "db", claim.Slice}
	for _, path := range []string{lease(0), ownCgroup + ".missing", os.DevNull} {
		must(t, u.Allow(path))
		wantError(t, MayStart(args), "service db, which is not active")
	}
	for _, path := range []string{lease(time.Hour), ""} {
		must(t, u.Allow(path))
		must(t, MayStart(args))
	}
	must(t, u.Forbid())
	wantError(t, MayStart(args), "service db, which is not active")
}
