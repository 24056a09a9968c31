package guard

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/netid/vip"
)

// The test binary is its own guard and its own daemon.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case Subcommand:
			if err := Main(); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
			return
		case "be-daemon":
			if err := beDaemon(os.Args[2]); err != nil {
				fmt.Println("daemon:", err)
				os.Exit(1)
			}
			return
		}
	}
	os.Exit(m.Run())
}

const (
	testTTL   = 3 * time.Second // a lease that a busy machine keeps
	testRenew = 50 * time.Millisecond
)

// beDaemon is a daemon in a network namespace of its own that renews its lease until somebody kills or stops it.
func beDaemon(root string) error {
	runtime.LockOSThread()
	rt.Enter(rt.Daemon())
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return err
	}
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return err
	}
	its := netip.MustParsePrefix("10.77.0.1/32")
	addr := &netlink.Addr{IPNet: &net.IPNet{IP: its.Addr().AsSlice(), Mask: net.CIDRMask(32, 32)}}
	if err := errors.Join(netlink.LinkSetUp(lo), netlink.AddrAdd(lo, addr)); err != nil {
		return err
	}
	r, err := cgroup.OpenPath(root)
	if err != nil {
		return err
	}
	svc, err := r.Group("svc")
	if err != nil {
		return err
	}
	p, err := page.Create("svc")
	if err != nil {
		return err
	}
	p.SetTTL(testTTL)
	g, err := Start(Config{})
	if err != nil {
		return err
	}
	if err := g.Add(context.Background(), Service{No: 1, Page: p.File(), Group: svc, Addresses: [][]byte{vip.DeleteMessage(1, its)}}); err != nil {
		return err
	}
	for n := range 2 {
		sub, err := svc.Sub(fmt.Sprint("p", n))
		if err != nil {
			return err
		}
		join, err := sub.Joining()
		if err != nil {
			return err
		}
		cmd := exec.Command("/bin/sh", "-c", "echo 0 >&3; setsid sleep 1000 & while :; do sleep 0.005; done")
		cmd.ExtraFiles = []*os.File{join}
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		sub.Attr(cmd.SysProcAttr)
		if err := cmd.Start(); err != nil {
			return err
		}
	}
	fmt.Println("up", os.Getpid(), g.Pid(), p.File().Fd(), g.refused)
	for {
		p.Set(1, rt.Now().Add(testTTL), page.Active)
		time.Sleep(testRenew)
	}
}

// daemon is a running beDaemon seen from outside.
type daemon struct {
	cmd    *exec.Cmd
	guard  int
	pidfd  int // of the guard
	group  *cgroup.Group
	page   *page.Reader
	stderr *os.File
}

func startDaemon(t *testing.T) *daemon {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: makes cgroups and a network namespace")
	}
	root, err := cgroup.Open(cgroup.Options{Name: fmt.Sprintf("guard-%d-%d", os.Getpid(), rt.Now()%1e9)})
	if err != nil {
		t.Fatal(err)
	}
	if root.Report().Mode == "processes" {
		t.Skip("no cgroups here: " + root.Report().NotCovered)
	}
	d := &daemon{}
	t.Cleanup(func() {
		self, err := root.Self()
		if err != nil {
			t.Fatal(err)
		}
		self.Kill()
		ctx, cancel := context.WithTimeout(context.Background(), tier.Timeout(5*time.Second))
		defer cancel()
		if err := errors.Join(self.WaitEmpty(ctx), self.Remove()); err != nil {
			t.Error(err)
		}
		root.Close()
	})
	if d.group, err = root.Group("svc"); err != nil {
		t.Fatal(err)
	}
	d.cmd = exec.Command("/proc/self/exe", "be-daemon", root.Path())
	out, err := d.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	errR, errW, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	d.stderr, d.cmd.Stderr = errR, errW
	if err := d.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	errW.Close()
	t.Cleanup(func() {
		d.cmd.Process.Kill()
		d.cmd.Wait()
		unix.PidfdSendSignal(d.pidfd, unix.SIGKILL, nil, 0)
		unix.Close(d.pidfd)
		errR.Close()
	})
	lines := bufio.NewScanner(out)
	if !lines.Scan() || !strings.HasPrefix(lines.Text(), "up ") {
		t.Fatalf("the daemon says %q", lines.Text())
	}
	t.Log(lines.Text())
	d.guard, _ = strconv.Atoi(strings.Fields(lines.Text())[2])
	if d.pidfd, err = unix.PidfdOpen(d.guard, 0); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(fmt.Sprintf("/proc/%d/fd/%s", d.cmd.Process.Pid, strings.Fields(lines.Text())[3]))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if d.page, err = page.OpenFD(int(f.Fd())); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.page.Close() })
	begun := rt.Now()
	until(t, "some renewals", func() bool { return d.page.Load().Deadline > begun.Add(2*testTTL) }) // a guard that kills a healthy service shows here
	if populated, frozen, err := d.group.State(); !populated || frozen || err != nil {
		t.Fatalf("a healthy service: populated %v, frozen %v, %v", populated, frozen, err)
	}
	return d
}

// until polls without sleeping long and says when the condition was first seen.
func until(t *testing.T, what string, f func() bool) int64 {
	t.Helper()
	give := time.Now().Add(tier.Timeout(5 * time.Second))
	for !f() {
		if time.Now().After(give) {
			t.Fatalf("waited in vain: %s", what)
		}
		time.Sleep(100 * time.Microsecond)
	}
	return int64(rt.Now())
}

func (d *daemon) vipIsThere() bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/fib_trie", d.guard))
	return err == nil && strings.Contains(string(b), "10.77.0.1")
}

func (d *daemon) guardIsGone(within time.Duration) bool {
	for give := time.Now().Add(within); ; {
		left := max(time.Until(give), 0) // poll waits forever if its timeout is negative
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(d.pidfd), Events: unix.POLLIN}}, int(left.Milliseconds())+1)
		if n == 1 || err != unix.EINTR && time.Now().After(give) {
			return n == 1
		}
	}
}

// local is a guard of this process, with a page and a group.
type local struct {
	*Guard
	page  *page.Writer
	group *cgroup.Group
	said  chan Event
}

func startLocal(t *testing.T) *local {
	t.Helper()
	return startLocalWith(t, cgroup.Options{})
}

func startLocalWith(t *testing.T, o cgroup.Options) *local {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: makes cgroups")
	}
	o.Name = fmt.Sprintf("guard-%d-%d", os.Getpid(), rt.Now()%1e9)
	root, err := cgroup.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	if root.Report().Mode == "processes" {
		t.Skip("no cgroups here: " + root.Report().NotCovered)
	}
	l := &local{said: make(chan Event, 100)}
	own, err := root.Group("guard")
	if err != nil {
		t.Fatal(err)
	}
	if l.group, err = root.Group("svc"); err != nil {
		t.Fatal(err)
	}
	if l.page, err = page.Create("svc"); err != nil {
		t.Fatal(err)
	}
	l.page.SetTTL(testTTL)
	l.Guard, err = Start(Config{Group: own, Events: func(e Event) {
		select {
		case l.said <- e:
		default:
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		l.page.Close()
		ctx, cancel := context.WithTimeout(context.Background(), tier.Timeout(5*time.Second))
		defer cancel()
		if err := l.Close(ctx); err != nil {
			t.Error(err)
		}
		self, err := root.Self()
		if err != nil {
			t.Fatal(err)
		}
		self.Kill()
		if err := errors.Join(self.WaitEmpty(ctx), self.Remove()); err != nil {
			t.Error(err)
		}
		root.Close()
	})
	if has := own.Has(l.Pid()); !has {
		t.Error("the guard is not in its own group")
	}
	return l
}

func (l *local) add(t *testing.T) {
	t.Helper()
	if err := l.Add(t.Context(), Service{No: 7, Page: l.page.File(), Group: l.group}); err != nil {
		t.Fatal(err)
	}
}

func (l *local) run(t *testing.T) {
	t.Helper()
	sub, err := l.group.Sub("p")
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	if err := sub.Renew(); err != nil {
		t.Fatal(err)
	}
	join, err := sub.Joining()
	if err != nil {
		t.Fatal(err)
	}
	defer join.Close()
	cmd := exec.Command("sh", "-c", "echo 0 >&3; echo; exec sleep 1000")
	cmd.ExtraFiles = []*os.File{join}
	cmd.SysProcAttr = &syscall.SysProcAttr{}
	sub.Attr(cmd.SysProcAttr)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() { cmd.Wait(); close(done) }()
	t.Cleanup(func() { cmd.Process.Kill(); <-done })
}

// standBy ends the lease and waits for the guard's current round, which could still kill a new process.
func (l *local) standBy(t *testing.T) {
	t.Helper()
	l.page.Set(1, 0, page.Standby)
	l.Look()
	ctx, cancel := context.WithTimeout(t.Context(), tier.Hang)
	defer cancel()
	if !l.Answers(ctx) {
		t.Fatal("the guard does not respond")
	}
}

func (l *local) next(t *testing.T, what Done) Event {
	t.Helper()
	give := time.After(tier.Timeout(5 * time.Second))
	for {
		select {
		case e := <-l.said:
			if e.What == what {
				return e
			}
		case <-give:
			t.Fatalf("the guard never %v it", what)
		}
	}
}
