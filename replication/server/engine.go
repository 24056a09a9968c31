package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/intent"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/stream"
	"github.com/hanode/hanode/replication/tree"
	"github.com/hanode/hanode/replication/volume"
)

// works is the real data path: journal, trees, stream and mounts of one service.
type works struct {
	h     *host
	start Start

	mine    *os.File // the lock on the copy
	journal *journal.Journal
	state   journal.StateFile
	intent  *intent.Log // nil: it could not be created
	trees   []*tree.Tree
	stream  *stream.Stream
	mounts  []*volume.FS
	images  []diskImage   // by volume; nil for the default layout
	ended   chan struct{} // closed when the stream's Run has returned
	halt    context.CancelFunc

	lastReceipt func()

	protected []*os.File // by volume: the backing directory beneath its write protection, or nil
	watcher   *tree.Watcher

	copying   copying
	checking  checking
	asides    asides
	feed      feed
	promotion promotion
	delivered delivered
	disk      calls // on the journal and the trees

	tenure      atomic.Pointer[cluster.Tenure] // in which operations may be done; nil: this copy does not lead, or does no more
	suspended   atomic.Uint64
	fenced      atomic.Bool
	remounted   atomic.Bool  // Status.Remounted
	holdFrom    atomic.Int64 // Facts.HoldFrom
	hungAfter   atomic.Int64 // Facts.DiskHung
	probeWanted atomic.Bool  // Facts.ProbeDisk

	mu      sync.Mutex
	facts   cluster.Facts
	wants   map[cluster.MemberNo]string
	wantsAt cluster.Generation
	dirty   bool // the host was rebooted since an unclean end, and this copy has not been compared since
	lag     lag
	paces   map[cluster.MemberNo]*taking
	brake   brake

	// Of copies at other sites.
	follows  map[cluster.MemberNo]followed
	farBrake brake // on_lag = "slow"
	segments segmentMaker
	kept     complete
	keptAt   time.Time
	bad      bool // the state last stored said inconsistent
	led      bool
}

func newWorks(h *host, s Start) (*works, error) {
	if len(s.Volumes) == 0 || len(s.Volumes) > 255 {
		return nil, errors.New("a service must have 1 to 255 volumes")
	}
	w := &works{h: h, start: s, wants: map[cluster.MemberNo]string{}, paces: map[cluster.MemberNo]*taking{}, ended: make(chan struct{})}
	w.copying.w, w.brake.free.L, w.farBrake.free.L = w, &w.brake.mu, &w.farBrake.mu
	w.images = newImages(s.Volumes)
	w.state = journal.StateFile{FS: disk.OS{}, Dir: s.Volumes[0].Backing}
	return w, nil
}

// journalLimits describes the journal that the volumes share.
func (s *Start) journalLimits() journal.Limits {
	const unit = 64 << 10 // a segment can be a 16th of the size, and must consist of whole 4 KiB blocks
	size := cluster.SharedJournalSize(s.Volumes) / unit * unit
	return journal.Limits{Cluster: s.Data, Service: s.Service, Size: size, Bulk: s.bulk()}
}

// Open opens the copy and mounts it, as standby.
func (w *works) Open(ctx context.Context) (ready Ready, err error) {
	s := &w.start
	if err := w.reachBackings(); err != nil {
		return ready, err
	}
	set := s.volumeSet()
	if ready.Made, err = s.prepare(set); err != nil {
		return ready, err
	}
	ready.Warnings = w.prepareForImages()
	first := &s.Volumes[0]
	if w.mine, err = take(first.Backing); err != nil {
		return ready, err
	}
	unprotected, err := w.protectBackings(ready.Made, set)
	if err != nil {
		return ready, err
	}
	ready.Warnings, w.state.Dir = append(ready.Warnings, unprotected...), first.Backing
	if err := s.noteRemount(); err != nil {
		return ready, err
	}
	w.journal, _, err = journal.Open(filepath.Join(first.Backing, "journal"), watchedDisk{w.state.FS, &w.disk}, s.journalLimits())
	if err != nil {
		return ready, err
	}
	st, err := s.loadState(w.journal, ready.Made)
	if err != nil {
		return ready, err
	}
	if err := s.examine(&st, w.journal, ready.Made); err != nil {
		return ready, err
	}
	if s.hasOldFiles(set) {
		st.Clean, st.Boot = false, ""
	}
	var volumes []stream.Volume
	for i := range s.Volumes {
		v := &s.Volumes[i]
		t, err := tree.Open(v.Backing, tree.Options{Mount: v.Path, Path: withRealPaths(v.Backing), Rescan: st.Distrusted != "",
			Header: func(dir string) error { return journal.CheckHeader(disk.OS{}, dir, s.header(i)) }})
		if err != nil {
			return ready, fmt.Errorf("volume %s/%s: %w", s.Service, v.Name, err)
		}
		ready.Warnings = append(ready.Warnings, t.Warnings()...)
		w.trees = append(w.trees, t)
		if w.dirty, err = s.beginReplay(t, w.journal, &st); err != nil {
			return ready, err
		}
		mode, ok := insync.ParseMode(v.Mode)
		if !ok {
			return ready, fmt.Errorf("volume %s/%s: unknown mode %q", s.Service, v.Name, v.Mode)
		}
		volumes = append(volumes, stream.Volume{Name: v.Name, Mode: mode, Tree: t})
	}
	warnings, err := w.convert(ctx, &st, set)
	if err != nil {
		return ready, err
	}
	ready.Warnings, w.bad = append(ready.Warnings, warnings...), st.Inconsistent
	warnings, err = w.resumeSnapshots(&st, set.added)
	if err != nil {
		return ready, err
	}
	ready.Warnings = append(ready.Warnings, warnings...)
	w.noteAdopted(&st)
	suspect := w.openIntent(&st)
	st.Whole, st.Stamped = false, s.stamped(&st)
	st.Distrusted, st.Why = withRealPaths(st.Distrusted), withRealPaths(st.Why)
	if err := w.store(st); err != nil { // before anything is changed: this boot, and not ended in good order
		return ready, err
	}
	cfg := w.config(st, volumes)
	if w.h.embedded {
		cfg.Rest = time.Sleep
	}
	if len(s.Volumes) > 1 {
		cfg.WriteSerials = s.writeSerials
	}
	cfg.Intent, cfg.Suspect, cfg.Bounded = w.intent, suspect, w.copying.fetchBounded
	if ready.Made || s.Recreated { // the stored lag belongs to other data
		w.forgetAge()
	} else {
		cfg.Complete = s.keptAge()
		w.kept.At = cfg.Complete
	}
	if w.stream, err = stream.New(cfg); err != nil {
		return ready, err
	}
	w.watchTrees(ctx, st.Distrusted != "")
	run, halt := context.WithCancel(context.WithoutCancel(ctx))
	w.halt, w.lastReceipt = halt, w.startReceipts()
	w.h.wg.Go(func() {
		defer close(w.ended)
		if err := w.stream.Run(run); err != nil {
			w.failed(err)
		}
	})
	w.h.wg.Go(func() { w.tellLoop(run) })
	w.h.wg.Go(func() { w.watchDisk(run) })
	if err := w.mount(); err != nil {
		return ready, err
	}
	if w.h.kernel == nil && !w.h.embedded { // else nothing is mounted
		w.h.wg.Go(func() { w.watchMounts(run) })
	}
	if w.watcher != nil || w.h.kernel == nil && !w.h.embedded {
		w.h.wg.Go(func() { w.watchBackings(run) })
	}
	if err := w.startFeed(); err != nil {
		ready.Warnings = append(ready.Warnings, "no restore points can be recorded: "+err.Error())
	}
	ready.Pos, ready.Patch, ready.Remounted, ready.Distrusted = w.journal.Last(), w.holdsPatch(), w.remounted.Load(), st.Distrusted
	if st.Inconsistent {
		ready.Inconsistent = "the resync of this replica has not finished"
		if st.Why != "" {
			ready.Inconsistent = st.Why
		}
	}
	return ready, nil
}

func (w *works) config(st journal.State, volumes []stream.Volume) stream.Config {
	s := &w.start
	return stream.Config{
		Self: s.Self, Cluster: s.Cluster, Service: s.Service, Volumes: volumes, AloneDisk: s.AloneDisk, Journal: w.journal,
		State: st, Store: w.store, Serves: func() bool { return w.gate() == nil }, Dirty: w.dirty, Now: boottime, Rest: rest, Log: w.h.log, Resync: &w.copying, Compare: w.copying.compare, SetAside: w.setAside, Explain: w.worded,
		Undo: w.copying.undo, Room: w.roomForSites, Snapshots: snapshots(w.trees), MayRewind: w.mayRewind, Bulk: w.mayDetach, Watch: w.disk.duringBulk, Checkpoint: s.Checkpoint,
		Events: stream.Events{
			CaughtUp: func(r cluster.Run, e cluster.Epoch, g cluster.Generation) {
				w.h.event(message{Kind: kindCaughtUp, Caught: &cluster.CaughtUp{Run: r, Epoch: e, Gen: g}})
			},
			WantDegrade: w.wantDegrade,
			Dial:        func(m cluster.MemberNo) { w.h.event(message{Kind: kindDial, Member: m}) },
			Call:        func() { w.h.event(message{Kind: kindDial, Conn: &Conn{Channel: link.Site}}) },
			Higher:      func(e cluster.Epoch, why string) { w.h.event(message{Kind: kindHigher, Epoch: e, Text: why}) },
			Failed:      w.failed,
			Deposed: func(why string) {
				w.tenure.Store(nil)
				w.h.event(message{Kind: kindDeposed, Text: why})
			},
		},
	}
}

// store replaces the state of the copy. It keeps the boot in which the copy was last known to be whole, until it is known to be so again.
func (w *works) store(st journal.State) error {
	w.mu.Lock()
	if w.bad && !st.Inconsistent || w.led {
		w.dirty = false // compared from end to end, or what everybody else is compared with
	}
	w.bad = st.Inconsistent
	if !w.dirty {
		st.Boot, st.RemountedIn = w.start.Boot, ""
	}
	w.remounted.Store(st.RemountedIn != "" && st.RemountedIn == w.start.Boot)
	if st.Clean && w.dirty {
		st.Clean = false
	}
	w.mu.Unlock()
	return w.state.Store(st)
}

// failed tells the daemon. A standby whose run is over for good, as after a write to its journal that found no room, ends: the daemon starts another one, which
// goes on from what is on the disk.
func (w *works) failed(err error) {
	w.h.event(message{Kind: kindFailed, Text: err.Error()})
	w.mu.Lock()
	led := w.led
	w.mu.Unlock()
	if !led && !w.fenced.Load() && w.stream != nil && w.stream.Over() {
		w.h.log.Error("the volume server is exiting and will be restarted", "why", err)
		w.h.wire.close()
	}
}

func (w *works) mount() error {
	for i := range w.start.Volumes {
		v := &w.start.Volumes[i]
		fs, err := volume.New(w.withImage(i, volume.Config{Service: w.start.Service, Volume: v.Name, Index: uint8(i + 1), Mount: v.Path, Tree: w.trees[i],
			Log: w.logOf(i), Slow: w.slowOf(i), Gate: w.gate, Busy: w.holdsPatch, Logger: w.h.log, Disk: w.disk.during, Bulk: w.disk.duringBulk, Suid: v.Suid, Dev: v.Dev,
			Kernel: w.h.kernel, CachedWriters: w.start.CachedWriters}))
		if err != nil {
			return err
		}
		w.mounts = append(w.mounts, fs)
		w.h.wg.Go(fs.Serve)
	}
	if !w.h.embedded {
		volume.Processors(len(w.mounts), 0)
	}
	return nil
}

// boottime is the clock of the deadline page, and rest how the stream sleeps for a moment; nil: as it likes. They are variables for tests in simulated time.
var (
	boottime func() cluster.Instant = rt.Now
	rest     func(time.Duration)
)

// SetFacts takes what the log says.
func (w *works) SetFacts(f cluster.Facts) {
	w.probeWanted.Store(f.ProbeDisk)
	w.mu.Lock()
	w.facts = f
	if f.Gen != w.wantsAt {
		clear(w.wants)
		w.wantsAt = f.Gen
	}
	w.mu.Unlock()
	if t := w.tenure.Load(); t != nil {
		w.follow(t, &f)
	}
	w.holdFrom.Store(int64(f.HoldFrom))
	w.hungAfter.Store(int64(f.DiskHung))
	w.stream.SetCompress(f.Compress)
	w.stream.SetLines(far(&f, w.start.Self.Member))
	w.stream.SetFacts(f)
	w.delivered.set(f)
}

// follow goes on in the next epoch of the tenure that is led here, or ends with it. It says whether the tenure goes on.
func (w *works) follow(t *cluster.Tenure, f *cluster.Facts) bool {
	if f.Holder != w.start.Self || f.Grant != t.Grant {
		w.tenure.Store(nil)
		return false
	}
	if t.Place(f.Epoch) != cluster.Ahead {
		return true
	}
	w.promotion.roles.Lock()
	defer w.promotion.roles.Unlock()
	w.tenure.CompareAndSwap(t, &cluster.Tenure{Grant: t.Grant, Epoch: f.Epoch}) // unless its lease has run out
	if !w.promotion.writable {
		return true
	}
	for _, fs := range w.mounts {
		if err := fs.SetRole(volume.Active, f.Epoch); err != nil {
			w.h.log.Warn("cannot switch the volume to the new epoch", "epoch", f.Epoch, "err", err)
		}
	}
	return true
}

// known returns the newest facts. The stream may not have them yet.
func (w *works) known() cluster.Facts {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.facts
}

// Lead is the promotion.
func (w *works) Lead(ctx context.Context, e cluster.Epoch) (Led, error) {
	w.promotion.running.Lock()
	defer w.promotion.running.Unlock()
	if w.promotion.led != nil && w.tenure.Load() != nil {
		return w.openMounts(ctx)
	}
	began := time.Now()
	f, err := w.delivered.awaitEpoch(ctx, e)
	if err != nil {
		return Led{}, err
	}
	if err := errors.Join(w.putBack(), w.watcher.Check()); err != nil {
		return Led{}, err
	}
	before := w.stream.Status()
	w.mu.Lock()
	w.led = true
	w.mu.Unlock()
	pos, err := w.stream.Lead(ctx, e)
	if err != nil {
		w.mu.Lock()
		w.led = false
		w.mu.Unlock()
		return Led{Spent: errors.Is(err, insync.ErrLed)}, err
	}
	t := &cluster.Tenure{Grant: f.Grant, Epoch: e}
	w.tenure.Store(t)
	w.mu.Lock()
	now := w.facts
	w.mu.Unlock()
	if !w.follow(t, &now) { // the log has moved on meanwhile
		return Led{}, fmt.Errorf("epoch %d was granted in the meantime", now.Epoch)
	}
	led := Led{Pos: pos, TookUs: time.Since(began).Microseconds()}
	if before.Preserved != nil && pos.Seq <= before.Preserved.Seq+1 { // the promotion adds a Mark
		led.RolledBack = true
	} else if pos.Seq > before.Applied {
		led.Applied = pos.Seq - before.Applied
	}
	w.promotion.led = &led
	return w.openMounts(ctx)
}

// Drain flushes images and mappings while the stream still accepts operations, and then drains the stream.
func (w *works) Drain(ctx context.Context) error {
	if err := w.freezeImages(ctx); err != nil {
		return err
	}
	if err := w.flushMappings(ctx); err != nil {
		return err
	}
	_, err := w.stream.Drain(ctx)
	return err
}

func (w *works) Undrain() {
	w.stream.Undrain()
	w.thawImages()
}

func (w *works) GoAlone() { w.stream.GoAlone() }

// Fence ends what was being done: nothing is acknowledged after it.
func (w *works) Fence(why string) {
	w.tenure.Store(nil)
	w.fenced.Store(true)
	if w.stream != nil {
		w.stream.Fence(why)
	}
}

// Abort answers whatever is asked of the mounts with errors. Holders are killed: they would read on from the kernel's cache.
func (w *works) Abort() {
	for i := range w.mounts {
		if err := w.abortMount(i); err != nil {
			w.h.log.Warn("cannot abort the mount", "err", err)
		}
	}
	w.shut(false)
}

// shut ends the stream and closes the files, in good order or at once.
func (w *works) shut(orderly bool) error {
	if w.halt == nil {
		return nil
	}
	w.halt()
	w.feed.stop()
	<-w.ended
	w.segments.stop()
	var errs []error
	if orderly {
		errs = append(errs, w.stream.Shutdown())
	}
	w.lastReceipt()
	w.keep()
	w.watcher.Close()
	for _, t := range w.trees {
		errs = append(errs, t.Close())
	}
	w.state.Close()
	if w.intent != nil {
		errs = append(errs, w.intent.Close())
	}
	w.halt = nil
	return errors.Join(append(errs, w.journal.Close(), w.mine.Close())...)
}

// keep leaves the indexes of the trees for the next run, once nobody uses them: the stream has ended, and so have the requests of the mounts, or one hangs.
func (w *works) keep() {
	served := make(chan struct{})
	go func() {
		for _, fs := range w.mounts {
			fs.Serve() // returns when the last request is answered
		}
		close(served)
	}()
	select {
	case <-served:
	case <-time.After(2 * time.Second):
		w.h.log.Warn("a request on a detached mount is stuck; the next start will scan all directories")
		return
	}
	for i, t := range w.trees {
		if err := t.Keep(); err != nil {
			w.h.log.Info("cannot save the file index; the next start will scan all directories", "volume", w.start.Volumes[i].Name, "why", err)
		}
	}
}

// Close ends a standby in good order: its files hold then what its journal does.
func (w *works) Close(ctx context.Context) error {
	var errs []error
	if w.stream != nil {
		if err := w.stream.CatchUp(ctx); err != nil {
			w.h.log.Info("the journal of this replica is not fully applied; the rest will be applied at the next start", "why", err)
		}
	}
	for i, fs := range w.mounts {
		if w.images[i] != nil && w.tenure.Load() != nil { // its promotion failed
			errs = append(errs, w.abortMount(i))
		} else if err := fs.Close(); err != nil {
			_, err = fs.Abort(true)
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, w.shut(true))...)
}

func (w *works) AddConn(p cluster.MemberNo, c net.Conn, ch link.Channel) {
	if ch == link.Site {
		w.stream.AddHostConn(p, c)
		return
	}
	w.stream.AddConn(p, c)
}

func (w *works) Order(ctx context.Context, o Order) (json.RawMessage, error) {
	switch o.What {
	case "distrust":
		return nil, w.distrust(o.Volume)
	case OrderDescribe:
		return w.describe()
	case OrderAllowUnpreserved:
		w.stream.AllowUnpreserved()
		return nil, nil
	case OrderSync:
		return nil, w.stream.SyncAll()
	case OrderHandTo:
		return w.handTo(ctx, o)
	case OrderPlanRewind:
		return w.planRewind(ctx, o)
	case OrderBookmark:
		return w.setBookmark(o)
	case OrderGrow:
		return nil, w.growImage(o)
	case OrderVerify:
		return w.verify(ctx, o)
	}
	return w.divergent(ctx, o)
}

// log is the stream's log of one volume, behind what the deadline page says.
//
// Wait does not ask whether the lease has run out meanwhile: what everybody else has accepted belongs into the files here too. The volume asks before it answers.
type log struct {
	*stream.Log
	w *works
}

func (l *log) Submit(op *replication.Op) (volume.Ticket, error) {
	if err := l.w.hold(); err != nil {
		return 0, err
	}
	return l.Log.Submit(op)
}

func (l *log) Sync() error {
	if err := l.w.hold(); err != nil {
		return err
	}
	if err := l.Log.Sync(); err != nil {
		return err
	}
	return l.w.gate()
}
