package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/volume"
)

// flusherRole is the first argument of the process that flushes a write-back cache. The second is the name of the service.
const flusherRole = "flusher"

func flusherMain() int {
	if err := volume.RunFlusher(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "volume-server is an internal command that only the daemon runs:", err)
		return 2
	}
	return 0
}

// flusherOf returns volume.Config.Flusher for a volume.
func (s *Start) flusherOf(v *cluster.VolumeSpec) func() *exec.Cmd {
	if !v.Writeback() {
		return nil
	}
	return func() *exec.Cmd {
		return &exec.Cmd{Path: "/proc/self/exe", Args: []string{os.Args[0], Subcommand, flusherRole, s.Service}, Env: append(os.Environ(), "GOMAXPROCS=1")}
	}
}

// flushCaches passes every write that has returned to the stream.
func (w *works) flushCaches(ctx context.Context) error {
	for _, fs := range w.mounts {
		if err := fs.FlushCache(ctx); err != nil {
			return err
		}
	}
	return nil
}

// drains lets Undrain end the drains that are still running. Otherwise a slow flush could finish
// after the move was aborted, and its drain would block the service.
type drains struct {
	running sync.Mutex
	mu      sync.Mutex
	aborted context.Context
	abort   context.CancelFunc
}

var errUndrained = errors.New("the move was aborted")

// begin waits for the previous drain. The context ends with the next cancel.
func (d *drains) begin(ctx context.Context) (_ context.Context, end func()) {
	d.mu.Lock()
	if d.aborted == nil {
		d.aborted, d.abort = context.WithCancel(context.Background())
	}
	aborted := d.aborted
	d.mu.Unlock()
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(aborted, func() { cancel(errUndrained) })
	d.running.Lock()
	return ctx, func() { stop(); cancel(nil); d.running.Unlock() }
}

// cancel ends the running drain, and then calls undo.
func (d *drains) cancel(undo func()) {
	d.mu.Lock()
	if d.aborted != nil {
		d.abort()
		d.aborted = nil
	}
	d.mu.Unlock()
	d.running.Lock()
	defer d.running.Unlock()
	undo()
}
