package server

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// lookAgain is how long a change of the machine's mounts waits for the next look, where containers come and go.
const lookAgain = 100 * time.Millisecond

// endWithin is what a run of a copy that nobody reaches has for its end in good order.
const endWithin = 5 * time.Second

// exitProcess is replaced by tests that run a volume server in their own process.
var exitProcess = os.Exit

// watchMounts keeps the volumes where their paths are. The kernel tells of each change in the list of mounts.
func (w *works) watchMounts(ctx context.Context) {
	list, err := unix.Open("/proc/self/mountinfo", unix.O_RDONLY|unix.O_CLOEXEC, 0) // not by os: the runtime would take the news away
	if err != nil {
		w.h.log.Warn("cannot monitor the volume mounts", "err", err)
		return
	}
	defer unix.Close(list)
	woken, wake, err := os.Pipe()
	if err != nil {
		w.h.log.Warn("cannot monitor the volume mounts", "err", err)
		return
	}
	defer woken.Close()
	defer context.AfterFunc(ctx, func() { wake.Close() })()
	defer wake.Close()
	waitMs := 10_000
	if w.hasImages() { // nothing announces an error in their file systems
		waitMs = 1000
	}
	for ctx.Err() == nil {
		if err := w.putBack(); err != nil {
			w.unreachable(err)
			return
		}
		w.keepProtected()
		select {
		case <-ctx.Done():
		case <-time.After(lookAgain):
			change := []unix.PollFd{{Fd: int32(list), Events: unix.POLLPRI}, {Fd: int32(woken.Fd()), Events: unix.POLLIN}}
			_, _ = unix.Poll(change, waitMs)
		}
	}
}

// probeEvery is short, because an active node that has not noticed its failure can still drop a standby with the only intact replica.
const probeEvery = 100 * time.Millisecond

// watchBackings stops the volume server when a backing file system has shut down, or another program has changed the replica.
func (w *works) watchBackings(ctx context.Context) {
	t := time.NewTicker(probeEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		if err := errors.Join(w.watcher.Check(), w.probeBackings()); err != nil {
			w.unreachable(err)
			return
		}
	}
}

// probeBackings detects a file system that has shut down, which a volume without writes would not notice. It only opens a file,
// because a read could block on a hung disk.
func (w *works) probeBackings() error {
	for _, v := range w.start.Volumes {
		f, err := os.Open(filepath.Join(v.Backing, "header"))
		if err == nil {
			f.Close()
		} else if errors.Is(err, unix.EIO) {
			return err
		}
	}
	return nil
}

// putBack mounts again what somebody has unmounted.
func (w *works) putBack() error {
	for i := range w.mounts {
		again, err := w.keepInPlace(i)
		if again {
			w.h.log.Warn("remounted a volume that another process had unmounted", "volume", w.start.Volumes[i].Name, "path", w.start.Volumes[i].Path)
		}
		if err != nil && (again || w.fenced.Load()) {
			w.h.log.Debug("cannot remount the volume", "err", err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// unreachable ends this run of the copy: the next one says what is in its way. An active whose clients find something else, or nothing, is none.
func (w *works) unreachable(why error) {
	w.mu.Lock()
	led := w.led
	w.mu.Unlock()
	w.h.log.Error("the volume server is exiting", "why", why)
	if led {
		w.h.event(message{Kind: kindFailed, Text: why.Error()})
	}
	time.AfterFunc(endWithin, func() { exitProcess(1) }) // the kernel ends then what could not be aborted
	w.h.wire.close()
}
