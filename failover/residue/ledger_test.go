package residue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/mounts"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

// The test binary is its own exec step.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == launch.Subcommand {
		fmt.Fprintln(os.Stderr, launch.Child(os.Args[2:]))
		os.Exit(127)
	}
	nstest.PrivateMounts()
	os.Exit(m.Run())
}

// testAgent manages a file. While the file "stuck" exists, its stop action reports success without any effect.
const testAgent = `#!/bin/sh
cd "$OCF_ROOT"
[ "$HANODE_SERVICE" = db ] || exit 7
case $1 in
  monitor) test -e "$OCF_RESKEY_file" || exit 7 ;;
  stop) test -e stuck || { rm "$OCF_RESKEY_file"; printf '%s ' "$OCF_RESKEY_file" >>stops; } ;;
esac
`

type bed struct {
	*testing.T
	dir      string
	failures chan error
}

func newBed(t *testing.T) *bed {
	b := &bed{t, t.TempDir(), make(chan error, 1)}
	t.Setenv("OCF_ROOT", b.dir)
	b.must(errors.Join(os.MkdirAll(b.dir+"/resource.d/test", 0o755), os.WriteFile(b.dir+"/resource.d/test/file", []byte(testAgent), 0o755)))
	return b
}

func (b *bed) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *bed) open() *Ledger {
	l, err := Open(Config{StateDir: b.dir, Log: slog.New(slog.DiscardHandler), Report: func(_ string, _ int, err error) {
		if err != nil {
			select {
			case b.failures <- err:
			default:
			}
		}
	}})
	b.must(err)
	b.Cleanup(func() { l.Close(b.Context()) })
	return l
}

func (b *bed) create(files ...string) {
	for _, name := range files {
		b.must(os.WriteFile(filepath.Join(b.dir, name), nil, 0o644))
	}
}

func (b *bed) stopped(want string) {
	b.Helper()
	if got, _ := os.ReadFile(b.dir + "/stops"); strings.TrimSpace(string(got)) != want {
		b.Errorf("stopped %q, want %q", got, want)
	}
}

func withAgents(files ...string) *cluster.ServiceSpec {
	sv := &cluster.ServiceSpec{Name: "db", Fence: cluster.FenceRequired}
	for _, name := range files {
		sv.Processes = append(sv.Processes, cluster.ProcessSpec{Name: name, OCF: "test:file", Params: map[string]string{"file": name}, StopTimeout: time.Minute})
	}
	return sv
}

func TestTheNextRunStopsTheAgentsInReverseOrder(t *testing.T) {
	b, sv := newBed(t), withAgents("volume", "mount", "export")
	b.must(b.open().Acquire(t.Context(), sv, nil))
	b.create("volume", "mount") // the daemon crashes before the last agent starts
	l := b.open()
	b.must(l.Confirm(t.Context(), withAgents("other"))) // the spec has changed in the meantime
	b.stopped("mount volume")
	if l.Has("db") || b.open().Has("db") {
		t.Error("the ledger still lists the service")
	}
}

func TestAStopCountsOnlyIfTheProbeConfirmsIt(t *testing.T) {
	b, sv := newBed(t), withAgents("mount")
	l := b.open()
	b.must(l.Acquire(t.Context(), sv, nil))
	b.create("mount", "stuck")
	l.Release("db")
	if err := <-b.failures; !strings.Contains(err.Error(), "still running") {
		t.Errorf("got %v", err)
	}
	soon, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if l.Confirm(soon, sv) == nil || l.Acquire(soon, sv, nil) == nil {
		t.Error("the cleanup counts as finished")
	}
	b.must(os.Remove(b.dir + "/stuck"))
	b.must(l.Confirm(t.Context(), sv))
	b.stopped("mount")
}

// The process stands for a start action that is blocked in the kernel, and completes after SIGKILL.
func TestTheRecordOutlivesAStartThatCannotBeKilled(t *testing.T) {
	b, sv := newBed(t), withAgents("mount")
	root, err := cgroup.Open(cgroup.Options{Name: fmt.Sprint("residue-test-", os.Getpid())})
	b.must(err)
	all, _ := root.Self()
	defer all.Remove()
	group, err := root.Group("db")
	b.must(err)
	l := b.open()
	b.must(l.Acquire(t.Context(), sv, group))
	own, err := group.Sub("mount")
	b.must(err)
	start, err := launch.Start(launch.Program{Argv: []string{"/bin/sleep", "60"}, Cgroup: own})
	b.must(err)
	defer start.Signal(syscall.SIGKILL)
	b.must(start.Exec(tier.Hang))

	l.Release("db")
	select {
	case err := <-b.failures:
		if !strings.Contains(err.Error(), "has not exited") {
			t.Errorf("got %v", err)
		}
	case <-time.After(tier.Timeout(30 * time.Second)):
		t.Fatal("the cleanup counts as finished")
	}
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	l.Close(stopped)
	l.workers.Wait()

	b.create("mount")
	b.must(start.Signal(syscall.SIGKILL))
	start.Wait()
	b.must(b.open().Confirm(t.Context(), sv))
	b.stopped("mount")
}

func TestAnAgentLeavesTheRecordOnlyAfterItsStop(t *testing.T) {
	b := newBed(t)
	l := b.open()
	b.must(l.Acquire(t.Context(), withAgents("kept", "dropped"), nil))
	b.create("kept", "dropped", "stuck")
	if l.Acquire(t.Context(), withAgents("kept"), nil) == nil {
		t.Error("the ledger has forgotten a resource that is still running")
	}
	b.must(os.Remove(b.dir + "/stuck"))
	b.must(l.Acquire(t.Context(), withAgents("kept"), nil))
	b.stopped("dropped")
}

func TestACleanupLeavesOtherDisksAlone(t *testing.T) {
	root, disk, bind := mounts.Mount{Dev: "8:16", Point: "/"}, mounts.Mount{Dev: "8:32", Point: "/srv/db"}, mounts.Mount{Dev: "8:32", Point: "/export"}
	if got := ownMounts([]mounts.Mount{root}, "/srv/db"); len(got) > 0 {
		t.Errorf("the device's name now belongs to the root disk, but the cleanup would unmount %v", got)
	}
	if got := ownMounts([]mounts.Mount{root, disk, bind}, "/srv/db"); !slices.Equal(got, []mounts.Mount{disk, bind}) {
		t.Errorf("got %v, want the disk and its bind mount", got)
	}
}

func TestAMissingFileReleasesNoAgent(t *testing.T) {
	b, sv := newBed(t), withAgents("mount")
	l := b.open()
	b.must(l.Acquire(t.Context(), sv, nil))
	b.create("mount")
	b.must(os.RemoveAll(directory(b.dir)))
	if err := b.open().Confirm(t.Context(), sv); !errors.Is(err, ErrForeign) {
		t.Errorf("after a restart: got %v", err)
	}
	agent := b.dir + "/resource.d/test/file"
	b.must(os.Rename(agent, agent+".away"))
	l.Release("db")
	b.refuses(l, sv, "not installed")
	b.must(os.Rename(agent+".away", agent))
	b.must(l.Confirm(t.Context(), sv))
	b.stopped("mount")
}

// refuses waits for a failed cleanup.
func (b *bed) refuses(l *Ledger, sv *cluster.ServiceSpec, want string) {
	b.Helper()
	confirmed := make(chan error, 1)
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	go func() { confirmed <- l.Confirm(ctx, sv) }()
	var err error
	select {
	case err = <-confirmed:
	case err = <-b.failures:
	}
	if err == nil || !strings.Contains(err.Error(), want) {
		b.Fatalf("got %v, want %q", err, want)
	}
}
