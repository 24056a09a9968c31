package volume_test

import (
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/volume"
)

// sh runs a shell script in a directory and gives its output.
func sh(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.Command("/bin/sh", "-c", "umask 022; "+script)
	cmd.Dir = "/"
	cmd.Env = append(cmd.Environ(), "D="+dir, "LC_ALL=C")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return string(out)
}

func TestAnActiveVolumeIsADirectory(t *testing.T) {
	m := mount(t, accept(), volume.Active)
	got := sh(t, m.dir, `cd $D; echo hello >a; cat a; mkdir d; mv a d/b; ln d/b c; ln -s d/b s; cat s c; ls -i c d/b | awk '{print $1}' | uniq | wc -l
		ls -a; echo more >>c; cat d/b; rm c; stat -c %h d/b; rmdir d 2>&1 | grep -c 'not empty'; dd if=/dev/zero of=big bs=1M count=5 2>/dev/null; stat -c %s big; truncate -s 100 big; stat -c %s big; chmod 600 big; stat -c %a big`)
	want := "hello\nhello\nhello\n1\n.\n..\nc\nd\ns\nhello\nmore\n1\n1\n5242880\n100\n600\n"
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// Whoever watches the backing disk sees every write to it, not the log's alone: a writer may be stuck in either.
func TestTheDiskIsWatchedWhereFilesAreWritten(t *testing.T) {
	var calls atomic.Int64
	m := mount(t, accept(), volume.Active, func(c *volume.Config) {
		c.Disk = func(f func() error) error { calls.Add(1); return f() }
	})
	sh(t, m.dir, "echo a >$D/f")
	// The creation and the write are each reserved and applied. Under a light load, a hung disk blocks the reservation first.
	if calls.Load() < 4 {
		t.Errorf("%d calls were seen", calls.Load())
	}
}

func TestWhoWatchesTheDiskIsToldOfOperationsOnLargeFiles(t *testing.T) {
	const size = 8 << 20
	for script, want := range map[string]int64{
		"rm f":                 1,
		"truncate -s 1 f":      1,
		": >f":                 1,
		"echo >g; mv g f":      1,
		"fallocate -p -l 8M f": 1,
		"exec 3<f; rm f":       1,
		"chmod 600 f; echo >>f; ln f h; rm h; truncate -s 9M f; mv f j": 0,
	} {
		var large atomic.Int64
		m := mount(t, accept(), volume.Active, func(c *volume.Config) {
			c.Bulk = func(bytes int64, f func() error) error {
				if bytes >= size {
					large.Add(1)
				}
				return f()
			}
		})
		sh(t, m.dir, "dd if=/dev/zero of=$D/f bs=1M count=8 2>/dev/null")
		sh(t, m.dir, "cd $D; "+script)
		// The kernel tells of the last close after the program has ended.
		for end := time.Now().Add(tier.Hang); large.Load() < want && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
		}
		if got := large.Load(); got != want {
			t.Errorf("%s: told %d times, want %d", script, got, want)
		}
	}
}
