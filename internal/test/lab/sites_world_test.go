package lab

import (
	"context"
	"path/filepath"
	"testing"
	"time"
)

// twoSites builds a world of sites for a test, which fails with the world's first error.
func twoSites(t *testing.T, set siteSetting) *siteWorld {
	t.Helper()
	alongside(t)
	dir := programs(t)
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	set.profile, set.writes = "normal", 50*time.Millisecond
	w := openSites(ctx, Config{Self: testSelf(t), Hanode: filepath.Join(dir, "hanode"), Witness: filepath.Join(dir, "witness")}, set)
	t.Cleanup(func() {
		defer cancel()
		if w.err != nil {
			t.Error(w.err)
		}
		for host := range w.daemons {
			if t.Failed() {
				t.Logf("the log of %s ends with: %s", host, w.host(host).Tail("daemon", 6000))
			}
		}
		must(t, w.close())
	})
	if w.err != nil {
		t.FailNow()
	}
	return w
}
