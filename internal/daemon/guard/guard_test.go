package guard

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/netid/vip"
)

func TestTheProcessesOfADeadOrHungDaemonAreFrozenAt84PercentAndKilledAtTheDeadline(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		sig  syscall.Signal
	}{{"SIGKILL", syscall.SIGKILL}, {"SIGSTOP", syscall.SIGSTOP}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			freezeLate, killLate := loseDaemon(t, c.sig)
			tier.AtMost(t, "the freeze", freezeLate, 39*time.Millisecond)
			tier.AtMost(t, "the kill", killLate, 60*time.Millisecond)
		})
	}
}

// loseDaemon sends a signal to a new daemon, and says how late its processes were seen to be frozen and gone.
func loseDaemon(t *testing.T, sig syscall.Signal) (freezeLate, killLate time.Duration) {
	d := startDaemon(t)
	if !d.vipIsThere() {
		t.Fatal("the address is not there to begin with")
	}
	if err := d.cmd.Process.Signal(sig); err != nil {
		t.Fatal(err)
	}
	var populated bool
	frozen := until(t, "frozen", func() (done bool) {
		populated, done, _ = d.group.State()
		return done || !populated
	})
	if !populated && !tier.IsGate() { // a busy machine can miss the half second between the two
		t.Error("the processes were killed without being frozen first")
	}
	killed := until(t, "killed", func() bool { p, _, _ := d.group.State(); return !p })
	deadline := int64(d.page.Load().Deadline)
	late := func(at, want int64) time.Duration { return time.Duration(at - want) }
	freezeLate, killLate = late(frozen, deadline-int64(testTTL)*16/100), late(killed, deadline)
	t.Logf("frozen %v after 84 %%, empty %v after the deadline, as seen from outside", freezeLate, killLate)
	if freezeLate < -time.Millisecond || killLate < 0 {
		t.Error("too early")
	}
	until(t, "the address to go", func() bool { return !d.vipIsThere() })
	if sig == syscall.SIGSTOP {
		if d.guardIsGone(50 * time.Millisecond) {
			t.Fatal("the guard left a daemon that only hangs")
		}
		d.cmd.Process.Kill()
	}
	if !d.guardIsGone(tier.Timeout(3 * time.Second)) {
		t.Fatal("the guard of a dead daemon stays for ever")
	}
	if sig == syscall.SIGKILL {
		said, _ := io.ReadAll(d.stderr)
		t.Logf("%s", said)
		if !strings.Contains(string(said), "killed service 1 epoch 1") {
			t.Error("the guard did not say what it did")
		}
	}
	return freezeLate, killLate
}

func TestTheGuardIsRealtimeAndCannotBeAskedToLeave(t *testing.T) {
	t.Parallel()
	d := startDaemon(t)
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP} {
		unix.PidfdSendSignal(d.pidfd, sig, nil, 0)
	}
	if d.guardIsGone(50 * time.Millisecond) {
		t.Fatal("it left")
	}
	tasks, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", d.guard))
	if err != nil {
		t.Fatal(err)
	}
	for _, task := range tasks {
		tid, _ := strconv.Atoi(task.Name())
		if policy, prio, err := rt.Policy(tid); err == nil && (policy != unix.SCHED_RR || prio != rt.Priority+1) {
			t.Errorf("thread %d has policy %d, priority %d", tid, policy, prio)
		}
	}
	if sid, err := unix.Getsid(d.guard); err != nil || sid != d.guard {
		t.Errorf("its session is %d: %v", sid, err)
	}
}

func TestTheKillComesWithinAMillisecondOfTheDeadline(t *testing.T) {
	l := startLocal(t)
	l.add(t)
	best := time.Hour
	for n := 0; n < 4 || tier.IsTiming() && n < 40 && best > time.Millisecond; n++ { // a busy machine only adds time
		l.run(t)
		l.page.Set(1, rt.Now().Add(60*time.Millisecond), page.Active)
		l.Look()
		e := l.next(t, Killed)
		if e.Service != 7 || e.Epoch != 1 || e.Errno != 0 || e.Late < 0 {
			t.Errorf("%+v", e)
		}
		best = min(best, e.Late)
		until(t, "empty", func() bool { p, _, _ := l.group.State(); return !p })
		l.standBy(t)
		until(t, "thawed", func() bool {
			b, _ := os.ReadFile(l.group.Path() + "/run/cgroup.freeze")
			return strings.HasPrefix(string(b), "0")
		})
	}
	t.Logf("late by %v at best", best)
	if !strings.Contains(l.refused, "real-time") {
		tier.AtMost(t, "the quickest kill", best, time.Millisecond)
	}
}

// The guard sleeps for long while nothing is due; it is told what cannot wait.
func TestAGuardThatIsToldLooksAtOnce(t *testing.T) {
	l := startLocal(t)
	l.add(t)
	best := time.Hour
	l.page.SetTTL(time.Hour)
	for range 4 {
		l.run(t)
		// The freeze and the thaw prove that the guard has seen this lease. It reports only one kill for each lease.
		l.page.Set(1, rt.Now().Add(time.Minute), page.Active)
		l.Look()
		l.next(t, Froze)
		l.page.Set(1, rt.Now().Add(time.Hour), page.Active)
		l.Look()
		l.next(t, Thawed)
		asked := rt.Now()
		l.page.Set(1, 0, page.Fenced)
		l.Look()
		best = min(best, l.next(t, Killed).At.Sub(asked))
		l.standBy(t)
		until(t, "empty", func() bool { p, _, _ := l.group.State(); return !p })
	}
	tier.AtMost(t, "the quickest kill", best, 20*time.Millisecond)
}

func TestALateRenewalThawsAndNothingIsKilled(t *testing.T) {
	l := startLocal(t)
	l.add(t)
	l.run(t)
	l.page.SetTTL(time.Hour)
	l.page.Set(1, rt.Now().Add(time.Minute), page.Active) // beyond 84 % of the lease, and far from its end
	l.next(t, Froze)
	l.page.Set(1, rt.Now().Add(time.Hour), page.Active)
	l.next(t, Thawed)
	if p, _, _ := l.group.State(); !p {
		t.Error("it was killed")
	}
	l.page.Set(1, 0, page.Standby)
}

func TestAServiceIsGuardedOnceAndKnownUntilItIsRemoved(t *testing.T) {
	l := startLocal(t)
	l.add(t)
	if err := l.Add(t.Context(), Service{No: 7, Page: l.page.File(), Group: l.group}); !errors.Is(err, unix.EEXIST) {
		t.Errorf("added twice: %v", err)
	}
	if err := l.Remove(t.Context(), 7); err != nil {
		t.Error(err)
	}
	if err := l.SetAddresses(t.Context(), 7, nil); !errors.Is(err, unix.ENOENT) {
		t.Errorf("an unknown service: %v", err)
	}
}

func TestTheGuardOfAServiceThatIsStillActiveOutlivesItsSocket(t *testing.T) {
	l := startLocal(t)
	l.add(t)
	l.run(t)
	deadline := rt.Now().Add(200 * time.Millisecond)
	l.page.Set(1, deadline, page.Active)
	l.conn.Close()
	<-l.Done()
	if early := deadline.Sub(rt.Now()); early > 0 {
		t.Fatalf("it left %v before the deadline", early)
	}
	until(t, "empty", func() bool { p, _, _ := l.group.State(); return !p })
}

func TestTheMemoryOfTheGuardStaysFlat(t *testing.T) {
	l := startLocal(t)
	l.add(t)
	rss := func() int {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", l.Pid()))
		if err != nil {
			t.Fatal(err)
		}
		n, _ := strconv.Atoi(strings.Fields(string(b))[1])
		return n * os.Getpagesize()
	}
	work := func(n int) {
		for range n {
			l.page.Set(1, rt.Now().Add(time.Minute), page.Active)
			if err := l.SetAddresses(t.Context(), 7, nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	work(50)
	before := rss()
	work(1000)
	after := rss()
	t.Logf("%d KiB before, %d KiB after 2000 requests", before>>10, after>>10)
	if after > before+64<<10 {
		t.Error("it grows")
	}
	l.page.Set(1, 0, page.Standby)
}

func TestARoundOfTheGuardAllocatesNothing(t *testing.T) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(pair[0])
	k, err := newKeeper(pair[1])
	if err != nil {
		t.Fatal(err)
	}
	p, err := page.Create("x")
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	r, err := page.OpenFD(int(p.File().Fd()))
	if err != nil {
		t.Fatal(err)
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	fd := int(null.Fd())
	k.services = make([]service, 4)
	s := &k.services[3]
	*s = service{used: true, no: 1, page: r, freeze: fd, kill: fd, life: fd, abort: fd, netlink: make([][maxNetlinkN]byte, 1)}
	s.lens[0] = copy(s.netlink[0][:], vip.DeleteMessage(4242, netip.MustParsePrefix("10.77.0.2/32")))
	update, _ := encodeRequest(kindUpdate, 5, 1, nil)
	buf := make([]byte, maxMessage)
	p.SetTTL(testTTL)
	n := testing.AllocsPerRun(200, func() {
		now := rt.Now()
		for _, left := range []time.Duration{testTTL, testTTL / 10, testTTL, -1, -time.Second} { // renewed, frozen, thawed, killed, killed again
			p.Set(1, now.Add(left), page.Active)
			k.act(now)
		}
		p.Set(1, 0, page.Standby)
		k.act(now)
		unix.Write(pair[0], update)
		k.receive()
		k.act(now)
		k.sleep(1)
		for {
			if n, _ := unix.Read(pair[0], buf); n <= 0 {
				break
			}
		}
	})
	if n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestBrokenMessagesAreRefused(t *testing.T) {
	good, err := encodeRequest(kindUpdate, 1, 2, [][]byte{vip.DeleteMessage(1, netip.MustParsePrefix("fd00::1/64"))})
	if err != nil {
		t.Fatal(err)
	}
	for n := range good {
		r, ok := decodeRequest(good[:n])
		if !ok {
			continue
		}
		var s service
		if e := s.setNetlink(r); e == 0 {
			t.Errorf("cut to %d of %d bytes: accepted", n, len(good))
		}
	}
	if _, err := encodeRequest(kindAdd, 1, 1, make([][]byte, maxNetlink+1)); err == nil {
		t.Error("too many addresses were accepted")
	}
	if _, err := encodeRequest(kindAdd, 1, 1, [][]byte{make([]byte, maxNetlinkN+1)}); err == nil {
		t.Error("too long a message was accepted")
	}
}
