package member

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/socketstest"
	"github.com/hanode/hanode/internal/test/tier"
)

// The other voter of a's group does not exist: whoever starts a has to get an answer, or could never start the other one.
func TestSystemdHearsThatAMemberIsReadyBeforeThereIsAQuorum(t *testing.T) {
	dir := t.TempDir()
	addr := &net.UnixAddr{Name: filepath.Join(dir, "notify"), Net: "unixgram"}
	l, err := net.ListenUnixgram("unixgram", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	t.Setenv("NOTIFY_SOCKET", addr.Name)
	t.Setenv("WATCHDOG_USEC", "3000000")
	t.Setenv("WATCHDOG_PID", "")
	h := &host{t: t, name: "a", dir: filepath.Join(dir, "a")}
	t.Cleanup(h.stop)
	ident, err := Init(InitOptions{Dir: h.dir, Name: "a", Cluster: "test", Site: "default", Advertise: "127.0.7.9:" + strconv.Itoa(freePort(t))})
	if err != nil {
		t.Fatal(err)
	}
	id, _ := ident.ID()
	log := filepath.Join(h.dir, "raft")
	if err := os.RemoveAll(log); err != nil {
		t.Fatal(err)
	}
	if err := raft.Bootstrap(log, ident.ClusterID, cluster.ServerID("a", id), "b-00000000"); err != nil {
		t.Fatal(err)
	}
	h.start()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	socket := filepath.Join(dir, "api")
	go func() { done <- Notify(ctx, socket, h.m) }()
	heard := func(what, before string) {
		t.Helper()
		b := make([]byte, 4096)
		for {
			if err := l.SetReadDeadline(time.Now().Add(tier.Timeout(20 * time.Second))); err != nil {
				t.Fatal(err)
			}
			n, err := l.Read(b)
			if err != nil {
				t.Fatalf("%s was not heard: %v", what, err)
			}
			said := string(b[:n])
			if strings.Contains(said, what) {
				return
			}
			if before != "" && strings.Contains(said, before) {
				t.Fatalf("%s came before %s", before, what)
			}
		}
	}
	heard("STATUS=Waiting for a quorum", "READY=1")
	heard("WATCHDOG=1", "READY=1")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	heard("READY=1", "")
	heard("WATCHDOG=1", "")
	cancel()
	heard("STOPPING=1", "")
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestTheWatchdogIsFedOnlyWhileEveryLoopRuns(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		within := notifySocket(t, "300000")
		var current atomic.Pointer[Member]
		current.Store(idle(t).listed().admitted().m)
		go NotifyOf(t.Context(), "", func() []*Member { return []*Member{current.Load()} })
		expect(t, "at the start", within(time.Millisecond), "[STATUS=starting READY=1 STATUS=Participating in the cluster WATCHDOG=1]")
		expect(t, "within the timeout", within(300*time.Millisecond), "[WATCHDOG=1 WATCHDOG=1 WATCHDOG=1]")
		hung := &Member{loop: &loop{done: make(chan struct{})}}
		defer close(hung.loop.done)
		current.Store(hung)
		expect(t, "a hung loop feeds the watchdog", slices.Contains(within(500*time.Millisecond), "WATCHDOG=1"), false)
		Stopping(2 * time.Second)
		expect(t, "at the end", within(0), "[EXTEND_TIMEOUT_USEC=2000000]")
	})
}

func TestWithoutAWatchdogSystemdHearsOnlyOfChanges(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		within := notifySocket(t, "")
		m := idle(t).listed().admitted().m
		go Notify(t.Context(), "", m)
		expect(t, "the messages", within(5*time.Second), "[STATUS=starting READY=1 STATUS=Participating in the cluster]")
	})
}

// notifySocket receives in place of systemd. The function lets time pass, and returns the new messages.
func notifySocket(t *testing.T, watchdogMicros string) func(time.Duration) []string {
	socket := nstest.MemoryDir(t) + "/n"
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_DGRAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	must(t, err, syscall.Bind(fd, &syscall.SockaddrUnix{Name: socket}))
	t.Cleanup(func() { syscall.Close(fd) })
	t.Setenv("NOTIFY_SOCKET", socket)
	t.Setenv("WATCHDOG_USEC", watchdogMicros)
	t.Setenv("WATCHDOG_PID", "")
	return func(d time.Duration) (messages []string) {
		time.Sleep(d)
		for b := make([]byte, 256); ; {
			n, err := syscall.Read(fd, b)
			if err != nil {
				return messages
			}
			messages = append(messages, string(b[:n]))
		}
	}
}
