package volume_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/mounts"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/tree"
	"github.com/hanode/hanode/replication/volume"
	"github.com/hanode/hanode/replication/volume/voltest"
)

// needSyncfs skips the test where the machine cannot pass syncfs on. Elsewhere the volume must use it.
func needSyncfs(t *testing.T) {
	t.Helper()
	needFuse(t)
	release, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	uids, _ := os.ReadFile("/proc/self/uid_map")
	if _, err := os.Stat("/dev/loop-control"); err != nil || !volume.FuseblkHasSyncfs(string(release)) || !strings.Contains(string(uids), "4294967295") {
		t.Skip("needs Linux 6.18, loop devices and the initial user namespace")
	}
}

// stuckSync is a log whose Sync waits until the test ends it with an error.
type stuckSync struct {
	voltest.Accept
	entered chan struct{}
	result  chan error
}

func (l *stuckSync) Sync() error {
	select {
	case l.entered <- struct{}{}:
	default:
	}
	return <-l.result
}

func finishes(t *testing.T, what string, cmd *exec.Cmd) error {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	select {
	case err := <-done:
		return err
	case <-time.After(tier.Hang):
		t.Fatalf("%s does not return", what)
		return nil
	}
}

func TestAnAbortEndsASyncfsThatWaits(t *testing.T) {
	needSyncfs(t)
	log := &stuckSync{entered: make(chan struct{}, 1), result: make(chan error)}
	m := mount(t, log, volume.Active)
	defer close(log.result)
	waiting := exec.Command("sync", "-f", m.dir)
	if err := waiting.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "syncfs reaches the log", func() bool { return len(log.entered) > 0 })
	if _, err := m.Shut(false); err != nil {
		t.Fatal(err)
	}
	if finishes(t, "syncfs on an aborted volume", waiting) == nil {
		t.Error("syncfs succeeded although the log did not")
	}
}

func TestSyncfsFailsAfterTheLeaseAndSucceedsOnAStandby(t *testing.T) {
	needSyncfs(t)
	m := mount(t, accept(), volume.Standby)
	sh(t, m.dir, "sync -f $D")
	if err := m.SetRole(volume.Active, 1); err != nil {
		t.Fatal(err)
	}
	cmd, out := client("syncfs on request", m.dir)
	request, _ := cmd.StdinPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the directory is open", func() bool { return out.String() != "" })
	m.shut.Store(true)
	request.Close()
	if finishes(t, "syncfs", cmd); !strings.Contains(out.String(), unix.EIO.Error()) {
		t.Errorf("syncfs without a lease: %q", out)
	}
}

func init() {
	clients["syncfs on request"] = func(dir string, _ []string) error {
		f, err := os.Open(dir)
		if err != nil {
			return err
		}
		fmt.Println("open")
		io.Copy(io.Discard, os.Stdin)
		return unix.Syncfs(int(f.Fd()))
	}
	// The server prints the source of its mount and the result of NoSyncfs, and serves until it is killed.
	clients["server"] = func(dir string, args []string) error {
		if len(args) > 0 {
			if err := unix.Mount("/dev/null", "/dev/loop-control", "", unix.MS_BIND, ""); err != nil {
				return err
			}
		}
		back, point := filepath.Join(dir, "back"), filepath.Join(dir, "mnt")
		if err := tree.Make(back); err != nil {
			return err
		}
		tr, err := tree.Open(back, tree.Options{Mount: point})
		if err != nil {
			return err
		}
		fs, err := volume.New(volume.Config{Service: "svc", Volume: "data", Index: 1, Mount: point, Tree: tr, Log: accept(), Gate: func() error { return nil }})
		if err != nil {
			return err
		}
		all, err := mounts.List()
		for _, m := range all {
			if m.Point == point {
				diskSeq, _ := os.ReadFile("/sys/dev/block/" + m.Dev + "/diskseq")
				fmt.Printf("%s|%s|%s|%s\n", m.Type, m.Dev, strings.TrimSpace(string(diskSeq)), fs.NoSyncfs())
			}
		}
		fs.Serve()
		return errors.Join(err, errors.New("the server ended"))
	}
}

// startServer runs a server as the only process of a new mount namespace, and returns what it printed.
func startServer(t *testing.T, args ...string) (*exec.Cmd, []string) {
	dir := t.TempDir()
	t.Cleanup(func() { mutable(filepath.Join(dir, "mnt")) })
	cmd, out := client("server", dir, args...)
	cmd.SysProcAttr, cmd.Stdout = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}, nil
	stdout, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill() })
	line, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		cmd.Wait()
		t.Fatalf("the server: %s", out)
	}
	return cmd, strings.Split(strings.TrimSpace(line), "|")
}

// The last process of a mount namespace unmounts while it exits. It must not wait for itself there.
func TestAKilledServerExitsAndLeavesNoLoopDevice(t *testing.T) {
	needSyncfs(t)
	cmd, said := startServer(t)
	if said[3] != "" {
		t.Fatalf("syncfs does not reach the volume: %s", said[3])
	}
	cmd.Process.Kill()
	finishes(t, "the killed server", cmd)
	eventually(t, "the loop device is detached", func() bool { // every detach changes the sequence number
		diskSeq, err := os.ReadFile("/sys/dev/block/" + said[1] + "/diskseq")
		return err != nil || strings.TrimSpace(string(diskSeq)) != said[2]
	})
}

func TestWithoutLoopDevicesTheVolumeIsAPlainMountAndSaysWhy(t *testing.T) {
	needSyncfs(t)
	cmd, said := startServer(t, "without loop devices")
	if hasFlag := volume.OfferedCapabilities()&(1<<43) != 0; said[0] != "fuse.hanode" || strings.Contains(said[3], "no loop device") == hasFlag {
		t.Errorf("the server says %q", said)
	}
	cmd.Process.Kill()
	finishes(t, "the killed server", cmd)
}

func TestKernelsThatPassSyncfsOnAreRecognized(t *testing.T) {
	for release, want := range map[string]bool{"5.19.0": false, "6.17.9-200.fc42": false, "6.18.0-rc1": true, "7.0": true, "": false} {
		if volume.FuseblkHasSyncfs(release) != want {
			t.Errorf("%q: want %v", release, want)
		}
	}
	needSyncfs(t)
	const exportSupport, mapDirect = 1 << 4, 1 << 36 // one from each word of the flags
	if got := volume.OfferedCapabilities(); got&exportSupport == 0 || got&mapDirect == 0 {
		t.Errorf("the probe finds the capabilities %#x", got)
	}
}

// A child with /dev/fuse keeps the connection of a killed server alive, so its own requests never end.
func TestAChildProcessDoesNotInheritTheConnection(t *testing.T) {
	for name, config := range map[string]func(*volume.Config){
		"this kernel":       func(*volume.Config) {},
		"before Linux 6.18": volume.PlainMount,
	} {
		t.Run(name, func(t *testing.T) {
			m := mount(t, accept(), volume.Active, config)
			if open := sh(t, m.dir, "ls -l /proc/self/fd/"); strings.Contains(open, "/dev/fuse") {
				t.Errorf("a child process has these descriptors:\n%s", open)
			}
		})
	}
}
