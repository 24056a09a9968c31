package guard

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/netid/vip"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func wantError(t *testing.T, err error, phrase string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), phrase) {
		t.Errorf("got %v, want an error with %q", err, phrase)
	}
}

// bench is the guard's side of the socket in this process, with ordinary files for a cgroup. The test supplies the time.
type bench struct {
	*testing.T
	*keeper
	daemon *os.File
	dir    string
	page   *page.Writer
}

const benchDeadline = cluster.Instant(time.Hour)

func newBench(t *testing.T) *bench {
	pair := must(unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0))
	b := &bench{t, must(newKeeper(pair[1])), os.NewFile(uintptr(pair[0]), "daemon"), t.TempDir(), must(page.Create(t.Name()))}
	t.Cleanup(func() {
		b.daemon.Close()
		b.page.Close()
		for _, fd := range []int{b.sock, b.timer, b.netlink} {
			unix.Close(fd)
		}
	})
	b.page.SetTTL(time.Second)
	b.page.Set(3, benchDeadline, page.Active)
	return b
}

func (b *bench) answers() (all []answer) {
	for buf := make([]byte, maxMessage); ; {
		n, _, err := unix.Recvfrom(int(b.daemon.Fd()), buf, unix.MSG_DONTWAIT)
		if err != nil || n == 0 {
			return all
		}
		all = append(all, must(decodeAnswer(buf[:n])))
	}
}

func requestOf(kind uint32, netlink ...[]byte) []byte {
	return must(encodeRequest(kind, 5, 7, netlink))
}

// ask sends a request with the descriptors of a service.
func (b *bench) ask(request []byte, want unix.Errno) {
	b.Helper()
	fds := []int{int(b.page.File().Fd())}
	for _, name := range []string{"freeze", "kill", "life", "abort"} {
		f := must(os.OpenFile(filepath.Join(b.dir, name), os.O_CREATE|os.O_RDWR, 0o600))
		defer f.Close()
		fds = append(fds, int(f.Fd()))
	}
	must(unix.SendmsgN(int(b.daemon.Fd()), request, unix.UnixRights(fds...), nil, 0))
	b.receive()
	if got := b.answers(); !slices.Equal(got, []answer{{kind: kindDone, seq: 5, no: 7, errno: uint32(want)}}) {
		b.Fatalf("got %+v, want errno %d", got, want)
	}
}

func (b *bench) setPopulated(digit string) {
	if err := os.WriteFile(b.dir+"/life", []byte("frozen 0\npopulated "+digit+"\n"), 0o600); err != nil {
		b.Fatal(err)
	}
}

// wantWritten checks what the guard has written to the files since the last call.
func (b *bench) wantWritten(want string) {
	b.Helper()
	var got []string
	for _, name := range []string{"freeze", "kill", "abort"} {
		if text := must(os.ReadFile(filepath.Join(b.dir, name))); len(text) > 0 {
			got = append(got, name+"="+string(text))
			must(os.Create(filepath.Join(b.dir, name))).Close()
		}
	}
	if strings.Join(got, " ") != want {
		b.Errorf("the guard wrote %q, want %q", got, want)
	}
}

// absentAddress is on an interface that does not exist, so the kernel refuses to delete it.
var absentAddress = vip.DeleteMessage(1<<30, netip.MustParsePrefix("192.0.2.1/32"))

func TestEnforcementIsReportedStepByStep(t *testing.T) {
	ns, b := nstest.New(t), newBench(t)
	unix.Close(b.netlink)
	ns.MustDo(func() (err error) {
		b.netlink, err = unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
		return err
	})
	b.ask(requestOf(kindAdd, absentAddress), 0)
	for _, step := range []struct {
		at                         time.Duration
		populated, written, events string
	}{
		{-158 * ms, "1", "freeze=1", "[froze 2ms]"},
		{3 * ms, "1", "freeze=0 kill=1", "[killed 3ms removed the addresses of 3ms no such device]"},
		{104 * ms, "1", "kill=1 abort=1", "[aborted the volume of 4ms]"},
		{200 * ms, "0", "", "[]"},
	} {
		now := benchDeadline.Add(step.at)
		b.setPopulated(step.populated)
		b.act(now)
		b.wantWritten(step.written)
		var events []any
		for _, a := range b.answers() {
			if events = append(events, Done(a.seq), time.Duration(a.late)); a.errno != 0 {
				events = append(events, unix.Errno(a.errno))
			}
			if a.kind != kindEvent || a.no != 7 || a.epoch != 3 || a.at != int64(now) {
				t.Errorf("at %v: %+v", step.at, a)
			}
		}
		if fmt.Sprint(events) != step.events {
			t.Errorf("at %v: got %v, want %s", step.at, events, step.events)
		}
	}
}

func TestEnforcementEndsWithTheRemovalOfAService(t *testing.T) {
	b := newBench(t)
	truncated := func(kind uint32) []byte {
		whole := requestOf(kind, absentAddress, absentAddress)
		return whole[:len(whole)-1]
	}
	b.ask(truncated(kindAdd), unix.EBADMSG)
	b.ask(requestOf(kindFollow), unix.ENOENT)
	b.ask(requestOf(kindAdd), 0)
	for errno, update := range map[unix.Errno][]byte{0: requestOf(kindUpdate), unix.EBADMSG: truncated(kindUpdate)} {
		b.ask(requestOf(kindUpdate, absentAddress), 0)
		if b.ask(update, errno); b.services[0].lens[0] != 0 {
			t.Errorf("an old address survives an update with errno %d", errno)
		}
	}
	b.act(benchDeadline - 1)
	b.answers()
	b.wantWritten("freeze=1")
	mappings := func() int { return bytes.Count(must(os.ReadFile("/proc/self/maps")), []byte("/memfd:")) }
	before := mappings()
	b.ask(requestOf(kindRemove), 0)
	b.act(benchDeadline)
	b.wantWritten("freeze=0")
	if open := sysfault.OpenFiles(b.dir); len(open) > 0 || mappings() != before-1 {
		t.Errorf("the guard keeps %v open, and has unmapped %d pages", open, before-mappings())
	}
}

func TestEnforcementSleepsUntilSomethingIsDue(t *testing.T) {
	b := newBench(t)
	wantSleep := func(why string, at, want time.Duration) {
		t.Helper()
		if now := benchDeadline.Add(at); b.act(now).Sub(now) != want {
			t.Errorf("%s: it sleeps for %v, want %v", why, b.wake.Sub(now), want)
		}
	}
	wantSleep("without services", 0, idleLook)
	b.ask(requestOf(kindAdd), 0)
	b.alert = benchDeadline
	wantSleep("after a message", -time.Second, look)
	b.alert = 0
	wantSleep("until the freeze", -time.Second, 840*ms)

	unix.Shutdown(int(b.daemon.Fd()), unix.SHUT_WR)
	b.receive()
	if _, _, err := unix.Recvfrom(int(b.daemon.Fd()), make([]byte, 1), unix.MSG_DONTWAIT); err != nil {
		t.Errorf("the guard has not closed its socket: %v", err)
	}
	wantSleep("without a daemon", -time.Second, 840*ms)
	if b.setPopulated("1"); b.act(benchDeadline) == 0 || b.act(benchDeadline.Add(giveUpAfter+1)) != 0 {
		t.Error("the guard must wait for processes that survive their kill, but not forever")
	}

	// Only signals end a sleep early. A guard that polls would take thousands of turns.
	b.setPopulated("0")
	b.page.Set(4, rt.Now().Add(50*ms), page.Active)
	for turns := 0; !b.turn(); turns++ {
		if turns > 200 {
			t.Fatal("the guard does not sleep")
		}
	}
}

func TestEnforcementNeedsItsDescriptors(t *testing.T) {
	_, err := newKeeper(-1)
	wantError(t, err, "control socket")
	b := newBench(t)
	sysfault.Sweep{}.Run(t, func(attempt sysfault.Attempt) {
		attempt(func() error { _, err := newKeeper(b.sock); return err })
	})
}
