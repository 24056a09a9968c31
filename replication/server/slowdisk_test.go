package server

import (
	"errors"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/nstest"
)

func TestTheOldestCallOnTheDiskIsTheOneThatCounts(t *testing.T) {
	var c calls
	if d := c.longest(); d != 0 {
		t.Errorf("nothing is under way, for %v", d)
	}
	hang, done := make(chan struct{}), make(chan error)
	go func() { done <- c.during(func() error { <-hang; return errors.New("its answer") }) }()
	within(t, "the call is under way", func() bool { return c.begun[0].Load() != 0 })
	c.tick.Add(30)
	c.during(func() error {
		if d := c.longest(); d != 30*diskTick {
			t.Errorf("%v, want %v", d, 30*diskTick)
		}
		return nil
	})
	close(hang)
	if err := <-done; err == nil || err.Error() != "its answer" {
		t.Errorf("the call's own error: %v", err)
	}
	if d := c.longest(); d != 0 {
		t.Errorf("all have ended, and one is %v old", d)
	}
	c.tick.Add(int64(time.Hour / diskTick))
	c.during(func() error {
		if d := c.longest(); d != 0 {
			t.Errorf("a call that has just begun is %v old", d)
		}
		return nil
	})
}

func TestACallOnALargeFileHasLongerAndNotForEver(t *testing.T) {
	for bytes, more := range map[int64]time.Duration{4096: 0, 1000 << 20: 10 * time.Second, 1 << 50: bulkLongest} {
		var c calls
		c.duringBulk(bytes, func() error {
			if d := c.longest(); d != 0 {
				t.Errorf("%d bytes: a call that has just begun is %v old", bytes, d)
			}
			c.during(func() error {
				if c.tick.Add(1); c.longest() != diskTick {
					t.Errorf("%d bytes: a small call beside it is %v old", bytes, c.longest())
				}
				return nil
			})
			if c.tick.Add(int64((more+diskHung)/diskTick) - 1); c.longest() != diskHung {
				t.Errorf("%d bytes: after %v it is %v old", bytes, more+diskHung, c.longest())
			}
			return nil
		})
	}
}

func TestADiskThatIsSlowRepeatedlyRaisesOneAlarm(t *testing.T) {
	var s slowness
	changes := 0
	for i := range 100 {
		if s.tick(time.Duration(i%4) * diskTick) {
			changes++
		}
	}
	if changes != 1 || !s.active() {
		t.Fatalf("the alarm changed %d times, and is active: %v", changes, s.active())
	}
	for calm := diskTick; calm <= 2*diskCalm; calm += diskTick {
		if changed := s.tick(0); changed != (calm == diskCalm) || s.active() != (calm < diskCalm) {
			t.Fatalf("%v after the last slow call: changed %v, active %v", calm, changed, s.active())
		}
	}
}

// freezable mounts a file system of its own. freeze makes every change of it wait until the test ends.
func freezable(t *testing.T) (dir string, freeze func()) {
	dir, image := t.TempDir(), t.TempDir()+"/image"
	if out, err := exec.Command("sh", "-c", `mkfs.ext4 -q "$0" 1G && mount -o loop "$0" "$1"`, image, dir).CombinedOutput(); err != nil {
		t.Skipf("no file system can be made here: %v: %s", err, out)
	}
	t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
	return dir, func() {
		if out, err := exec.Command("fsfreeze", "-f", dir).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		t.Cleanup(func() { exec.Command("fsfreeze", "-u", dir).Run() })
	}
}

// The journal lies with the first volume, so the second one's disk holds up nothing but the file that is cut off.
func TestCuttingOffALargeFileIsNoHangingDiskAtFirst(t *testing.T) {
	const size, more = 200 << 20, 2 * time.Second
	disk, freeze := freezable(t)
	w := newStoppedWorld(t, 1, "sync")
	a, second := w.nodes[1], t.TempDir()
	inMemory := nstest.MemoryDir(t) // a stall of the machine's disk would be reported first
	w.diskHung = 0                  // the default
	w.idle, w.more = true, func(_ *crashNode, s *Start) {
		first := &s.Volumes[0]
		first.Backing = inMemory + "/back"
		s.Volumes = append(s.Volumes, cluster.VolumeSpec{Name: "large", Path: second, Backing: disk + "/back", Mode: first.Mode, JournalSize: first.JournalSize})
	}
	w.start(a)
	t.Cleanup(func() { w.kill(a); unix.Unmount(second, unix.MNT_DETACH); mutable(second) })
	w.promote(a, false)
	if out, err := exec.Command("fallocate", "-l", strconv.Itoa(size), second+"/f").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	cut := exec.Command("truncate", "-s", "0", second+"/f")
	t.Cleanup(func() { cut.Wait() })
	freeze()
	began := time.Now()
	if err := cut.Start(); err != nil {
		t.Fatal(err)
	}
	within(t, "a disk that stays silent is a failure", func() bool { w.mu.Lock(); defer w.mu.Unlock(); return len(w.failed) > 0 })
	if took := time.Since(began); took < diskHung+more-2*diskTick || !strings.Contains(w.failed[0], disk) {
		t.Errorf("after %v: %s", took, w.failed[0])
	}
}
