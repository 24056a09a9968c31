package agent

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// onDialingThread runs a function on the thread that connects, because the dialer asks its context for the deadline.
type onDialingThread struct {
	context.Context
	run func()
}

func (c onDialingThread) Deadline() (time.Time, bool) {
	c.run()
	return c.Context.Deadline()
}

func TestAThreadThatConnectsAsAUserCanStillMapLockedMemory(t *testing.T) {
	mapLocked := func() error {
		b, err := unix.Mmap(-1, 0, 64<<10, unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_LOCKED)
		if err != nil {
			return err
		}
		return unix.Munmap(b)
	}
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_MEMLOCK, &limit); err != nil {
		t.Fatal(err)
	}
	defer unix.Setrlimit(unix.RLIMIT_MEMLOCK, &limit)
	nobody, err := user.Lookup("nobody")
	if err != nil || os.Geteuid() != 0 || unix.Setrlimit(unix.RLIMIT_MEMLOCK, &unix.Rlimit{Cur: 4096, Max: limit.Max}) != nil || mapLocked() != nil {
		t.Skip("needs root with CAP_IPC_LOCK, and the user nobody")
	}
	path := fmt.Sprint("@hanode-test-", os.Getpid())
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var uid int
	var mapped error
	c, err := dialAs(onDialingThread{t.Context(), func() { uid, mapped = unix.Geteuid(), mapLocked() }}, nobody, path)
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	if fmt.Sprint(uid) != nobody.Uid || mapped != nil {
		t.Errorf("the thread had UID %d, and its mapping returned %v", uid, mapped)
	}
	threads, _ := filepath.Glob("/proc/self/task/*/status")
	for _, file := range threads {
		if status, err := os.ReadFile(file); err == nil && !strings.Contains(string(status), "Uid:\t0\t0\t0\t0") {
			t.Errorf("%s: a thread is no longer root", file)
		}
	}
}
