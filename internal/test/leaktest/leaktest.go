// Package leaktest fails a test that leaves goroutines, file descriptors or mappings of memory files behind.
package leaktest

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// Check requires that everything the process opens from now on is closed when the test and its later cleanups end.
// It suspends the garbage collector, which would close forgotten files, so the test must not be parallel.
func Check(t testing.TB) {
	percent, before := debug.SetGCPercent(-1), resources()
	t.Cleanup(func() {
		defer debug.SetGCPercent(percent)
		for pause := time.Millisecond; !t.Failed() && !t.Skipped(); pause *= 2 {
			left := slices.DeleteFunc(resources(), func(r string) bool { return slices.Contains(before, r) })
			if len(left) == 0 {
				return
			}
			if pause > tier.Hang/2 {
				t.Errorf("the test has leaked %q", left)
				return
			}
			time.Sleep(pause) // a goroutine may be about to close them
		}
	})
}

// ignored are the descriptors of the Go runtime and of package sysfault.
var ignored = []string{"anon_inode:[eventpoll]", "anon_inode:[eventfd]", "anon_inode:seccomp notify"}

func resources() (all []string) {
	links, _ := filepath.Glob("/proc/self/fd/*") // the pattern is valid
	for _, link := range links {
		if target, err := os.Readlink(link); err == nil && !slices.Contains(ignored, target) {
			target = strings.TrimSuffix(target, " (deleted)")
			all = append(all, filepath.Base(link)+" "+target)
		}
	}
	maps, _ := os.ReadFile("/proc/self/maps")
	for line := range strings.Lines(string(maps)) {
		if strings.Contains(line, "/memfd:") {
			all = append(all, line)
		}
	}
	return all
}
