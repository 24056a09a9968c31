package server_test

import (
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/journal/disk"
)

// seamDisk is the size of the file system that each node has for its copy: in memory, so that it can be full without a harm to the machine.
const seamDisk = "size=96m"

func mayMount(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root: mounts")
	}
	probe := t.TempDir()
	if err := unix.Mount("seam", probe, "tmpfs", 0, "size=1m"); err != nil {
		t.Skipf("needs the right to mount: %v", err)
	}
	unix.Unmount(probe, unix.MNT_DETACH)
}

// mountDisk gives the node a disk of its own.
func (n *seamNode) mountDisk() error {
	if err := os.MkdirAll(n.base, 0o700); err != nil {
		return err
	}
	return unix.Mount("seam", n.base, "tmpfs", 0, seamDisk)
}

func (n *seamNode) ballast() string { return n.base + "/ballast" }

// fill leaves nothing free on the disk for a while. What is written then may fail, and so may the tenure.
func (n *seamNode) fill(d time.Duration) {
	var st unix.Statfs_t
	f, err := os.Create(n.ballast())
	if err == nil {
		err = unix.Statfs(n.base, &st)
	}
	if err != nil {
		n.s.note("%s: fill the disk: %v", n.name, err)
		return
	}
	defer f.Close()
	for left := int64(st.Bavail) * int64(st.Bsize); left >= 4096; left /= 2 { // whoever writes meanwhile may take some of it
		if unix.Fallocate(int(f.Fd()), 0, 0, left) == nil {
			break
		}
	}
	n.hurt()
	time.AfterFunc(d, n.free)
}

// hurt notes that the current tenure has a reason to end.
func (n *seamNode) hurt() {
	r := n.run.Load()
	r.hurt.Store(r.tenure.Load())
}

// free makes room again.
func (n *seamNode) free() { os.Remove(n.ballast()) }

// fails lets the disk fail what is written to it for a while, or let syncs hang.
func (n *seamNode) fails(d time.Duration, hang bool) {
	until := int64(n.s.now() + d)
	if hang {
		n.hangs.Store(until)
	} else {
		n.broken.Store(until)
	}
}

// failed is what a call on the disk ends with. The tenure that meets it may end.
func (n *seamNode) failed() error {
	if int64(n.s.now()) >= n.broken.Load() {
		return nil
	}
	n.hurt()
	return syscall.EIO
}

// hang lets a durability point of the journal wait. Where a lock is held meanwhile on which others wait, the time of the bubble would stand still.
func (n *seamNode) hang() {
	d := time.Duration(n.hangs.Load()) - n.s.now()
	if d <= 0 {
		return
	}
	var pcs [32]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(1, pcs[:])])
	for f, more := frames.Next(); more; f, more = frames.Next() {
		if strings.HasSuffix(f.Function, ".(*Stream).syncOwn") || strings.HasSuffix(f.Function, ".(*Stream).syncTo") {
			n.hurt()
			time.Sleep(d)
			return
		}
	}
}

// brittleDisk is the file system of journal and state.
type brittleDisk struct {
	disk.FS
	n *seamNode
}

func (d brittleDisk) Create(name string) (disk.File, error) { return d.file(d.FS.Create, name) }
func (d brittleDisk) Open(name string) (disk.File, error)   { return d.file(d.FS.Open, name) }

func (d brittleDisk) file(open func(string) (disk.File, error), name string) (disk.File, error) {
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	return brittleFile{f, d.n}, nil
}

type brittleFile struct {
	disk.File
	n *seamNode
}

func (f brittleFile) WriteVec(v [][]byte, off int64) error {
	if err := f.n.failed(); err != nil {
		return err
	}
	return f.File.WriteVec(v, off)
}

func (f brittleFile) Sync() error {
	if err := f.n.failed(); err != nil {
		return err
	}
	f.n.hang()
	return f.File.Sync()
}
