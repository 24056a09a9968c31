package volume_test

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/volume"
)

// More asynchronous writes than the kernel has requests under way must not wait for reads ahead that it then cannot send.
func TestManyAsynchronousWritesBesideAReaderEnd(t *testing.T) {
	m := mount(t, new(slowLog), volume.Active)
	cmd, out := client("aiocrowd", m.dir)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	select {
	case err := <-done:
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	case <-time.After(tier.Timeout(20 * time.Second)):
		t.Error("writes and reads wait for each other")
		m.Abort(true) // the client's requests end
		<-done
	}
}

func init() {
	clients["aiocrowd"] = func(dir string, _ []string) error {
		const pages, crowd = 256, 192
		path := filepath.Join(dir, "f")
		if err := os.WriteFile(path, make([]byte, pages*4096), 0o644); err != nil {
			return err
		}
		r, err := os.Open(path)
		if err != nil {
			return err
		}
		w, err := os.OpenFile(path, os.O_RDWR|syscall.O_DIRECT, 0)
		if err != nil {
			return err
		}
		var stop atomic.Bool
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				for b := make([]byte, pages*4096); !stop.Load(); {
					r.ReadAt(b, 0)
				}
			})
		}
		defer func() { stop.Store(true); wg.Wait() }()
		var ctx uintptr
		if _, _, e := syscall.Syscall(syscall.SYS_IO_SETUP, crowd, uintptr(unsafe.Pointer(&ctx)), 0); e != 0 {
			return fmt.Errorf("io_setup: %w", e)
		}
		buf, err := syscall.Mmap(-1, 0, 4096, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
		if err != nil {
			return err
		}
		cbs := make([]iocb, crowd)
		list := make([]*iocb, crowd)
		events := make([]ioEvent, crowd)
		for range tier.Size(5, 50) {
			for i := range cbs {
				cbs[i] = iocb{op: 1, fd: uint32(w.Fd()), buf: uint64(uintptr(unsafe.Pointer(&buf[0]))), length: 4096, off: int64(i) * 4096}
				list[i] = &cbs[i]
			}
			if n, _, e := syscall.Syscall(syscall.SYS_IO_SUBMIT, ctx, crowd, uintptr(unsafe.Pointer(&list[0]))); n != crowd {
				return fmt.Errorf("io_submit took %d: %w", n, e)
			}
			for got := uintptr(0); got < crowd; { // a signal ends the wait early
				switch n, _, e := syscall.Syscall6(syscall.SYS_IO_GETEVENTS, ctx, crowd-got, crowd-got, uintptr(unsafe.Pointer(&events[got])), 0, 0); e {
				case 0:
					got += n
				case syscall.EINTR:
				default:
					return fmt.Errorf("io_getevents after %d events: %w", got, e)
				}
			}
		}
		return nil
	}
}
