package server

import (
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/tier"
)

// umount -a, a clean-up script, a unit that stops a mount: the volume is there again before anybody has to know.
func TestAVolumeThatSomebodyUnmountsIsMountedAgain(t *testing.T) {
	w, a, b := quietWorld(t)
	for _, flags := range []int{0, unix.MNT_DETACH} {
		for _, n := range []*crashNode{a, b} {
			within(t, "it is unmounted on "+n.name, func() bool { // the mount is busy for a moment whenever the server checks it
				err := unix.Unmount(n.base+"/mnt", flags)
				if err != nil && err != unix.EBUSY {
					t.Fatal(err)
				}
				return err == nil
			})
			within(t, "it is mounted on "+n.name, func() bool {
				var st unix.Statfs_t
				return unix.Statfs(n.base+"/mnt", &st) == nil && st.Type == unix.FUSE_SUPER_MAGIC
			})
		}
		if err := os.WriteFile(a.base+"/mnt/f", []byte("written"), 0o600); err != nil {
			t.Fatal(err)
		}
		within(t, "the standby shows it", func() bool { got, _ := os.ReadFile(b.base + "/mnt/f"); return string(got) == "written" })
	}
	w.kill(a)
	if err := unix.Unmount(b.base+"/mnt", unix.MNT_DETACH); err != nil {
		t.Fatal(err)
	}
	w.promote(b, false)
	if got, err := os.ReadFile(b.base + "/mnt/f"); string(got) != "written" {
		t.Errorf("the new active has %q where its volume belongs: %v", got, err)
	}
}

func TestAVolumeServerWhosePathLeadsElsewhereEnds(t *testing.T) {
	_, _, b := quietWorld(t)
	if err := unix.Mount("another", b.base+"/mnt", "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(b.base+"/mnt", unix.MNT_DETACH)
	select {
	case <-b.srv.Done():
	case <-time.After(tier.Hang):
		t.Fatalf("it goes on, and nobody reaches its volume:\n%s", &b.log)
	}
	within(t, "it has said why", func() bool { return strings.Contains(b.log.String(), "another is mounted there instead; unmount it") })
}

func TestAnIdleServerNoticesThatItsFileSystemHasFailed(t *testing.T) {
	g := newPowerRig(t, newStoppedWorld(t, 1, "sync"), 256<<20)
	g.settle()
	for _, d := range g.disks {
		d.Cut(func(string) bool { return false }, false)
	}
	select {
	case <-g.standby.srv.Done():
	case <-time.After(tier.Timeout(30 * time.Second)):
		t.Fatalf("the standby keeps running:\n%s", &g.standby.log)
	}
	within(t, "the active node reports its disk", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return strings.Contains(strings.Join(g.failed, "\n"), g.backing(g.active))
	})
}
