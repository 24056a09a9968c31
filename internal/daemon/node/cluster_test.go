package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/daemon/guard"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/server"
)

// inNamespace marks the test process that has a network of its own.
const inNamespace = "HANODE_NODE_TEST"

// The test binary is the daemons' guard and exec step too. As root, the tests run again in a process with a network namespace of its own: nodes
// gate every interface, and use real-time scheduling.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case guard.Subcommand:
			if err := guard.Main(); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
			return
		case listenSubcommand:
			listenUntilKilled(os.Args[2])
		case server.Subcommand:
			os.Exit(server.Main(os.Args[2:]))
		case launch.Subcommand:
			fmt.Fprintln(os.Stderr, supervise.ExecChild(os.Args[2:]))
			os.Exit(127)
		}
	}
	if os.Getenv(inNamespace) != "" {
		if err := hideSystemd(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(m.Run())
	}
	if os.Geteuid() != 0 {
		os.Exit(m.Run())
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), inNamespace+"=1")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Unshareflags: syscall.CLONE_NEWNS}
	var exit *exec.ExitError
	switch err := runWithOwnCgroups(cmd); {
	case errors.As(err, &exit):
		os.Exit(max(exit.ExitCode(), 1))
	case errors.Is(err, os.ErrPermission):
		os.Exit(m.Run()) // the tests say what they need
	case err != nil:
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// hideSystemd keeps the nodes of the tests from changing the units of a real node with the same name.
func hideSystemd() error {
	if err := syscall.Mount("tmpfs", "/run/systemd", "tmpfs", 0, ""); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("cannot hide /run/systemd: %w", err)
	}
	return world.HideUnits()
}

// runWithOwnCgroups gives the nodes of a test process a parent cgroup of their own. A node kills what it finds
// in the cgroup with its name, and other test processes also have nodes named a and b.
func runWithOwnCgroups(cmd *exec.Cmd) error {
	root, err := cgroup.Open(cgroup.Options{Name: fmt.Sprint("node-test-", os.Getpid())})
	if err != nil {
		return err
	}
	defer root.Close()
	if !strings.HasPrefix(root.Path(), "/sys/") { // no cgroups, or none that another process can reach
		return cmd.Run()
	}
	all, err := root.Self()
	if err != nil {
		return err
	}
	cmd.Env = append(cmd.Env, "HANODE_CGROUP="+root.Path())
	err = cmd.Run()
	ctx, cancel := context.WithTimeout(context.Background(), tier.Hang)
	defer cancel()
	return errors.Join(err, all.Kill(), all.WaitEmpty(ctx), all.Remove())
}

func needNamespace(t *testing.T) {
	t.Helper()
	if os.Getenv(inNamespace) == "" {
		t.Skip("needs root: runs nodes in a network namespace of their own")
	}
	lo, err := netlink.LinkByName("lo")
	if err == nil {
		err = netlink.LinkSetUp(lo)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// trio is two nodes and a witness in this process.
type trio struct {
	t    *testing.T
	dir  string
	a, b *Node
	w    *member.Member
}

func testLog(name string) *slog.Logger {
	if os.Getenv("HANODE_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, nil)).With("member", name)
}

func (tr *trio) data(name string) string { return filepath.Join(tr.dir, name) }

// onFreePort calls open when the member's port is free. The members of a test share one process, so a socket that
// one of them has closed stays bound while a child of another one is between its fork and its exec.
func onFreePort[C, M any](t *testing.T, open func(C) (M, error), cfg C) (m M) {
	t.Helper()
	var err error
	eventually(t, "the port is free", func() bool {
		m, err = open(cfg)
		return !errors.Is(err, syscall.EADDRINUSE)
	})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// start runs a node until the test ends.
func (tr *trio) start(name string) *Node {
	tr.t.Helper()
	n := onFreePort(tr.t, New, Config{DataDir: tr.data(name), Socket: filepath.Join(tr.dir, name+".sock"), Version: "test", Log: testLog(name), NoTracker: os.Getenv(noTracker) != ""})
	tr.run(name, n.Run)
	return n
}

func (tr *trio) run(name string, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	tr.t.Cleanup(func() {
		cancel()
		awaitEnd(tr.t, name, done)
	})
}

// awaitEnd wants a daemon that was told to end to do so, and shows what it waits for if it does not.
func awaitEnd(t *testing.T, name string, done <-chan error) {
	t.Helper()
	select {
	case err := <-done:
		if err != nil {
			t.Errorf("%s ended: %v", name, err)
		}
	case <-time.After(tier.Timeout(30 * time.Second)):
		stacks := make([]byte, 1<<20)
		t.Errorf("%s does not end\n%s", name, stacks[:runtime.Stack(stacks, true)])
	}
}

func eventually(t *testing.T, what string, f func() bool) {
	t.Helper()
	for deadline := time.Now().Add(tier.Hang); !f(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (tr *trio) token(ctx context.Context, role string) string {
	tr.t.Helper()
	tok, err := tr.a.operator.Members.TokenCreate(ctx, api.TokenRequest{Role: role})
	if err != nil {
		tr.t.Fatal(err)
	}
	return tok.Token
}

var clustersMade atomic.Int32

// newAlone makes a cluster of one node, a; addr is where the others may listen, b on 2 and w on 3.
func newAlone(t *testing.T) (tr *trio, addr func(i int) string) {
	t.Helper()
	needNamespace(t)
	tr = &trio{t: t, dir: nstest.MemoryDir(t)}
	port := 20000 + clustersMade.Add(1) // below the ports that the kernel gives to outgoing connections
	addr = func(i int) string { return fmt.Sprintf("127.0.9.%d:%d", i, port) }
	if _, err := Init(t.Context(), api.InitOptions{DataDir: tr.data("a"), Name: "a", Cluster: "test", Advertise: addr(1)}, nil); err != nil {
		t.Fatal(err)
	}
	tr.a = tr.start("a")
	return tr, addr
}

// newTrio makes a cluster from nothing; its node names are a and b, its witness is w.
func newTrio(t *testing.T) *trio {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(30*time.Second))
	defer cancel()
	tr, addr := newAlone(t)
	if _, err := Join(ctx, api.JoinOptions{DataDir: tr.data("b"), Token: tr.token(ctx, "node"), Name: "b", Advertise: addr(2)}, nil); err != nil {
		t.Fatal(err)
	}
	tr.b = tr.start("b")
	if _, err := member.Join(ctx, member.JoinOptions{Dir: tr.data("w"), Token: tr.token(ctx, "witness"), Name: "w", Role: cluster.RoleWitness, Advertise: addr(3)}); err != nil {
		t.Fatal(err)
	}
	d, err := member.OpenDir(tr.data("w"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Close)
	tr.w = onFreePort(t, member.New, member.Config{Dir: d, Local: member.Nothing{}, Version: "test", Log: testLog("w"), Ballast: -1})
	tr.w.SetLocal(member.Nothing{Step: tr.w.StepNow})
	tr.run("w", tr.w.Run)
	eventually(t, "three votes, on both nodes", func() bool { return votes(tr.a) == 3 && votes(tr.b) == 3 })
	t.Cleanup(func() { // with nothing active, no daemon waits for another one to take over
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_, _ = tr.a.operator.Services.Service(ctx, api.ServiceRequest{Service: "db", Action: api.ActionStop}, nil)
	})
	return tr
}

func votes(n *Node) (total int) {
	_ = n.m.On(func(c *decide.Core) {
		if len(c.State().Group.Sets) == 1 {
			_, total, _, _ = c.Quorum()
		}
	})
	return total
}

// longLease is a cluster block with a lease that a busy machine keeps.
const longLease = "cluster {\n  profile = \"wan\"\n  lease = \"3s\"\n}\n"

// hot is a service that runs on both nodes and needs no address.
const hot = `cluster {
  profile = "wan"
  lease   = "3s"
}

service "db" {
  nodes = ["a", "b"]

  process "sleep" {
    start   = ["/bin/sleep", "1000"]
    standby = "hot"
  }
}
`

// protected puts hot in force and waits until b could take over.
func (tr *trio) protected(ctx context.Context) {
	tr.t.Helper()
	if _, err := tr.a.operator.Specs.Apply(ctx, api.ApplyRequest{Order: api.Order{Who: "test"}, File: "hot.hcl", Text: hot}, nil); err != nil {
		tr.t.Fatal(err)
	}
	tr.settled(ctx)
}

func (tr *trio) settled(ctx context.Context) {
	tr.t.Helper()
	for _, n := range []*Node{tr.a, tr.b} {
		if _, err := n.operator.Reporter.Wait(ctx, api.WaitRequest{Service: "db", For: api.WaitProtected}, nil); err != nil {
			tr.t.Fatal(err)
		}
	}
}
