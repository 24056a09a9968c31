package launch

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/test/leaktest"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/internal/test/tier"
)

func socketPair(t *testing.T) (*net.UnixConn, *os.File) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	must(t, err)
	ours, theirs := os.NewFile(uintptr(fds[0]), "daemon"), os.NewFile(uintptr(fds[1]), "server")
	defer ours.Close()
	conn, err := net.FileConn(ours)
	must(t, err)
	t.Cleanup(func() { conn.Close(); theirs.Close() })
	return conn.(*net.UnixConn), theirs
}

// faultyServer installs a fork server that handles one request: it replies with errno, or exits if that is 0.
func faultyServer(t *testing.T, errno syscall.Errno) {
	conn, server := socketPair(t)
	n := &nursery{conn: conn, gone: make(chan struct{}), waiting: map[uint32]chan born{}}
	present.Store(n)
	go func() { n.listen(); close(n.gone) }()
	go func() {
		defer server.Close()
		if server.Read(make([]byte, 1)); errno != 0 {
			for range 3 { // duplicates must not block the daemon
				server.Write(born{Seq: 1, Errno: errno}.encode())
			}
		}
	}()
	t.Cleanup(func() {
		present.Store(nil)
		conn.Close()
		if <-n.gone; len(n.waiting) > 0 {
			t.Error("a finished request is still registered")
		}
	})
}

func TestTheExecHelperStartsWhatTheForkServerCannot(t *testing.T) {
	faultyServer(t, syscall.ENOSYS)
	must(t, Succeed(t.Context(), program("true")))
}

func TestAStartWithAnUnknownOutcomeIsRepeatedOnlyInAnEmptyCgroup(t *testing.T) {
	p := program("true")
	faultyServer(t, 0)
	wantError(t, Succeed(t.Context(), p), "may or may not have started")

	p.Cgroup = sub(t, group(t), "p")
	faultyServer(t, 0)
	err := sysfault.Fail(t, "^open .*cgroup.kill", func() error { return Succeed(t.Context(), p) })
	wantError(t, err, "may or may not have started the program: cannot open")

	faultyServer(t, 0)
	must(t, Succeed(t.Context(), p))
}

func TestOnlyAForkServerThatDoesNotReplyIsDisconnected(t *testing.T) {
	conn, _ := socketPair(t)
	synctest.Test(t, func(t *testing.T) {
		n, reply := &nursery{conn: conn}, make(chan born, 1)
		reply <- born{}
		must(t, errorOf(n.answer(reply)))
		time.Sleep(time.Hour)
		must(t, errorOf(conn.Write([]byte("x"))))
		wantError(t, errorOf(n.answer(reply)), "may or may not")
		wantError(t, errorOf(conn.Write([]byte("x"))), "closed")
	})
}

func TestAForkServerThatHangsIsKilledAtShutdown(t *testing.T) {
	leaktest.Check(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Hang)
	defer cancel()
	go func() {
		defer cancel()
		for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
			if n := present.Load(); n != nil {
				unix.Kill(n.pid, unix.SIGSTOP)
				return
			}
		}
	}()
	must(t, KeepNursery(ctx, slog.New(slog.DiscardHandler)))
	wantError(t, ctx.Err(), "canceled")
}

func TestAForkServerThatCannotStartLeavesNoZombie(t *testing.T) {
	leaktest.Check(t) // an unreaped child has a pidfd
	deny(t, unix.SYS_SETPRIORITY, 0)
	wantError(t, errorOf(openNursery()), "cannot start the fork server")
}

func TestAForkServerThatHangsDuringItsStartIsKilled(t *testing.T) {
	r, err := Start(program("sleep", "3600"))
	must(t, err)
	watchdog := time.AfterFunc(tier.Hang, func() { r.Signal(syscall.SIGKILL) })
	wantError(t, r.execOrReap(-time.Second), "did not execute its program")
	if !watchdog.Stop() || !errors.Is(r.Signal(0), os.ErrProcessDone) {
		t.Error("the process was left running")
	}
}

func TestOnlyTheForkServerItselfIsRealtime(t *testing.T) {
	n := nursed(t)
	// The server normally sets its class as it starts. The wait runs out if that is not permitted, or was undone already.
	for end := time.Now().Add(time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if policy, _, _ := rt.Policy(n.pid); policy != unix.SCHED_NORMAL {
			break
		}
	}
	rt.Calm(n.pid) // as if the daemon had been delayed after the fork
	r, err := Run(t.Context(), program("cut", "-d ", "-f41", "/proc/self/stat"))
	if err != nil || string(r.Output) != "0\n" {
		t.Errorf("the program has the policy %q, %v", r.Output, err)
	}
	policy, _, err := rt.Policy(n.pid)
	must(t, err)
	if policy == unix.SCHED_NORMAL && unix.SchedSetAttr(n.pid, &unix.SchedAttr{Policy: unix.SCHED_RR, Priority: 1}, 0) == nil {
		t.Error("the fork server is not real-time, although that is permitted")
	}
}

func TestTheForkServerSaysWhyItExits(t *testing.T) {
	run := func(socket *os.File, err error) error {
		must(t, err)
		defer socket.Close()
		return Succeed(t.Context(), Program{Argv: []string{self, Subcommand, stay}, Files: []*os.File{socket}})
	}
	wantError(t, run(os.OpenFile("/", unix.O_PATH, 0)), "fcntl: bad file descriptor")
	wantError(t, run(os.Open(os.DevNull)), "recvmsg: socket operation on non-socket")
	conn, server := socketPair(t)
	must(t, errors.Join(errorOf(conn.Write([]byte("not a request"))), conn.CloseRead()))
	wantError(t, run(server, nil), "write: broken pipe")
	deny(t, unix.SYS_CLOSE_RANGE, 0)
	wantError(t, run(os.Open(os.DevNull)), "close_range: ")
}
