package volume_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/hanode/hanode/internal/test/seed"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/volume"
	"github.com/hanode/hanode/replication/volume/voltest"
)

// slowLog takes as long for an operation as a standby may.
type slowLog struct {
	voltest.Accept
	calls atomic.Int64
}

func (l *slowLog) Wait(volume.Ticket) error {
	time.Sleep(time.Duration(l.calls.Add(1)*113%300) * time.Microsecond)
	return nil
}

// A reader that asks when a write is over gets what was written, however it reads, whoever was first, and also where the kernel hands writes on before they are done.
func TestWhoReadsBesideADirectWriterGetsWhatWasWrittenLast(t *testing.T) {
	m := mount(t, new(slowLog), volume.Active)
	for _, reader := range []string{"read", "map"} {
		for _, first := range []string{"reader", "writer"} {
			t.Run(reader+", "+first+" first", func(t *testing.T) {
				run(t, "aiowriter", m.dir, reader, first, fmt.Sprint(seed.Choose(t, 0)))
			})
		}
	}
}

// Who follows a log reads lines and never the zeros of a page that was not full when it was read.
//
// With a cached reader and a direct writer, the kernel can return zeros for bytes that are appended during the read (see pages).
// That reader does what the manual says: it uses only the bytes within the size that it saw before the read.
func TestWhoFollowsAGrowingFileReadsOnlyWhatWasAppended(t *testing.T) {
	m := mount(t, accept(), volume.Active)
	for _, access := range []string{"wronly", "rdwr"} {
		for _, first := range []string{"reader", "writer", "each line"} {
			limit := "size"
			if m.CachedWriters() && access == "rdwr" || !m.CachedWriters() && first == "writer" {
				limit = "none"
			}
			t.Run(access+", "+first+" first", func(t *testing.T) { run(t, "follow", m.dir, access, first, limit) })
		}
	}
}

// An attribute reply that changes the kernel's size can zero later appends in the cache (see raiseSize).
// The append is stopped in its sync, when it has been applied but not answered.
func TestTheKernelHasTheNewSizeBeforeAnAttributeReplyReportsIt(t *testing.T) {
	log := &stuckSync{entered: make(chan struct{}, 1), result: make(chan error)}
	m := mount(t, log, volume.Active)
	release := sync.OnceFunc(func() { close(log.result) })
	defer release()
	sh(t, m.dir, "echo one >$D/f")
	eventually(t, "nothing is open", func() bool { return m.Handles() == 0 })
	follower := exec.Command("sh", "-ec", `exec <"$0"; cat; echo two | dd of="$0" oflag=append,dsync conv=notrunc status=none; cat`, m.dir+"/f")
	out := new(output)
	follower.Stdout, follower.Stderr = out, out
	if err := follower.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the append is applied", func() bool { return len(log.entered) > 0 && m.Stats().Writes.Load() == 2 })
	if got := sh(t, m.dir, "stat --cached=always -c %s $D/f; stat --cached=never -c %s $D/f"); got != "8\n8\n" {
		t.Errorf("the kernel and the server have the sizes %q, want 8 for both", got)
	}
	release()
	if err := finishes(t, "the follower", follower); err != nil || out.String() != "one\ntwo\n" {
		t.Errorf("the follower read %q: %v", out, err)
	}
}

func TestTheNewSizeIsNotReportedWhileAnOldPageIsCached(t *testing.T) {
	m := mount(t, accept(), volume.Active)
	sh(t, m.dir, "echo one >$D/f")
	eventually(t, "nothing is open", func() bool { return m.Handles() == 0 })
	var dropping atomic.Bool
	resume := make(chan struct{})
	release := sync.OnceFunc(func() { close(resume) })
	defer release()
	m.BeforeNotify(func() { dropping.Store(true); <-resume })
	follower := exec.Command("sh", "-ec", `exec <"$0"; cat; echo two >>"$0"`, m.dir+"/f")
	if err := follower.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the append is applied", dropping.Load)
	if got := sh(t, m.dir, "stat --cached=never -c %s $D/f"); got != "4\n" {
		t.Errorf("the size is %q, want 4", got)
	}
	release()
	if err := finishes(t, "the follower", follower); err != nil {
		t.Error(err)
	}
}

const aioPages = 4

func init() {
	// aiowriter read|map reader|writer SEED: writes numbers into pages by io_submit; a reader looks all the time, and once more after each write.
	clients["aiowriter"] = func(dir string, a []string) error {
		seed, _ := strconv.ParseInt(a[2], 10, 64)
		rnd := rand.New(rand.NewSource(seed))
		path := filepath.Join(dir, a[0]+a[1])
		if err := os.WriteFile(path, make([]byte, aioPages*4096), 0o644); err != nil {
			return err
		}
		var look func(page int) (uint64, error)
		reader := func() error {
			f, err := os.Open(path)
			if err != nil {
				return err
			}
			look = func(page int) (uint64, error) {
				var b [8]byte
				_, err := f.ReadAt(b[:], int64(page)*4096)
				return binary.LittleEndian.Uint64(b[:]), err
			}
			if a[0] == "map" {
				mem, err := syscall.Mmap(int(f.Fd()), 0, aioPages*4096, syscall.PROT_READ, syscall.MAP_SHARED)
				if err != nil {
					return err
				}
				look = func(page int) (uint64, error) {
					return atomic.LoadUint64((*uint64)(unsafe.Pointer(&mem[page*4096]))), nil
				}
			}
			for page := range aioPages {
				if _, err := look(page); err != nil {
					return err
				}
			}
			return nil
		}
		if a[1] == "reader" {
			if err := reader(); err != nil {
				return err
			}
		}
		w, err := os.OpenFile(path, os.O_RDWR|syscall.O_DIRECT, 0)
		if err != nil {
			return err
		}
		if a[1] == "writer" {
			if err := reader(); err != nil {
				return err
			}
		}
		var stop atomic.Bool
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				for page := 0; !stop.Load(); page++ {
					look(page % aioPages)
				}
			})
		}
		defer func() { stop.Store(true); wg.Wait() }()
		return writeNumbers(w, rnd, look, fmt.Sprintf("seed %d", seed))
	}

	// follow wronly|rdwr reader|writer|"each line" size|none: one appends lines, another reads behind it.
	clients["follow"] = func(dir string, a []string) error {
		path := filepath.Join(dir, a[0]+a[1])
		flags := os.O_APPEND | os.O_WRONLY
		if a[0] == "rdwr" {
			flags = os.O_APPEND | os.O_RDWR
		}
		line := []byte("fifteen letters\n")
		if err := os.WriteFile(path, line, 0o644); err != nil {
			return err
		}
		var r, w *os.File
		var err error
		openReader := func() { r, err = os.Open(path) }
		if a[1] != "writer" {
			if openReader(); err != nil {
				return err
			}
			r.ReadAt(make([]byte, 16), 0)
		}
		if w, err = os.OpenFile(path, flags, 0); err != nil {
			return err
		}
		if a[1] == "writer" {
			if openReader(); err != nil {
				return err
			}
		}
		var wg sync.WaitGroup
		var failed error
		var stop atomic.Bool
		wg.Go(func() {
			defer stop.Store(true)
			for range 2 * writesPerRun {
				if a[1] == "each line" {
					w.Close()
					if w, failed = os.OpenFile(path, flags, 0); failed != nil {
						return
					}
				}
				if _, failed = w.Write(line); failed != nil {
					return
				}
			}
		})
		buf, bad, at := make([]byte, 1<<16), 0, 0
		for !stop.Load() {
			usable := len(buf)
			if a[2] == "size" {
				st, err := r.Stat()
				if err != nil {
					return err
				}
				usable = int(st.Size()) - at
			}
			n, err := syscall.Pread(int(r.Fd()), buf, int64(at))
			if err != nil {
				return err
			}
			n = min(n, usable)
			if i := bytes.IndexByte(buf[:n], 0); i >= 0 {
				if bad++; bad == 1 {
					fmt.Fprintf(os.Stderr, "NUL at %d of what ends at %d\n", at+i, at+n)
				}
			}
			at += n
		}
		wg.Wait()
		if bad > 0 {
			return fmt.Errorf("%d reads had NULs in them, of %d lines", bad, at/16)
		}
		return failed
	}
}

// writesPerRun is how often a client writes next to a reader.
var writesPerRun = tier.Size[uint64](200, 500)

// writeNumbers writes numbers, and looks after each write at what a reader gets.
func writeNumbers(w *os.File, rnd *rand.Rand, look func(int) (uint64, error), what string) error {
	var ctx uintptr
	if _, _, e := syscall.Syscall(syscall.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&ctx)), 0); e != 0 {
		return fmt.Errorf("io_setup: %w", e)
	}
	defer syscall.Syscall(syscall.SYS_IO_DESTROY, ctx, 0, 0)
	buf, err := syscall.Mmap(-1, 0, 4096, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return err
	}
	old := 0
	number := uint64(0)
	for number < writesPerRun {
		number++
		page := rnd.Intn(aioPages)
		binary.LittleEndian.PutUint64(buf, number)
		if err := aioWrite(ctx, w, buf, int64(page)*4096); err != nil {
			return err
		}
		got, err := look(page)
		if err != nil {
			return err
		}
		if got != number {
			old++
		}
	}
	if old > 0 {
		return fmt.Errorf("%s: after %d of %d writes a reader got what was there before", what, old, number)
	}
	return nil
}

// iocb and ioEvent are those of linux/aio_abi.h on little-endian machines.
type iocb struct {
	_           uint64 // data
	_, _        uint32 // key, flags
	op, _       uint16 // and the priority
	fd          uint32
	buf, length uint64
	off         int64
	_           [2]uint64
}

type ioEvent struct {
	data, obj uint64
	res, res2 int64
}

func aioWrite(ctx uintptr, f *os.File, b []byte, off int64) error {
	const pwrite = 1
	cb := &iocb{op: pwrite, fd: uint32(f.Fd()), buf: uint64(uintptr(unsafe.Pointer(&b[0]))), length: uint64(len(b)), off: off}
	if _, _, e := syscall.Syscall(syscall.SYS_IO_SUBMIT, ctx, 1, uintptr(unsafe.Pointer(&cb))); e != 0 {
		return fmt.Errorf("io_submit: %w", e)
	}
	var ev ioEvent
	for {
		n, _, e := syscall.Syscall6(syscall.SYS_IO_GETEVENTS, ctx, 1, 1, uintptr(unsafe.Pointer(&ev)), 0, 0)
		if e == syscall.EINTR {
			continue
		}
		runtime.KeepAlive(cb)
		if e != 0 || n != 1 || ev.res != int64(len(b)) {
			return errors.Join(fmt.Errorf("io_getevents: %d events, result %d", n, ev.res), e)
		}
		return nil
	}
}
