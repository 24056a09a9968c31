package server

import (
	"context"
	"os"
	"path/filepath"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/internal/test/sysfault"
)

var errInjected error = sysfault.Err

func wantEqual[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

// wantText requires a phrase in got. The empty phrase requires an empty text.
func wantText(t testing.TB, got, phrase string) {
	t.Helper()
	if !strings.Contains(got, phrase) || phrase == "" && got != "" {
		t.Errorf("got %q, want %q", got, phrase)
	}
}

// wantErr requires a phrase in err. The empty phrase requires nil.
func wantErr(t testing.TB, err error, phrase string) {
	t.Helper()
	if (err == nil) != (phrase == "") || err != nil && !strings.Contains(err.Error(), phrase) {
		t.Errorf("got the error %v, want %q", err, phrase)
	}
}

func wantInjected(t testing.TB, err error) {
	t.Helper()
	wantErr(t, err, errInjected.Error())
}

// wantReported requires that f returns the error of the system calls that match the pattern.
func wantReported(t testing.TB, pattern string, f func() error) {
	t.Helper()
	if err := sysfault.Fail(t, pattern, f); !sysfault.Is(err) {
		t.Errorf("%q has failed, but the result is: %v", pattern, err)
	}
}

func errOf[T any](_ T, err error) error { return err }

func exists(path string) bool { return errOf(os.Lstat(path)) == nil }

// pass advances the clock of a synctest bubble, and waits until its goroutines are idle.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func inBackground(f func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return done
}

func canceled() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// wantNoLeaks fails a test that leaves a descriptor open. The test must not be parallel.
func wantNoLeaks(t *testing.T) {
	list := func() (open []string) {
		links, _ := filepath.Glob("/proc/self/fd/*")
		for _, name := range links {
			if to, err := os.Readlink(name); err == nil && !strings.HasPrefix(to, "anon_inode:") { // the runtime's
				open = append(open, name+" "+to)
			}
		}
		return open
	}
	percent, before := debug.SetGCPercent(-1), list() // a finalizer would hide a leak
	t.Cleanup(func() {
		defer debug.SetGCPercent(percent)
		for _, fd := range list() {
			if !slices.Contains(before, fd) {
				t.Errorf("still open: %s", fd)
			}
		}
	})
}

// fileWith returns a file that can be attached to a message.
func fileWith(t *testing.T, content string) []*os.File {
	f, err := memFile([]byte(content))
	noErr(t, err)
	return []*os.File{f}
}

func wireOn(c packets) *wire { return &wire{conn: c, buf: make([]byte, maxPacket)} }
