package supervise

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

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
	if os.Geteuid() != 0 {
		t.Skip("needs root for /run/hanode")
	}
	old, err := listenNotify()
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(old.name, notifyDir) {
		t.Skip("this machine takes no sockets in " + notifyDir)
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
	if _, err := os.Lstat(next.name); err != nil {
		t.Error(err)
	}
}
