package volume_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/replication/volume"
)

func init() {
	clients["write its name"] = func(dir string, args []string) error {
		return os.WriteFile(filepath.Join(dir, args[0]), []byte(args[0]), 0o600)
	}
	// holds a file open and writes to it, whatever comes of it
	clients["hold on"] = func(dir string, _ []string) error {
		f, err := os.Create(filepath.Join(dir, "held"))
		if err != nil {
			return err
		}
		for ; ; time.Sleep(5 * time.Millisecond) {
			_, _ = f.WriteString("x")
		}
	}
}

func TestAVolumeThatWasUnmountedIsPutBackAsItWas(t *testing.T) {
	m := mount(t, accept(), volume.Active)
	run(t, "write its name", m.dir, "before")
	if again, err := m.PutBack(); again || err != nil {
		t.Fatalf("nothing was wrong: %v, %v", again, err)
	}
	for range 3 {
		if err := nstest.Unmount(m.dir); err != nil {
			t.Fatal(err)
		}
		if again, err := m.PutBack(); !again || err != nil {
			t.Fatalf("after umount: %v, %v", again, err)
		}
		run(t, "write its name", m.dir, "after")
	}
	for _, name := range []string{"before", "after"} {
		if b, err := os.ReadFile(filepath.Join(m.back, "tree", name)); string(b) != name {
			t.Errorf("%s: %q, %v", name, b, err)
		}
	}
	var st unix.Statfs_t
	if err := unix.Statfs(m.dir, &st); err != nil || st.Flags&unix.ST_NOSUID == 0 || st.Flags&unix.ST_NODEV == 0 {
		t.Errorf("it is mounted with flags %x: %v", st.Flags, err)
	}
}

func TestWhoHeldAFileWhenTheVolumeWasDetachedGoesOnAndIsFoundAtTheEnd(t *testing.T) {
	m := mount(t, accept(), volume.Active)
	cmd, out := client("hold on", m.dir)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	held := filepath.Join(m.back, "tree", "held")
	grows := func() {
		t.Helper()
		was := int64(-1)
		eventually(t, "the holder writes", func() bool {
			st, err := os.Stat(held)
			if err != nil {
				return false
			}
			if was < 0 {
				was = st.Size()
			}
			return st.Size() > was
		})
	}
	grows()
	if err := unix.Unmount(m.dir, unix.MNT_DETACH); err != nil {
		t.Fatal(err)
	}
	if again, err := m.PutBack(); !again || err != nil {
		t.Fatalf("%v, %v", again, err)
	}
	grows()
	holders, err := m.Abort(true)
	if err != nil || len(holders) != 1 || holders[0].PID != cmd.Process.Pid || !holders[0].Gone {
		t.Errorf("holders %+v, %v\n%s", holders, err, out)
		cmd.Process.Kill()
	}
	<-ended
}

func TestWhatSomebodyMountsOverAVolumeIsNamedAndLeftAlone(t *testing.T) {
	m := mount(t, accept(), volume.Active)
	if err := unix.Mount("somebody's", m.dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Unmount(m.dir, unix.MNT_DETACH) })
	if err := os.WriteFile(filepath.Join(m.dir, "his"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := m.PutBack(); !errors.Is(err, volume.ErrNotMounted) || !strings.Contains(err.Error(), "somebody's") {
		t.Errorf("PutBack says %v", err)
	}
	for name, end := range map[string]func(bool) ([]volume.Holder, error){"Shut": m.Shut, "Abort": m.Abort} {
		if _, err := end(true); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(filepath.Join(m.dir, "his")); err != nil {
			t.Errorf("%s took away what somebody else had mounted: %v", name, err)
		}
	}
}
