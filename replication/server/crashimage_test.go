package server

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/mounts"
	"github.com/hanode/hanode/internal/test/seed"
	"github.com/hanode/hanode/replication/image"
)

// The lanes of a volume with the image layout. Each counts a step as synced when its fsync has returned, and can repeat any later step.
// Lane 4 stores through a mapping, as with the default layout.
const (
	laneLog     = 0 // appends records
	laneSpool   = 1 // lanes 1 and 2 deliver small files by rename, and delete old ones
	laneBlocks  = 3 // overwrites blocks in place
	laneNoise   = 5 // changes directories and never syncs
	spoolKeeps  = 20
	imageBlocks = 64
)

func (b *board) imageWork(lane int, dir string) error {
	if lane == laneMap {
		return b.mapped(dir)
	}
	for n := get(&b.Base[lane]); get(&b.Stop) == 0; n++ {
		var err error
		switch lane {
		case laneLog:
			err = writeSynced(dir+"/log", stepData(n, recordLen), n*recordLen)
		case laneBlocks:
			err = writeSynced(dir+"/blocks", stepData(n, 4096), n%imageBlocks*4096)
		case laneNoise:
			err = errors.Join(os.RemoveAll(fmt.Sprint(dir, "/noise", n%8)), os.RemoveAll(fmt.Sprint(dir, "/noise", n%8, ".new")), b.generation(fmt.Sprint(dir, "/noise", n%8)))
			time.Sleep(time.Millisecond) // or it would be all that happens between two kills
		default:
			err = deliver(dir, lane, n)
		}
		if err != nil {
			return err
		}
		set(&b.Acked[lane], n+1)
		set(&b.Synced[lane], n+1)
	}
	return nil
}

func stepData(n int64, size int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%07d\n", n), size/8) }

func writeSynced(path string, data []byte, offset int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt(data, offset); err != nil {
		return err
	}
	return f.Sync()
}

func spoolName(dir string, lane int, n int64) string {
	return fmt.Sprintf("%s/spool%d-%d", dir, lane, n)
}
func spoolData(n int64) []byte { return stepData(n, 800+int(n%23)*1000) }

func deliver(dir string, lane int, n int64) error {
	name := spoolName(dir, lane, n)
	if err := writeSynced(name+".new", spoolData(n), 0); err != nil {
		return err
	}
	if err := errors.Join(os.Rename(name+".new", name), os.RemoveAll(spoolName(dir, lane, n-spoolKeeps))); err != nil {
		return err
	}
	return syncThrough(dir)
}

// checkImage requires a consistent file system that has everything which was synced. Of the one step after that, any part may be there.
func (w *crashWorld) checkImage(n *crashNode) {
	w.t.Helper()
	w.fsck(n)
	dir := n.base + "/mnt"
	synced := func(lane int) int64 { return get(&w.board.Synced[lane]) }
	log, _ := os.ReadFile(dir + "/log")
	for i := range synced(laneLog) {
		if !bytes.HasPrefix(log[min(i*recordLen, int64(len(log))):], stepData(i, recordLen)) {
			w.t.Fatalf("record %d of %d synced ones is lost; the log has %d bytes", i, synced(laneLog), len(log))
		}
	}
	blocks, _ := os.ReadFile(dir + "/blocks")
	for last, i := synced(laneBlocks), max(synced(laneBlocks)-imageBlocks, 0); i < last; i++ {
		block := blocks[min(i%imageBlocks*4096, int64(len(blocks))):]
		if !bytes.HasPrefix(block, stepData(i, 4096)) && !(i+imageBlocks == last && bytes.HasPrefix(block, stepData(last, 4096))) {
			w.t.Fatalf("the block of step %d of %d synced ones begins with %.16q", i, last, block)
		}
	}
	for lane := laneSpool; lane < laneBlocks; lane++ {
		last := synced(lane)
		for i := max(last-2*spoolKeeps, 0); i <= last; i++ {
			data, err := os.ReadFile(spoolName(dir, lane, i))
			switch absent := errors.Is(err, os.ErrNotExist); {
			case i < last-spoolKeeps && !absent:
				w.t.Fatalf("lane %d: file %d is back, although its deletion was synced", lane, i)
			case absent && (i <= last-spoolKeeps || i == last):
			case !bytes.Equal(data, spoolData(i)):
				w.t.Fatalf("lane %d: file %d of %d synced ones has %d bytes: %v", lane, i, last, len(data), err)
			}
		}
	}
	if w.checkMap(dir); w.t.Failed() {
		w.t.FailNow()
	}
	for lane := range lanes {
		w.known.all += synced(lane) - get(&w.board.Base[lane])
		set(&w.board.Base[lane], synced(lane))
	}
}

func imageOf(n *crashNode) string { return filepath.Join(n.base, "back", "tree", image.FileName) }

// fsck runs e2fsck on the image of the active node while it is frozen.
func (w *crashWorld) fsck(n *crashNode) {
	w.t.Helper()
	w.noteLoop(n)
	if err := n.srv.Drain(w.t.Context()); err != nil {
		w.t.Fatalf("drain %s: %v\n%s", n.name, err, &n.log)
	}
	defer n.srv.Undrain()
	if err := run("e2fsck", "-fn", imageOf(n)); err != nil {
		w.t.Fatal(err)
	}
}

// noteLoop remembers the loop device of a mounted image, with the number of this use of it.
func (w *crashWorld) noteLoop(n *crashNode) {
	all, _ := mounts.List()
	for _, m := range all {
		if m.Point == n.base+"/mnt" && image.IsMount(m) {
			file := "/sys/dev/block/" + m.Dev + "/diskseq"
			if use, err := os.ReadFile(file); err == nil { // Linux 5.15
				w.loops = append(w.loops, [2]string{file, string(use)})
			}
		}
	}
}

// noLoopIsLeft kills both servers, and waits until the kernel has detached the loop devices of all images.
func (w *crashWorld) noLoopIsLeft() {
	w.t.Helper()
	w.kill(w.nodes[1], w.nodes[2])
	w.dismiss()
	for _, n := range w.nodes[1:] { // this also removes the mounts from namespaces that other tests have created in the meantime
		mutable(n.base + "/mnt")
		if err := unix.Rmdir(n.base + "/mnt"); err != nil {
			w.t.Fatalf("something is left on the mount point of %s: %v", n.name, err)
		}
	}
	for _, loop := range w.loops {
		within(w.t, loop[0]+" is detached", func() bool { use, _ := os.ReadFile(loop[0]); return string(use) != loop[1] })
	}
}

// newImageWorld has two standbys with the image layout, and no image yet. prepare runs before they start.
func newImageWorld(t *testing.T, seed uint64, prepare ...func(*crashWorld)) *crashWorld {
	if err := image.Supported(); err != nil {
		t.Skip(err)
	}
	w := newStoppedWorld(t, seed, "sync-on-fsync")
	w.terms = func(v *cluster.VolumeSpec) { v.Layout, v.Size = "image", 128<<20 }
	set(&w.board.Image, 1)
	for _, f := range prepare {
		f(w)
	}
	w.start(w.nodes[1])
	w.start(w.nodes[2])
	return w
}

// The faults are those of TestCrashThroughTheMount. They begin while the image is being created.
func TestCrashThroughTheMountWithAnImage(t *testing.T) {
	t.Parallel()
	seed := seed.Choose(t, *crashSeed)
	t.Logf("seed: go test ./replication/server -run CrashThroughTheMountWithAnImage -crash-seed=%d -kills=%d", seed, *kills)
	w := newImageWorld(t, seed)
	var left []string
	for a := w.nodes[1]; len(left) < 1+*kills/20; w.start(a) {
		w.promote(a, true)
		names, _ := filepath.Glob(imageOf(a) + "*")
		left = append(left, filepath.Ext(strings.Join(names, "")))
	}
	t.Logf("interrupted first promotions left %q", left)
	w.crash(max(*kills-6, 1))
	w.noLoopIsLeft()
}

// imagesAreAlike compares the images of both replicas byte by byte.
func (w *crashWorld) imagesAreAlike(active, standby *crashNode) {
	w.t.Helper()
	w.dismiss()
	if err := active.srv.Drain(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
	within(w.t, "both replicas have the same image", func() bool { return run("cmp", imageOf(active), imageOf(standby)) == nil })
}
