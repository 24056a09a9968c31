package server

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
)

var recoveryGiB = flag.String("recovery-gib", "", "volume sizes for TestRecoveryOfALargeVolume, in ascending order with spaces; empty: it is skipped")

// The volume is one file. A node loses power after 10 MiB of unsynced writes at random offsets, and neither node may read more than 1 GiB until it is in sync.
func TestRecoveryOfALargeVolume(t *testing.T) {
	if *recoveryGiB == "" {
		t.Skip("run by make bench-recovery")
	}
	if free := procValue(t, "/proc/meminfo", "MemAvailable") >> 20; free < 8 {
		t.Fatalf("the disk images need 8 GiB of memory, but only %d GiB are available", free)
	}
	w := newStoppedWorld(t, 1, "sync-on-fsync")
	w.terms = func(v *cluster.VolumeSpec) { v.JournalSize = 256 << 20 }
	g := newPowerRig(t, w, 64<<30)
	g.checkpoint = 0 // the default
	var size int64
	for text := range strings.FieldsSeq(*recoveryGiB) {
		gib, err := strconv.ParseInt(text, 10, 64)
		noErr(t, err)
		g.scribble(g.active, "table", gib<<30-1, 1)
		g.restart(func() {
			for _, n := range g.nodes[1:] {
				g.fill(n, size, gib<<30-4096)
			}
		})
		size = gib << 30
		for _, victim := range []string{"active", "standby"} {
			g.commit()
			if victim == "active" {
				g.kill(g.standby) // the writes reach nothing but the files of the active node
			}
			for range 80 {
				g.scribble(g.active, "table", g.r.Int64N(size>>17-1)<<17, 128<<10)
			}
			if victim == "active" {
				g.cut(g.active)
				g.start(g.standby)
				g.active, g.standby = g.standby, g.active
				g.promote(g.active, false)
			} else {
				g.settle()
				g.cut(g.standby)
				g.degrade(g.standby.no)
			}
			began, before := time.Now(), bytesRead(t, g.active)
			g.start(g.standby)
			g.settle()
			replica, source := bytesRead(t, g.standby), bytesRead(t, g.active)-before
			t.Logf("%d GiB, power cut of the %s: in sync after %v; the node read %d MiB, its source %d MiB", gib, victim, time.Since(began).Round(time.Millisecond), replica>>20, source>>20)
			if max(replica, source) > 1<<30 {
				t.Errorf("more than 1 GiB was read:\n%s", &g.standby.log)
			}
			noErr(t, run("cmp", g.backing(g.active)+"/tree/table", g.backing(g.standby)+"/tree/table"))
		}
	}
}

// fill writes zeros to a hole of the table while no server runs. The blocks are allocated and written, so a comparison has to read them. They take no memory,
// because holes are punched into the disk image below the file system.
func (g *powerRig) fill(n *crashNode, from, to int64) {
	f, err := os.OpenFile(g.backing(n)+"/tree/table", os.O_WRONLY, 0)
	noErr(g.t, err)
	defer f.Close()
	was, err := f.Stat()
	noErr(g.t, err)
	images, _ := filepath.Glob(filepath.Dir(g.disks[n].Dir) + "/image*")
	zeros := make([]byte, 1<<30)
	for at := from; at < to; at += 1 << 30 {
		_, err := f.WriteAt(zeros[:min(1<<30, to-at)], at)
		noErr(g.t, errors.Join(err, run("fsfreeze", "--freeze", g.disks[n].Dir), run("fallocate", "--dig-holes", images[0]), run("fsfreeze", "--unfreeze", g.disks[n].Dir)))
		noErr(g.t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	}
	noErr(g.t, errors.Join(os.Chtimes(f.Name(), was.ModTime(), was.ModTime()), f.Sync()))
}

// bytesRead is what a server has read with system calls or from the disk, whichever is more.
func bytesRead(t *testing.T, n *crashNode) int64 {
	file := fmt.Sprintf("/proc/%d/io", n.srv.Pid())
	return max(procValue(t, file, "rchar"), procValue(t, file, "read_bytes"))
}

func procValue(t *testing.T, file, key string) (v int64) {
	b, err := os.ReadFile(file)
	noErr(t, err)
	_, rest, _ := strings.Cut(string(b), key+":")
	_, err = fmt.Sscan(rest, &v)
	noErr(t, err)
	return v
}
