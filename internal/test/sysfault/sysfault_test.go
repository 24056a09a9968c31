package sysfault

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// save replaces a file, optionally with a bug.
func save(path, bug string) error {
	f, err := os.Create(path + ".new")
	if err != nil {
		return err
	}
	if _, err := f.WriteString("text"); err != nil {
		if bug == "leak" {
			leaked = f
			return err
		}
		return errors.Join(err, f.Close())
	}
	if err = f.Sync(); bug == "swallow" {
		err = nil
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

var leaked *os.File

type recorder struct {
	testing.TB
	errors []string
}

func (r *recorder) Errorf(format string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(format, args...))
}

func TestASweepFailsEachCallOnce(t *testing.T) {
	var names []string
	Sweep{Also: "^close"}.Run(t, func(attempt Attempt) {
		path := t.TempDir() + "/file"
		failed := attempt(func() error { return save(path, "") })
		names = append(names, strings.TrimSuffix(failed, " "+path+".new"))
		if _, err := os.Stat(path); (err == nil) != (failed == "") {
			t.Errorf("after the failure of %q: %v", failed, err)
		}
	})
	if want := []string{"", "open", "write", "fsync", "close", "rename", ""}; !slices.Equal(names, want) {
		t.Errorf("failed %q, want %q", names, want)
	}
}

func TestASweepFindsSwallowedErrorsAndLeaks(t *testing.T) {
	for bug, want := range map[string]string{"swallow": `"fsync `, "leak": "the operation left"} {
		r := &recorder{TB: t}
		Sweep{}.Run(r, func(attempt Attempt) {
			dir := t.TempDir()
			attempt(func() error { return save(dir+"/file", bug) })
		})
		if len(r.errors) != 1 || !strings.HasPrefix(r.errors[0], want) {
			t.Errorf("the bug %s is reported as %q", bug, r.errors)
		}
	}
	leaked.Close()
}

func TestChildProcessesAreNotAffected(t *testing.T) {
	err := FailWith(t, "^socket|/proc/", syscall.EMFILE, func() error {
		if out, err := exec.Command("cat", "/proc/uptime").CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
		_, err := net.Listen("unix", "@sysfault")
		return err
	})
	if !errors.Is(err, syscall.EMFILE) {
		t.Errorf("got %v", err)
	}
}

func TestAPatternMustMatch(t *testing.T) {
	r := &recorder{TB: t}
	if err := Fail(r, "^fsync", func() error { return nil }); err != nil || len(r.errors) != 1 {
		t.Errorf("got %v and %q", err, r.errors)
	}
}

func TestSimulatedTimePasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir() + "/new"
		calls := Trace(t, func() {
			time.Sleep(time.Hour)
			_ = os.Mkdir(dir, 0o700)
		})
		if !slices.Equal(calls, []string{"mkdir " + dir}) {
			t.Errorf("traced %q", calls)
		}
	})
}

var garbage []byte

// socket is a raw system call. Now and then, a garbage collection is just ending when the interception begins.
func TestRawCallsAreAnsweredWhileACollectionEnds(t *testing.T) {
	for round := range tier.Size(50, 5000) {
		t.Run("", func(t *testing.T) {
			for range 1 + round%40 {
				garbage = make([]byte, 64<<10)
			}
			err := Fail(t, "socket", func() error {
				_, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_DGRAM, 0)
				return err
			})
			if !Is(err) {
				t.Errorf("got %v, want the injected error", err)
			}
		})
	}
}
