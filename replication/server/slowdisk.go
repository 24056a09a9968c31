package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication/journal/disk"
)

// A disk that does not answer gives no error, so somebody has to look at the clock. Every call on the journal is noted while it is under way;
// the time is counted in ticks, because a system call for it would cost as much as the journal's own.
const (
	diskTick = 100 * time.Millisecond
	diskSlow = 200 * time.Millisecond // an alarm
	diskCalm = 5 * time.Second        // without a slow call, until the alarm ends
	diskHung = 2 * time.Second        // the service is given to a standby that holds everything, if there is one; Facts.DiskHung replaces it

	stallOutlasts = 500 * time.Millisecond
)

// To remove or cut off a large file takes a sound disk long, and the standby's just as long. The clock of such a call starts later.
const (
	bulkPerTick = 10 << 20 // bytes freed or allotted
	bulkLongest = time.Minute
)

// calls are the system calls on a disk that are under way: the tick of the beginning of each, 0 for a free place. More than there are places are not looked at.
type calls struct {
	tick  atomic.Int64
	begun [64]atomic.Int64
}

// during carries out a call.
func (c *calls) during(f func() error) error { return c.duringBulk(0, f) }

// duringBulk carries out a call that frees or allots so many bytes.
func (c *calls) duringBulk(bytes int64, f func() error) error {
	now := c.tick.Load() + 1 + min(bytes/bulkPerTick, int64(bulkLongest/diskTick))
	for i := range c.begun {
		if c.begun[i].Load() == 0 && c.begun[i].CompareAndSwap(0, now) {
			defer c.begun[i].Store(0)
			break
		}
	}
	return f()
}

// longest is how long the oldest call has been under way, up to a tick too little.
func (c *calls) longest() time.Duration {
	now, first := c.tick.Load()+1, int64(0)
	for i := range c.begun {
		if b := c.begun[i].Load(); b != 0 && (first == 0 || b < first) {
			first = b
		}
	}
	if first == 0 {
		return 0
	}
	return time.Duration(max(now-first, 0)) * diskTick
}

// watchedDisk is the machine's file system with its calls noted.
type watchedDisk struct {
	disk.FS
	calls *calls
}

func (d watchedDisk) Create(name string) (disk.File, error) { return d.file(d.FS.Create, name) }
func (d watchedDisk) Open(name string) (disk.File, error)   { return d.file(d.FS.Open, name) }

func (d watchedDisk) file(open func(string) (disk.File, error), name string) (f disk.File, err error) {
	err = d.calls.during(func() error { f, err = open(name); return err })
	if err != nil {
		return nil, err
	}
	return watchedFile{f, d.calls}, nil
}

func (d watchedDisk) SyncDir(dir string) error {
	return d.calls.during(func() error { return d.FS.SyncDir(dir) })
}

// watchedFile leaves Allocate out: the room for records to come is made beside the work, and may take long.
type watchedFile struct {
	disk.File
	calls *calls
}

func (f watchedFile) WriteVec(v [][]byte, off int64) error {
	return f.calls.during(func() error { return f.File.WriteVec(v, off) })
}
func (f watchedFile) Sync() error { return f.calls.during(f.File.Sync) }

// unanswered names every volume: the calls do not say whose they are.
func (w *works) unanswered(d time.Duration) string {
	var dirs []string
	for _, v := range w.start.Volumes {
		dirs = append(dirs, v.Backing)
	}
	return fmt.Sprintf("the disk holding %s has not responded for %s", strings.Join(dirs, " or "), human.Duration(d))
}

// causeHang is the Err of a failure in which the disk has returned no error.
const causeHang = "hang"

// probeDisk writes to the disk of a standby, which may otherwise be idle while the active node is stalled. Only the duration matters.
func (w *works) probeDisk() {
	dir := filepath.Join(w.state.Dir, "journal")
	_ = w.disk.during(func() error {
		return errors.Join(os.Chtimes(dir, time.Time{}, time.Now()), w.state.FS.SyncDir(dir))
	})
}

// slowness is the state of the alarm disk-slow: the time that is left until it ends.
type slowness time.Duration

func (s slowness) active() bool { return s > 0 }

// stalled outlasts the slow call a little, because two disks do not recover from a shared stall at the same instant.
func (s slowness) stalled() bool { return s > slowness(diskCalm-stallOutlasts) }

// tick takes the age of the oldest call once per diskTick, and reports whether the alarm has begun or ended.
func (s *slowness) tick(oldest time.Duration) (changed bool) {
	was := s.active()
	if oldest >= diskSlow {
		*s = slowness(diskCalm)
	} else if was {
		*s -= slowness(diskTick)
	}
	return s.active() != was
}

// watchDisk tells the daemon of a disk that is slow, or hangs. It asks nobody who could be waiting for that disk.
func (w *works) watchDisk(ctx context.Context) {
	t := time.NewTicker(diskTick)
	defer t.Stop()
	var slow slowness
	var wasSlow bool       // since the probes began
	var next time.Duration // the age at which a call that was reported as hung is reported again
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		w.disk.tick.Add(1)
		// Probing ends with the first slow call, or a merely slow disk would look stalled all the time.
		wanted := w.probeWanted.Load()
		if wasSlow = wanted && (wasSlow || w.disk.longest() >= diskSlow); wanted && !wasSlow && w.disk.longest() == 0 {
			go w.probeDisk()
		}
		d, wasStalled := w.disk.longest(), slow.stalled()
		if slow.tick(d) {
			text := ""
			if slow.active() {
				text = w.unanswered(d)
			}
			w.h.event(message{Kind: kindAlarm, Err: "disk-slow", Text: text})
		}
		if slow.stalled() && !wasStalled {
			w.h.event(message{Kind: kindStalled, Text: w.unanswered(d)})
		} else if wasStalled && !slow.stalled() {
			w.h.event(message{Kind: kindStalled})
		}
		if d < cmp.Or(time.Duration(w.hungAfter.Load()), diskHung) {
			next = 0
		} else if d >= next && w.tenure.Load() != nil {
			w.h.event(message{Kind: kindFailed, Err: causeHang, Text: w.unanswered(d)})
			next = d + diskHung // again: a standby that was not heard may be back by then
		}
	}
}
