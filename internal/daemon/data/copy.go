package data

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/server"
)

// Copy is a service's data on this node: it keeps a volume server running, as standby unless the service's runner makes it the active, and carries
// what it says to the core and what the log says to it.
type Copy struct {
	Config

	ctx     context.Context // of the connections that are being made; they end with Run
	dialing sync.WaitGroup

	keeping sync.Mutex
	opening atomic.Uint64 // changes while a volume server makes progress in its start

	imageStatus chan struct{} // see noteImages

	mu       sync.Mutex
	server   *server.Server       // nil: none that has opened its copy
	grant    cluster.Epoch        // of the tenure that it leads; 0: standby
	ending   bool                 // its end was ordered: nobody is to begin anything with it
	shut     bool                 // ... by whoever ends its tenure too, and the core knows of it
	cause    string               // why it gave up, in its own words
	terms    *cluster.ServiceSpec // that it was started with
	facts    decide.Facts
	told     chan struct{} // closed and replaced when facts or server change
	why      string        // why there is no server
	since    time.Time     // since when none could be started; zero: it is not so
	begins   bool          // one is being started
	last     server.Status
	lastAt   time.Time
	lastFull time.Time // see spaceLasts
	pace     pace
	raws     map[uint64]*link.Raw
	dials    map[dialled]bool
	nextID   uint64
	led      bool // the server that ended last was the active's: programs may still use its mounts
	off      bool // disconnected by an operator
	held     bool // its copy is being deleted: no server is to begin
	far      farSide

	remounted  bool          // see server.Status
	distrusted string        // see server.Status
	openedIn   cluster.Epoch // the latest Grant when the server opened its replica
}

// dialled is a connection that is being made.
type dialled struct {
	to cluster.MemberNo
	ch link.Channel
}

// New starts nothing: Run does.
func New(c Config) *Copy {
	if c.Programs == nil {
		c.Programs = nothing{}
	}
	if c.Launch == nil {
		c.Launch = launchProtected
	}
	return &Copy{Config: c, told: make(chan struct{}), imageStatus: make(chan struct{}, 1), raws: map[uint64]*link.Raw{}, dials: map[dialled]bool{}}
}

// CatchUp takes what the log says now. From when the service is known to the daemon, each change is told.
func (v *Copy) CatchUp() {
	_ = v.Member.On(func(c *decide.Core) {
		if f, ok := c.Facts(v.No); ok {
			v.SetFacts(f)
		}
	})
}

// SpecChanged takes over a change of the spec: resync_rate and compress at once, modes for the next grant.
func (v *Copy) SpecChanged() {
	v.CatchUp()
	v.renew()
}

// changed wakes those that wait. mu is held.
func (v *Copy) changed() {
	close(v.told)
	v.told = make(chan struct{})
}

// wait waits until ok, which is called with mu held, says so.
func (v *Copy) wait(ctx context.Context, ok func() bool) error {
	for {
		v.mu.Lock()
		done, told, why := ok(), v.told, v.why
		v.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-told:
		case <-ctx.Done():
			if why != "" {
				return errors.New(why)
			}
			return ctx.Err()
		}
	}
}

// SetFacts takes what the log says. It runs on the loop.
func (v *Copy) SetFacts(f decide.Facts) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if f.InSync&^v.facts.InSync != 0 {
		go v.Refresh(context.Background()) // so that standby-behind does not outlast its cause
	}
	v.facts = f
	v.far.noteFacts(&f)
	v.noteRewind()
	if v.server != nil {
		v.server.SetFacts(v.wireFacts())
	}
	v.changed()
}

// wireFacts is what the volume server is told. mu is held.
func (v *Copy) wireFacts() cluster.Facts {
	f := v.facts.Facts
	if f.Away {
		f.Source = v.far.source
	}
	f.ResyncRate = cluster.SharedResyncRate(v.Spec().Volumes)
	if v.Spec().DetectsFast() {
		f.DiskHung = cluster.FastDiskHung
	}
	v.addArchiveFacts(&f)
	f.MaxLag = cluster.SharedMaxLag(atWork(v.Spec(), v.terms))
	f.Compress = cluster.SharedCompress(v.Spec().Volumes)
	return f
}

// GoAlone passes the core's order on. It runs on the loop.
func (v *Copy) GoAlone() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.server != nil {
		v.server.Alone()
	}
}

// shortRun is how long a volume server has to run for its successor to be started at once.
const shortRun = 10 * time.Second

// Run keeps a volume server running until ctx ends.
func (v *Copy) Run(ctx context.Context) {
	dialing, stop := context.WithCancel(context.WithoutCancel(ctx)) // a server that is ending may still need the others
	v.ctx = dialing
	defer v.dialing.Wait()
	defer stop()
	var beside sync.WaitGroup
	beside.Go(func() { v.scrub(ctx) })
	beside.Go(func() { v.watchSource(ctx) })
	beside.Go(func() { v.watchRepairSpace(ctx) })
	beside.Go(func() { v.growImages(ctx) })
	defer beside.Wait()
	defer v.unprotect()
	defer func() {
		if err := v.unmount(context.Background()); err != nil {
			v.Log.Warn("cannot unmount the volumes", "service", v.Service, "err", err)
		}
	}()
	for wait := time.Duration(0); ctx.Err() == nil; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
		v.mu.Lock()
		v.begins = true
		v.mu.Unlock()
		srv, err := v.launch(ctx)
		if err != nil {
			if ctx.Err() != nil {
				return
			}
			v.unprotect() // the operator may have to repair the directory or unmount its disk
			v.Raise(alarm.Volume.Do(v.rebuildRemedy(err)), v.Service, err)
			v.mu.Lock()
			v.why, v.begins = err.Error(), false
			if v.since.IsZero() {
				v.since = time.Now()
			}
			v.changed()
			self := v.facts.Self.Member
			v.mu.Unlock()
			v.Member.Step(decide.Replica{Service: v.No, Copy: cluster.Copy{Member: self, Failed: err.Error()}})
			v.reportReplica()
			wait = min(max(2*wait, 250*time.Millisecond), 10*time.Second)
			if v.awaitFiles(ctx, err) {
				wait = 0
			}
			continue
		}
		v.Clear(alarm.Volume, v.Service)
		began := time.Now()
		ended, ordered := v.watch(ctx, srv)
		if !ended {
			return
		}
		if !ordered && time.Since(began) < shortRun {
			wait = min(max(2*wait, 250*time.Millisecond), 10*time.Second)
		} else {
			wait = 0
		}
	}
}

// watch follows a volume server to its end. It says whether another one is to be started, and whether the end was ordered.
func (v *Copy) watch(ctx context.Context, srv *server.Server) (again, ordered bool) {
	poll := time.NewTicker(time.Second)
	defer poll.Stop()
	for {
		select {
		case <-srv.Done():
			srv.Wait()
			ordered = v.over(srv)
			return ctx.Err() == nil, ordered
		case <-ctx.Done():
			v.stop(srv)
			srv.Wait()
			v.over(srv)
			return false, true
		case <-poll.C:
			v.poll(ctx, srv)
		}
	}
}

func (v *Copy) launch(ctx context.Context) (*server.Server, error) {
	if err := v.wait(ctx, func() bool { return v.facts.HasData && v.facts.Self.Inc != 0 && !v.held }); err != nil {
		return nil, err
	}
	if err := v.checkFiles(); err != nil {
		return nil, err
	}
	v.mu.Lock()
	f, wire := v.facts, v.wireFacts()
	v.ending = false
	stale := v.far.staleImages
	v.mu.Unlock()
	paths := v.mounts()
	if err := v.unmount(ctx); err != nil {
		return nil, err
	}
	if stale {
		if err := v.dropImages(); err != nil {
			return nil, err
		}
	}
	k, err := v.keep(func(k *disks.Kept) {
		k.Mounts = paths
		k.Off = k.Off && (k.Files == 0 || k.Files == f.Files) // it does not outlast a removal of the service
		if v.setOff(k.Off); k.Off {                           // the setting survives a restart of the daemon, but its alarm does not
			v.Raise(alarm.Disconnected, v.Service, v.Dir.Identity.Name)
		}
	})
	if err != nil {
		return nil, err
	}
	terms := v.Spec()
	v.unprotect(terms.Volumes...)
	data, err := v.ID(disks.FirstBacking(terms))
	if err != nil {
		return nil, err
	}
	start := server.Start{Cluster: v.Dir.Identity.ClusterID, Data: data, Service: v.Service, No: v.No, Self: f.Self, Name: v.Dir.Identity.Name,
		PKI: v.Dir.Path, Boot: bootID(), AloneDisk: terms.AloneAck != "memory", Volumes: terms.Volumes, Facts: wire}
	start.Feed, start.Recorder = feedSocket(v.Dir, v.Service), Recorder(v.Dir, v.Service).Socket
	start.Found = k.Files == 0 || f.Away && k.Files != f.Files // the history of an earlier service here may look like the other site's
	start.Adopted, start.Latest = k.AdoptedNames(), k.LatestNames()
	start.Receipt, start.Recreated = v.receiptFile(), k.Files != f.Files
	start.Make = k.Makes(start.Volumes, f.Files, f.InSync.Has(f.Self.Member))
	if start.Memory, err = v.memory(&k); err != nil {
		return nil, err
	}
	srv, ready, err := v.Launch(ctx, server.Config{Group: v.Group, Page: v.Page, Log: v.Log, Start: start, Events: v.events(terms), Opening: &v.opening})
	if err != nil {
		return nil, err
	}
	for _, w := range ready.Warnings {
		v.Log.Warn("volume warning", "service", v.Service, "warning", w)
	}
	if _, err := v.keep(func(k *disks.Kept) {
		for _, b := range v.backings() {
			if !slices.Contains(k.Made, b) {
				k.Made = append(k.Made, b)
			}
		}
		v.mu.Lock()
		files := v.facts.Files
		v.mu.Unlock()
		if k.Had == nil {
			k.Had = map[string]disks.Place{}
		}
		k.NoteRemoved(start.Volumes, f.Holder.Member == f.Self.Member)
		for i, vol := range start.Volumes {
			k.Files = files
			k.Had[vol.Name] = disks.Place{Path: vol.Path, Backing: vol.Backing, Number: uint8(i + 1),
				Journal: cluster.SharedJournalSize(start.Volumes), Files: files, Disk: disks.DiskAt(vol.Backing)}
		}
		if start.Memory != nil {
			k.Images = bootID()
		}
	}); err != nil {
		srv.Kill()
		srv.Wait()
		return nil, err
	}
	v.mu.Lock()
	v.server, v.why, v.since, v.terms = srv, "", time.Time{}, terms
	v.last.Patch, v.remounted, v.distrusted, v.openedIn = ready.Patch, ready.Remounted, ready.Distrusted, v.facts.Grant
	v.noteRewind()
	srv.SetFacts(v.wireFacts())
	v.changed()
	v.mu.Unlock()
	v.Log.Info("the volume server is ready", "service", v.Service, "pid", srv.Pid(), "epoch", ready.Pos.Epoch, "gen", ready.Pos.Gen, "seq", ready.Pos.Seq, "took", time.Duration(ready.TookMs)*time.Millisecond)
	v.Member.Step(decide.Replica{Service: v.No, Copy: cluster.Copy{Member: f.Self.Member, Pos: ready.Pos, Good: ready.Inconsistent == "", Connected: true}})
	v.renew() // the spec may have changed meanwhile
	v.reportReplica()
	v.poll(ctx, srv)
	return srv, nil
}

func (v *Copy) mounts() (out []string) {
	for _, d := range v.Spec().Volumes {
		out = append(out, d.Path)
	}
	return out
}

func (v *Copy) setOff(off bool) {
	v.mu.Lock()
	v.off = off
	v.mu.Unlock()
}

// bootID is empty where the kernel does not say it: then it is never the boot of before.
func bootID() string {
	id, _ := boottime.BootID()
	return id
}

// sameTerms says that a volume server that was started for one spec of a service may be granted it under the other.
func sameTerms(a, b *cluster.ServiceSpec) bool {
	for _, c := range spec.DiffService(a, b) {
		if c.Class == spec.NextGrant && (c.Block() == "volume" || c.Key == "alone_ack") {
			return false
		}
	}
	return true
}

// renew has a standby's volume server started anew when the spec gives its volumes other modes, or another alone_ack, so that it has them when it is granted the
// service. One that leads keeps its own until its tenure ends. A server whose images the other site has outdated starts anew too.
func (v *Copy) renew() {
	v.mu.Lock()
	srv := v.server
	if srv == nil || v.grant != 0 || v.ending || sameTerms(v.terms, v.Spec()) && !v.hasStaleImages() {
		v.mu.Unlock()
		return
	}
	v.ending = true
	v.mu.Unlock()
	c, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if err := srv.Stop(c); err != nil {
		srv.Kill()
	}
}

// Ready waits until a volume server has opened its copy, and not for one that is ending: processes that begin then would find nobody.
func (v *Copy) Ready(ctx context.Context) error {
	return v.wait(ctx, v.isOpen)
}

// isOpen: see Ready. mu is held.
func (v *Copy) isOpen() bool {
	if v.server == nil || v.ending {
		return false
	}
	select {
	case <-v.server.Done():
		return false // over tells of it
	default:
		return true
	}
}

// Unopened is why there is no volume server though one is to be, while its start fails; "": there is one, or nothing is known against it.
func (v *Copy) Unopened() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.server != nil || v.since.IsZero() {
		return ""
	}
	return "its data cannot be opened: " + v.why
}

// leadWait bounds how long a promotion may make no progress. It waits for the volume server to start, applies the tail of the journal, or rolls an incomplete repair back.
const leadWait = 2 * time.Minute

var errStalled = fmt.Errorf("the promotion has made no progress for %v", leadWait)

// startsFor is for how long a grant, or an order, waits for a volume server whose start fails again and again: another node may have a copy that can be opened.
const startsFor = 3 * time.Second

// hopeless is why whoever has waited for a volume server since began waits no more; "": one may come. mu is held.
func (v *Copy) hopeless(began time.Time) string {
	if v.begins || v.since.IsZero() || time.Since(began) < startsFor || time.Since(v.since) < startsFor {
		return ""
	}
	return v.why
}

// promote makes the volumes writable in an epoch. ctx ends the wait for a volume server; a promotion that has begun ends with its tenure alone, of which current tells.
func (v *Copy) promote(ctx context.Context, e cluster.Epoch, current func() bool) (server.Led, error) {
	ctx, cancel := server.UntilStalled(ctx, leadWait, v.opening.Load)
	defer cancel()
	promotion, end := context.WithCancelCause(context.WithoutCancel(ctx))
	defer end(nil)
	stall := stallTimer{limit: leadWait}
	began, hopeless := time.Now(), ""
	go func() { // a tenure that is over needs no promotion, and hope ends with time alone
		t := time.NewTicker(20 * time.Millisecond)
		defer t.Stop()
		for {
			select {
			case <-promotion.Done():
				return
			case <-t.C:
				if !current() {
					cancel()
					end(nil)
				}
				v.mu.Lock()
				if v.server != nil && stall.stalled(time.Now(), &v.last) {
					end(errStalled)
				}
				if v.hopeless(began) != "" {
					v.changed()
				}
				v.mu.Unlock()
			}
		}
	}()
	var srv *server.Server
	var outdated cluster.Epoch
	if err := v.wait(ctx, func() bool {
		if hopeless = v.hopeless(began); hopeless != "" {
			return true
		}
		if v.server == nil || v.ending || v.facts.Epoch < e || v.hasStaleImages() {
			return false
		}
		if v.remounted && loss.NeedsNewGrant(&v.facts.Facts, v.openedIn) {
			outdated, hopeless = v.facts.Grant, "its backing file system was remounted during the promotion"
			return true
		}
		srv, e = v.server, v.facts.Epoch // a Bump may have come meanwhile
		v.grant = v.facts.Grant
		return true
	}); err != nil {
		return server.Led{}, fmt.Errorf("the volume server is not ready: %w", err)
	}
	if outdated != 0 {
		v.regrant(outdated, hopeless)
	}
	if hopeless != "" {
		return server.Led{}, errors.New(hopeless)
	}
	v.reportReplica() // before the first write, so that the replica never counts as open when the tenure ends
	led, err := srv.Lead(promotion, e)
	if err != nil && context.Cause(promotion) == errStalled {
		err = errStalled
	}
	if err != nil && !errors.Is(err, server.ErrGone) { // of one that has ended, over tells
		v.mu.Lock()
		grant := v.grant
		if v.server == srv {
			v.grant = 0
		}
		v.mu.Unlock()
		if led.Spent {
			v.regrant(grant, err.Error())
		}
	}
	return led, err
}

// Leads says whether a server here has been made the active.
func (v *Copy) Leads() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.server != nil && v.grant != 0
}

// Drain holds new operations and waits for those in flight, and then for a remote replica that needs the last writes.
func (v *Copy) Drain(ctx context.Context) error {
	v.mu.Lock()
	srv := v.server
	v.mu.Unlock()
	if srv == nil {
		return nil
	}
	inFlight, cancel := context.WithTimeout(ctx, service.DrainWait)
	defer cancel()
	if err := srv.Drain(inFlight); err != nil {
		return err
	}
	v.finishHandOver(ctx, srv)
	return nil
}

// Undrain lets operations go on after a move that does not take place.
func (v *Copy) Undrain() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.far.voidHandOver()
	if v.server != nil {
		v.server.Undrain()
	}
}

// Fence ends the server of a tenure. When it returns nil nothing is in flight, and nothing will be acknowledged. Gone waits for the process.
func (v *Copy) Fence(ctx context.Context, why string) error {
	v.mu.Lock()
	srv := v.server
	v.ending = srv != nil || v.ending
	v.shut = srv != nil
	v.mu.Unlock()
	if srv == nil {
		return nil
	}
	defer v.reportReplica()
	err := srv.Fence(ctx, why)
	if err != nil {
		srv.Kill() // the kernel answers its callers then
		select {
		case <-srv.Done():
			return nil
		case <-ctx.Done():
		}
	}
	return err
}

// Gone waits until the process of a fenced server has ended and its mounts are gone.
func (v *Copy) Gone(ctx context.Context) error {
	v.mu.Lock()
	srv := v.server
	ending := v.ending
	v.mu.Unlock()
	if srv == nil || !ending {
		return nil
	}
	c, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	select {
	case <-srv.Done():
		return nil
	case <-c.Done():
		srv.Kill()
	}
	select {
	case <-srv.Done():
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the volume server of %s (pid %d) has not exited: %w", v.Service, srv.Pid(), ctx.Err())
	}
}
