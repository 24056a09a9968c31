package vm

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// emptyDisk returns a disk of 4 MiB, and a function that runs commands of qemu-io on it.
func emptyDisk(t *testing.T) (*Disk, func(commands ...string) *exec.Cmd) {
	if _, err := exec.LookPath("qemu-io"); err != nil {
		t.Skip("qemu-io is missing: apt install qemu-utils")
	}
	dir, err := os.MkdirTemp("", "disk") // the path of t.TempDir can be too long for a socket
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	image := filepath.Join(dir, "image")
	must(t, os.WriteFile(image, make([]byte, 4<<20), 0o600))
	d := newDisk(t, image, filepath.Join(dir, "socket"))
	t.Cleanup(d.close)
	return d, func(commands ...string) *exec.Cmd {
		args := []string{"-f", "raw", "-t", "writeback", d.url()}
		for _, c := range commands {
			args = append(args, "-c", c)
		}
		return exec.Command("qemu-io", args...)
	}
}

func TestDiskCountsAndDelaysRequests(t *testing.T) {
	d, qemu := emptyDisk(t)
	d.SetSpeed(DiskSpeed{Flush: 100 * time.Millisecond, BytesPerSecond: 10 << 20})
	began := time.Now()
	run(t, qemu("write -P 1 0 1M", "flush", "write -P 2 1M 4k", "flush", "read -P 1 0 1M", "read -P 2 1M 4k"))
	if took := time.Since(began); took < 400*time.Millisecond {
		t.Errorf("2 MiB at 10 MiB/s and two flushes of 100 ms took %v", took)
	}
	if got := d.Counts(); got.Bytes != 1<<20+4096 || got.Flushes < 2 || got.Flushes > 4 { // qemu-io also flushes when it exits
		t.Errorf("the disk counted %+v for 1028 KiB and two flushes", got)
	}
}

func TestDiskLosesOnlyUnflushedBlocks(t *testing.T) {
	d, qemu := emptyDisk(t)
	d.UseVolatileCache()
	qemu("write -P 1 0 2M", "flush", "write -P 2 1M 1M", "write -P 3 1M 1M", "sigraise 9").Run()
	run(t, qemu("read -P 1 0 1M"))
	got := make([]byte, 1<<20)
	_, err := d.file.ReadAt(got, 1<<20)
	must(t, err)
	lost, kept := bytes.Count(got, []byte{1}), bytes.Count(got, []byte{3})
	if lost == 0 || kept == 0 || lost+kept != len(got) || int64(lost) != d.Counts().LostBlocks*diskBlock {
		t.Errorf("of 1 MiB that was not flushed, %d bytes were lost and %d kept; the disk counted %+v", lost, kept, d.Counts())
	}
}
