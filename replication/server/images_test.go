package server

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/resync"
)

func quietImage(t *testing.T, prepare ...func(*crashWorld)) (w *crashWorld, a, b *crashNode) {
	w = newImageWorld(t, 1, prepare...)
	w.idle = true
	w.promote(w.nodes[1], false)
	w.noteLoop(w.nodes[1])
	w.awaitInSync()
	return w, w.nodes[1], w.nodes[2]
}

func mustDo(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func wantFile(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); string(got) != want {
		t.Errorf("%s contains %.40q, want %.40q: %v", path, got, want, err)
	}
}

// blockedWriter starts a process that creates a file in a frozen image, and returns when the kernel has blocked it.
func blockedWriter(t *testing.T, dir string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", "echo late > late")
	cmd.Dir = dir
	mustDo(t, cmd.Start())
	within(t, "the writer is blocked", func() bool {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", cmd.Process.Pid))
		_, late := os.Stat(dir + "/late")
		if late == nil {
			t.Fatal("a frozen image accepted a write")
		}
		return bytes.Contains(stat, []byte(") D "))
	})
	return cmd
}

// fence ends a tenure as the daemon does.
func (w *crashWorld) fence(n *crashNode) {
	w.t.Helper()
	w.mu.Lock()
	srv := n.srv
	n.srv = nil
	n.page.Set(w.svc.Epoch, 0, page.Fenced)
	w.mu.Unlock()
	mustDo(w.t, srv.Fence(w.t.Context(), "the service moves"))
	srv.Wait()
}

// awaitFailure waits until a server has reported a failure and exited.
func (w *crashWorld) awaitFailure(n *crashNode, text string) {
	w.t.Helper()
	select {
	case <-n.srv.Done():
	case <-time.After(tier.Hang):
		w.t.Fatalf("the server of %s continues:\n%s", n.name, &n.log)
	}
	w.kill(n)
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.ContainsFunc(w.failed, func(s string) bool { return strings.Contains(s, text) }) {
		w.t.Fatalf("it reported %q, want %q:\n%s", w.failed, text, &n.log)
	}
	w.failed = nil
}

func TestAPlannedMoveOfAnImageKeepsUnsyncedWrites(t *testing.T) {
	t.Parallel()
	w, a, b := quietImage(t, func(w *crashWorld) {
		w.start(w.nodes[1]) // creates the replica
		w.kill(w.nodes[1])
		root := w.nodes[1].base + "/back/tree"
		mustDo(t, os.Chown(root, 1234, 567), os.Chmod(root, 0o750))
	})
	var root unix.Stat_t
	entries, err := os.ReadDir(a.base + "/mnt")
	mustDo(t, err, unix.Stat(a.base+"/mnt", &root))
	if len(entries) > 0 || root.Uid != 1234 || root.Gid != 567 || root.Mode&0o7777 != 0o750 {
		t.Errorf("the new volume contains %v, and has owner %d:%d and mode %o", entries, root.Uid, root.Gid, root.Mode)
	}
	if err := os.WriteFile(b.base+"/mnt/f", nil, 0o600); !errors.Is(err, syscall.EROFS) {
		t.Errorf("a write on the standby: %v", err)
	}
	below := t.TempDir() // like a container that was started on the standby
	mustDo(t, unix.Mount(b.base+"/mnt", below, "", unix.MS_BIND, ""), unix.Mount("", below, "", unix.MS_PRIVATE, ""))
	defer unix.Unmount(below, unix.MNT_DETACH)

	mustDo(t, a.srv.Drain(t.Context()))
	writer := blockedWriter(t, a.base+"/mnt")
	a.srv.Undrain()
	mustDo(t, writer.Wait(), os.Rename(a.base+"/mnt/late", a.base+"/mnt/unsynced"), a.srv.Drain(t.Context()))
	writer = blockedWriter(t, a.base+"/mnt")
	w.fence(a)
	if writer.Wait() == nil {
		t.Error("a write succeeded after the image was flushed for the last time")
	}
	if err := os.WriteFile(a.base+"/mnt/f", nil, 0o600); err == nil {
		t.Error("the mount point is writable after the tenure")
	}
	w.promote(b, false)
	wantFile(t, b.base+"/mnt/unsynced", "late\n")
	for _, err := range []error{os.WriteFile(below+"/hidden", nil, 0o600), os.Remove(below + "/" + image.FileName), os.Rename(below+"/"+image.FileName, below+"/other")} {
		if !errors.Is(err, syscall.EROFS) {
			t.Errorf("a change next to the image: %v", err)
		}
	}

	mustDo(t, b.srv.Drain(t.Context()))
	writer = blockedWriter(t, b.base+"/mnt")
	w.noteLoop(b)
	b.srv.Kill() // and nobody cleans up
	if writer.Wait() == nil {
		t.Error("a write succeeded after the server was killed")
	}
	w.noLoopIsLeft()
}

func TestNothingReachesAnImageAfterTheLease(t *testing.T) {
	t.Parallel()
	w, a, b := quietImage(t)
	mustDo(t, writeSynced(a.base+"/mnt/f", []byte("synced"), 0), os.WriteFile(a.base+"/mnt/cached", []byte("cached"), 0o600))
	a.page.Set(w.svc.Epoch, boottime(), page.Active)
	before, err := a.srv.Status(t.Context())
	mustDo(t, err)
	if err := writeSynced(a.base+"/mnt/f", []byte("too late"), 0); err == nil {
		t.Error("fsync succeeded after the deadline")
	}
	if after, err := a.srv.Status(t.Context()); err != nil || after.Pos != before.Pos {
		t.Errorf("the stream advanced from %v to %v: %v", before.Pos, after.Pos, err)
	}
	w.fence(a)
	w.promote(b, false)
	wantFile(t, b.base+"/mnt/f", "synced")
}

func TestAFullBackingDiskEndsTheTenureOfAnImage(t *testing.T) {
	t.Parallel()
	disk := t.TempDir()
	w, a, b := quietImage(t, func(w *crashWorld) {
		mustDo(t, unix.Mount("tmpfs", disk, "tmpfs", 0, "size=1g"))
		t.Cleanup(func() { unix.Unmount(disk, unix.MNT_DETACH) })
		w.more = func(n *crashNode, s *Start) {
			if n.no == 1 {
				s.Volumes[0].Backing = disk + "/back"
			}
		}
	})
	mustDo(t, writeSynced(a.base+"/mnt/f", []byte("synced"), 0))
	var fs unix.Statfs_t
	mustDo(t, unix.Statfs(disk, &fs))
	mustDo(t, unix.Mount("", disk, "", unix.MS_REMOUNT, fmt.Sprint("size=", int64(fs.Blocks-fs.Bfree)*fs.Bsize+8<<20)))
	if run("dd", "if=/dev/urandom", "of="+a.base+"/mnt/large", "bs=1M", "count=40", "conv=fsync") == nil {
		t.Fatal("40 MiB were synced to a disk with 8 MiB free")
	}
	w.awaitFailure(a, syscall.ENOSPC.Error())
	w.promote(b, false)
	w.fsck(b)
	wantFile(t, b.base+"/mnt/f", "synced")
}

func TestDataIsNeverFormattedOrHiddenByAnImage(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{"report.csv": `plain files such as "report.csv"`, image.FileName: "does not contain an ext4 file system", image.FileName + ".new": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, a, _ := quietWorldOf(t, "sync-on-fsync")
			data := strings.Repeat("precious", 1<<10)
			mustDo(t, writeSynced(a.base+"/mnt/"+name, []byte(data), 0))
			if err := image.Supported(); err != nil {
				t.Skip(err)
			}
			w.kill(a)
			w.terms = func(v *cluster.VolumeSpec) { v.Layout, v.Size = "image", 64<<20 }
			w.start(a)
			_, err := a.srv.Lead(t.Context(), w.grantTo(a))
			if want == "" { // what an interrupted mke2fs leaves
				mustDo(t, err)
				w.fsck(a)
				return
			}
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("the promotion returned %v, want %q", err, want)
			}
			wantFile(t, a.base+"/back/tree/"+name, data)
		})
	}
}

// promoteDamagedImage promotes a node whose image has a damaged file f, which the kernel has not noticed yet.
func promoteDamagedImage(t *testing.T) (*crashWorld, *crashNode) {
	w, a, b := quietImage(t)
	mustDo(t, writeSynced(a.base+"/mnt/f", []byte("synced"), 0), a.srv.Drain(t.Context()))
	w.fence(a)
	w.unmountLeft(a)
	w.kill(b)
	w.start(b)
	within(t, "the journal is applied", func() bool { st, _ := b.srv.Status(t.Context()); return st.Applied == st.Pos.Seq })
	mustDo(t, b.srv.Stop(t.Context()))
	w.kill(b)
	if err := run("debugfs", "-w", "-R", "sif /"+image.RootName+"/f links_count 0", imageOf(b)); err != nil {
		t.Skip(err)
	}
	w.start(b)
	w.promote(b, false)
	return w, b
}

// wantRepair waits until errors end the tenure of a node, and checks that its next promotion repairs them.
func (w *crashWorld) wantRepair(n *crashNode) {
	w.t.Helper()
	w.awaitFailure(n, "has errors")
	w.start(n)
	w.promote(n, false)
	if !strings.Contains(strings.Join(w.led.Images, ""), "e2fsck repaired it") {
		w.t.Errorf("the promotion reported %q", w.led.Images)
	}
	w.fsck(n)
}

func TestAnImageWithErrorsFailsOverAndIsChecked(t *testing.T) {
	t.Parallel()
	w, b := promoteDamagedImage(t)
	if _, err := os.Stat(b.base + "/mnt/f"); err == nil {
		t.Fatal("the kernel did not notice the damage")
	}
	w.wantRepair(b)
}

// The kernel counts an error before it writes the superblock. The test widens that interval by covering the counter.
func TestTheTenureOfAnImageLastsUntilItsErrorIsRecorded(t *testing.T) {
	t.Parallel()
	w, b := promoteDamagedImage(t)
	var root unix.Stat_t
	mustDo(t, unix.Stat(b.base+"/mnt", &root))
	device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(root.Dev), unix.Minor(root.Dev)))
	counter, one := "/sys/fs/ext4/"+filepath.Base(device)+"/errors_count", t.TempDir()+"/one"
	mustDo(t, err, os.WriteFile(one, []byte("1\n"), 0o600), unix.Mount(one, counter, "", unix.MS_BIND, ""))
	within(t, "the server has read the counter", func() bool {
		select {
		case <-b.srv.Done():
			return true
		default:
			return hasProcess(`"sync-error"`, b.base+"/mnt")
		}
	})
	_ = unix.Unmount(counter, unix.MNT_DETACH) // it is gone if the server has exited
	_, _ = os.Stat(b.base + "/mnt/f")
	w.wantRepair(b)
}

// hasProcess reports whether the command line of some process contains both texts.
func hasProcess(first, second string) bool {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	return slices.ContainsFunc(files, func(file string) bool {
		line, _ := os.ReadFile(file)
		return bytes.Contains(line, []byte(first)) && bytes.Contains(line, []byte(second))
	})
}

func TestAnImageThatIsUnmountedEndsTheTenure(t *testing.T) {
	t.Parallel()
	w, a, _ := quietImage(t)
	if err := unix.Unmount(a.base+"/mnt", 0); err != unix.EBUSY {
		t.Errorf("umount: %v", err)
	}
	mustDo(t, unix.Unmount(a.base+"/mnt", unix.MNT_DETACH))
	w.awaitFailure(a, "unmounted the image")
	w.noLoopIsLeft()
}

func TestDeletedFilesOfAnImageFreeTheirSpaceOnTheStandby(t *testing.T) {
	t.Parallel()
	_, a, b := quietImage(t)
	allocated := func() int64 { n, _ := image.Allocated(filepath.Dir(imageOf(b))); return n >> 20 }
	mustDo(t, writeSynced(a.base+"/mnt/f", make([]byte, 24<<20), 0))
	within(t, "the standby stores the file", func() bool { return allocated() >= 24 })
	if st, err := a.srv.Status(t.Context()); err != nil || st.Volumes[0].Image.UsedBytes>>20 != 24 || st.Volumes[0].Image.SizeBytes != 128<<20 {
		t.Errorf("status: %+v, %v", st.Volumes[0].Image, err)
	}
	mustDo(t, os.Remove(a.base+"/mnt/f"), syncThrough(a.base+"/mnt"))
	within(t, "the standby frees the space", func() bool { return allocated() < 8 })
}

func TestAnImageGrowsWhileItIsMounted(t *testing.T) {
	t.Parallel()
	w, a, b := quietImage(t)
	mustDo(t, writeSynced(a.base+"/mnt/f", []byte("synced"), 0))
	_, err := a.srv.Order(t.Context(), Order{What: OrderGrow, Volume: "data", Args: fmt.Append(nil, 1<<30)})
	want := int64(1 << 30)
	if image.Privileged() {
		mustDo(t, err, run("fallocate", "-l", "700M", a.base+"/mnt/large"), syncThrough(a.base+"/mnt"))
	} else if want = 128 << 20; err == nil || !strings.Contains(err.Error(), "CAP_SYS_RESOURCE") {
		t.Errorf("without the capability: %v", err)
	}
	t.Logf("expecting %d MiB", want>>20)
	w.kill(a)
	w.promote(b, false)
	w.fsck(b)
	wantFile(t, b.base+"/mnt/f", "synced")
	if st, err := b.srv.Status(t.Context()); err != nil || st.Volumes[0].Image.SizeBytes != want {
		t.Errorf("after the failover: %+v, %v", st.Volumes[0].Image, err)
	}
}

func TestADivergentSetCopiesAnImageOnlyIfItMayHaveSyncedWrites(t *testing.T) {
	t.Parallel()
	for _, forced := range []bool{false, true} {
		w, a, b := quietImage(t)
		w.keepInSync.Store(true) // a must die before it can continue without b
		w.kill(b)
		if forced {
			w.degrade(b.no)
			mustDo(t, writeSynced(a.base+"/mnt/f", []byte("synced"), 0))
		} else {
			before, err := a.srv.Status(t.Context())
			mustDo(t, err)
			writer := exec.Command("dd", "if=/dev/zero", "of="+a.base+"/mnt/f", "count=1", "conv=fsync")
			mustDo(t, writer.Start())
			defer writer.Wait()
			within(t, "the write is in the journal", func() bool { st, _ := a.srv.Status(t.Context()); return st.Applied > before.Pos.Seq })
		}
		w.kill(a)
		w.start(b)
		w.mayForce = forced
		w.promote(b, false)
		w.keepInSync.Store(false)
		w.start(a)
		w.awaitInSync()
		sets, err := resync.Summaries(a.base + "/back/divergent")
		if err != nil || len(sets) != 1 || (sets[0].Kept > 0) != forced || (sets[0].Omitted == 0) != forced {
			t.Errorf("forced = %v: %+v, %v", forced, sets, err)
		}
	}
}
