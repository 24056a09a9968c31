package server

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
)

// activeEngine returns an active engine without files, and a check of the events that the daemon has received since
// the previous check. It must be called in a synctest bubble.
func activeEngine(t *testing.T) (w *works, wantEvents func(...string)) {
	ours, theirs := packetPair()
	events := make(chan string, 100)
	s := attach(Config{Events: Events{
		Deposed: func(text string) { events <- "deposed: " + text },
		Failed:  func(text string) { events <- "failed: " + text },
		Alarm:   func(code, text string) { events <- code + ": " + text },
	}}, &wire{conn: ours, buf: make([]byte, maxPacket)})
	t.Cleanup(func() { s.hangUp(); s.wg.Wait() })
	h := &host{wire: &wire{conn: theirs}, log: slog.New(slog.DiscardHandler)}
	w, err := newWorks(h, Start{Volumes: []cluster.VolumeSpec{{Backing: "/back"}}})
	noErr(t, err)
	w.tenure.Store(&cluster.Tenure{Grant: 1, Epoch: 1})
	return w, func(want ...string) {
		t.Helper()
		synctest.Wait()
		var got []string
		for len(events) > 0 {
			got = append(got, <-events)
		}
		if !slices.Equal(got, want) {
			t.Errorf("the events are %q, want %q", got, want)
		}
	}
}

func TestAnExpiredLeaseIsReportedOnceAndIsFinal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, wantEvents := activeEngine(t)
		lease, err := page.Create("db")
		noErr(t, err)
		defer lease.Close()
		w.h.page, err = page.OpenFD(int(lease.File().Fd()))
		noErr(t, err)
		defer w.h.page.Close()

		lease.Set(1, boottime().Add(time.Hour), page.Active)
		noErr(t, w.gate())
		wantEvents()
		for _, left := range []time.Duration{0, 0, time.Hour} { // the renewal comes too late
			lease.Set(1, boottime().Add(left), page.Active)
			if err := w.gate(); !errors.Is(err, syscall.EIO) {
				t.Errorf("with %v left: got %v, want EIO", left, err)
			}
		}
		wantEvents("deposed: its lease expired")
	})
}

func TestAHungDiskRaisesAnAlarmAndThenFailsTheActive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const text = "the disk holding /back has not responded for "
		w, wantEvents := activeEngine(t)
		go w.watchDisk(t.Context())
		noErr(t, w.disk.during(func() error {
			time.Sleep(diskSlow)
			wantEvents("disk-slow: " + text + "200 ms")
			time.Sleep(diskHung - diskSlow)
			wantEvents("failed: " + text + "2 s")
			time.Sleep(diskHung)
			wantEvents("failed: " + text + "4 s")
			w.tenure.Store(nil) // a standby has nothing to fail over
			time.Sleep(diskHung)
			wantEvents()
			return nil
		}))
		time.Sleep(diskCalm)
		wantEvents("disk-slow: ")
	})
}

// TestAVolumeServerThatHangsIsAFailureForAsLong covers a probe that gets no response.
func TestALaunchedVolumeServerIsProbed(t *testing.T) {
	s := newCrashWorld(t, 1, "sync").nodes[1].srv
	requests := func() uint64 {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.seq
	}
	before := requests()
	within(t, "the idle volume server is sent a liveness probe", func() bool { return requests() > before })
}

// trackedDisk counts its open files, and fails their syncs once broken is closed.
type trackedDisk struct {
	disk.OS
	open   atomic.Int64
	broken <-chan struct{}
}

func (d *trackedDisk) Create(name string) (disk.File, error) { return d.track(d.OS.Create(name)) }
func (d *trackedDisk) Open(name string) (disk.File, error)   { return d.track(d.OS.Open(name)) }

func (d *trackedDisk) track(f disk.File, err error) (disk.File, error) {
	if err != nil {
		return nil, err
	}
	d.open.Add(1)
	return trackedFile{f, d}, nil
}

type trackedFile struct {
	disk.File
	on *trackedDisk
}

func (f trackedFile) Close() error {
	f.on.open.Add(-1)
	return f.File.Close()
}

func (f trackedFile) Sync() error {
	select {
	case <-f.on.broken:
		return syscall.EIO
	default:
		return f.File.Sync()
	}
}

func TestApplyingTheJournalLeavesNoSegmentOpen(t *testing.T) {
	d := new(trackedDisk)
	j, _, err := journal.Open(t.TempDir(), d, journal.Limits{Cluster: "c", Service: "db", Size: 32 << 20})
	noErr(t, err)
	pos := cluster.Position{Epoch: 1, Gen: 1, Seq: 1}
	record, err := replication.AppendRecord(nil, pos, &replication.Op{Kind: replication.Mark, Volume: 1})
	noErr(t, err)
	noErr(t, j.Append(pos, record))
	noErr(t, (&works{journal: j}).applyJournal(t.Context(), nil))
	if got := j.Applied(); got != pos.Seq {
		t.Errorf("the checkpoint is at %d, want %d", got, pos.Seq)
	}
	noErr(t, j.Close())
	if n := d.open.Load(); n != 0 {
		t.Errorf("%d files are still open", n)
	}
}

func TestAGracefulStopReportsADiskErrorAndUnlocksTheReplica(t *testing.T) {
	world := newCrashWorld(t, 1, "sync")
	start := world.nodes[1].srv.cfg.Start
	world.kill(world.nodes[1], world.nodes[2])
	k := rigOf(t, start, Events{}, func(h *host, s Start) (engine, error) {
		w, err := newWorks(h, s)
		if err == nil {
			w.state.FS = &trackedDisk{broken: w.ended} // only the final syncs fail
		}
		return w, err
	})
	_, err := k.s.begin(soon(t))
	noErr(t, err)
	if _, err := k.s.ask(soon(t), message{Kind: kindStop}); err == nil || !strings.Contains(err.Error(), syscall.EIO.Error()) {
		t.Errorf("got %v, want the disk's error", err)
	}
	lock, err := take(start.Volumes[0].Backing)
	noErr(t, err)
	noErr(t, lock.Close())
}
