package supervise

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/leaktest"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/internal/test/tier"
)

// With BARRIER=1 the sender hands over the end of a pipe and waits until it is closed, as systemd-notify does after each
// message. The program sends from a network namespace of its own.
func TestWhoAsksForABarrierIsAnsweredFromAnyNetworkNamespace(t *testing.T) {
	spec := sh("n", `exec unshare -n python3 -c '
import os, select, socket, time
s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
s.connect(os.environ["NOTIFY_SOCKET"])
s.send(b"STATUS=three records")
r, w = os.pipe()
socket.send_fds(s, [b"BARRIER=1"], [w])
os.close(w)
done, _, _ = select.select([r], [], [], 10)
print("barrier", "closed" if done and os.read(r, 1) == b"" else "open", flush=True)
s.send(b"READY=1")
time.sleep(1000)'`)
	spec.Ready = "notify"
	w := newWorld(t, nil, spec)
	if err := w.Start(within(t, tier.Timeout(15*time.Second)), Active, 1); err != nil {
		t.Fatal(err)
	}
	if got := w.line("n: barrier "); got != "n: barrier closed" {
		t.Error(got)
	}
	if p := w.Processes()[0]; p.Status != "three records" {
		t.Errorf("%+v", p)
	}
}

func TestSocketsOfKilledDaemonsAreRemoved(t *testing.T) {
	leaktest.Check(t)
	privateNotifyDir(t)
	live, err := listenNotify()
	must(t, err)
	defer live.close()
	old, err := listenNotify()
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(old.name, notifyDir) {
		t.Fatal("the socket is " + old.name)
	}
	old.conn.Close() // its file stays, as after SIGKILL
	next, err := listenNotify()
	if err != nil {
		t.Fatal(err)
	}
	defer next.close()
	if _, err := os.Lstat(old.name); !os.IsNotExist(err) {
		t.Errorf("%s: %v", filepath.Base(old.name), err)
	}
	if _, err := os.Lstat(live.name); err != nil {
		t.Error(err)
	}
}

func TestTheNotifySocketIsAbstractIfItCannotBeAFile(t *testing.T) {
	leaktest.Check(t)
	privateNotifyDir(t)
	listen := func() error {
		n, err := listenNotify()
		if err != nil {
			return err
		}
		defer n.close()
		if n.name[0] != '@' {
			t.Errorf("the socket is %s", n.name)
		}
		return nil
	}
	must(t, sysfault.Fail(t, "^chmod", listen))
	for _, notifyDir = range []string{os.DevNull, t.TempDir() + "/" + strings.Repeat("long", 30)} {
		must(t, listen())
	}
}

// barrier sends a message with a descriptor, and waits until the supervisor has closed that.
func barrier(socket, message string) error {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	err = unix.Sendmsg(fd, []byte(message), unix.UnixRights(int(w.Fd())), &unix.SockaddrUnix{Name: socket}, 0)
	return errors.Join(err, w.Close(), r.SetReadDeadline(time.Now().Add(tier.Hang)), errorOf(io.ReadAll(r)))
}

func TestAProcessThatAsksForRoleSignalsAfterItsPromotionIsSignaled(t *testing.T) {
	self, _ := os.Executable()
	spec := hot(`trap 'echo promoted' USR1; trap '"$0" notify ` + signalsEnv + `=1' ALRM; echo $NOTIFY_SOCKET; ` + forever)
	spec.Start = append(spec.Start, self)
	w := newWorld(t, nil, spec)
	w.start(Standby)
	must(t, barrier(strings.TrimPrefix(w.line("notify-"), "p: "), "STATUS=from outside"))
	w.start(Active)
	p := w.Processes()[0]
	if p.Status != "" || p.PID <= 1 {
		t.Fatalf("the process is %+v", p)
	}
	must(t, syscall.Kill(p.PID, syscall.SIGALRM)) // not SIGHUP, which a shell cannot trap under nohup
	w.line("p: promoted")
}
