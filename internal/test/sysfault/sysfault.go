// Package sysfault makes system calls fail, so that tests reach the error paths of unmodified code.
//
// The function under test runs on a thread of its own, under a seccomp filter. Other goroutines and child processes
// are not affected. A call is described by its name and its file, such as "fsync /tmp/x/state.new" or "socket", and
// patterns are regular expressions for that text. Reads and writes of sockets and pipes never fail.
//
// The package works without root and in a synctest bubble. It needs Linux 5.19, and skips the test otherwise.
// It suspends the garbage collector, so the test must not be parallel, and the function must not call runtime.GC.
package sysfault

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// Err is the injected error.
const Err = syscall.EIO

// Is reports whether err wraps or quotes the injected error.
func Is(err error) bool {
	return errors.Is(err, Err) || err != nil && strings.Contains(err.Error(), Err.Error())
}

// Trace returns the calls that f makes, in sequence.
func Trace(t testing.TB, f func()) (calls []string) {
	t.Helper()
	intercept(t, f, func(call string) syscall.Errno {
		calls = append(calls, call)
		return 0
	})
	return calls
}

// Fail runs f while all calls that match the pattern fail with Err. The test fails if there is no such call.
func Fail(t testing.TB, pattern string, f func() error) error {
	t.Helper()
	return FailWith(t, pattern, Err, f)
}

// FailWith is Fail with another error.
func FailWith(t testing.TB, pattern string, errno syscall.Errno, f func() error) (err error) {
	t.Helper()
	var calls []string
	matches := matcher(pattern)
	intercept(t, func() { err = f() }, func(call string) syscall.Errno {
		if calls = append(calls, call); matches(call) {
			return errno
		}
		return 0
	})
	if !slices.ContainsFunc(calls, matches) {
		t.Errorf("no system call matches %q: %q", pattern, calls)
	}
	return err
}

// Sweep fails each system call of an operation in turn, and requires that the operation reports the error.
type Sweep struct {
	Skip      string // calls that are not failed, because the operation may ignore their errors
	Also      string // calls of stat, access and close to fail; by default none, as package os ignores many of them
	KeepsOpen bool   // the operation may leave files in the temporary directory open
}

// Attempt runs the operation of a Sweep. It returns the call that has failed, or "" if there was none.
type Attempt func(operation func() error) (failed string)

// Run calls scenario once without a fault, and then once for each call. The scenario prepares new files, calls
// attempt exactly once, and checks what is left. A call that has failed fails again if the operation repeats it.
func (s Sweep) Run(t testing.TB, scenario func(attempt Attempt)) {
	t.Helper()
	for n := 0; ; n++ {
		var failed string
		scenario(func(operation func() error) string {
			t.Helper()
			failed = s.attempt(t, n, operation)
			return failed
		})
		if n == 1 && failed == "" {
			t.Error("the operation makes no system call that could fail")
		}
		if n > 0 && failed == "" {
			return
		}
	}
}

// attempt fails the nth call, or none for 0.
func (s Sweep) attempt(t testing.TB, n int, operation func() error) (failed string) {
	t.Helper()
	skip, also, optional := matcher(s.Skip), matcher(s.Also), matcher(`^(stat|access|close) `)
	var err error
	var opened []string
	before := OpenFiles(os.TempDir())
	intercept(t, func() { err = operation() }, func(call string) syscall.Errno {
		if path, ok := strings.CutPrefix(call, "open "); ok {
			opened = append(opened, path)
		}
		if !skip(call) && (!optional(call) || also(call)) {
			if n--; n == 0 {
				failed = call
			}
		}
		if call == failed {
			return Err
		}
		return 0
	})
	switch {
	case failed == "" && err != nil:
		t.Fatalf("the operation fails without a fault: %v", err)
	case failed != "" && !Is(err):
		t.Errorf("%q has failed, but the operation returned: %v", failed, err)
	}
	for _, path := range OpenFiles(os.TempDir()) {
		if !s.KeepsOpen && slices.Contains(opened, path) && !slices.Contains(before, path) {
			t.Errorf("the operation left %s open (failed call: %q)", path, failed)
		}
	}
	return failed
}

// OpenFiles returns the files in or below dir that this process has open, including deleted ones.
func OpenFiles(dir string) (paths []string) {
	links, _ := filepath.Glob("/proc/self/fd/*") // the pattern is valid
	for _, link := range links {
		if path, err := os.Readlink(link); err == nil && strings.HasPrefix(path+"/", filepath.Clean(dir)+"/") {
			paths = append(paths, strings.TrimSuffix(path, " (deleted)"))
		}
	}
	return paths
}

// matcher compiles a pattern. The empty pattern matches nothing.
func matcher(pattern string) func(string) bool {
	if pattern == "" {
		return func(string) bool { return false }
	}
	return regexp.MustCompile(pattern).MatchString
}
