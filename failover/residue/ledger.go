// Package residue keeps track of a service's lasting effects: mounted shared disks, and resources of OCF agents that killing a process does
// not remove. A lease cannot end these, so another node may take the service only after they are gone, or after this node is off.
//
// The ledger has a file for each service, which is durable before the first effect is created and is deleted after the last one is confirmed
// to be gone. Whenever a file exists and no tenure uses it, the ledger keeps trying to remove what it lists. That includes the files that an
// earlier run of the daemon has left. The package decides nothing: cluster/lock has the rule.
package residue

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/ocf"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/smallfile"
)

// record is the content of a service's file.
type record struct {
	Disks  []disk  `json:"disks,omitempty"`
	Agents []agent `json:"agents,omitempty"`
}

// agent is a process with a lasting effect in a record.
type agent struct {
	cluster.ProcessSpec
	Hostname string  `json:"hostname,omitempty"`
	Mounted  *device `json:"mounted,omitempty"` // by Filesystem, whose monitor sees only one mount namespace
}

func newAgent(sv *cluster.ServiceSpec, p *cluster.ProcessSpec) agent {
	a := agent{ProcessSpec: *p, Hostname: sv.Hostname}
	if d := deviceOf(p); d != nil {
		if found, err := mountsOf(d, ""); err == nil && len(found) == 0 { // otherwise the device has other users, which stay
			a.Mounted = d
		}
	}
	return a
}

func (a agent) is(p *cluster.ProcessSpec) bool {
	return a.Name == p.Name && a.OCF == p.OCF && maps.Equal(a.Params, p.Params)
}

// Config says where a ledger is and whom it notifies.
type Config struct {
	StateDir string
	Log      *slog.Logger
	Report   func(service string, attempt int, err error) // called after each attempt to clean up; the first is 1
	Group    func() *cgroup.Group                         // below which the agents run; may be nil, or return nil

	// AwaitOthers returns an error unless the other nodes are free of a service's lasting effects, before a tenure creates its own. May be nil.
	AwaitOthers func(context.Context, *cluster.ServiceSpec) error
}

// Ledger is the lasting effects on one node.
type Ledger struct {
	cfg     Config
	ctx     context.Context
	stop    context.CancelFunc
	workers sync.WaitGroup

	mu       sync.Mutex
	services map[string]*entry // those that have a file, or are about to get one
	records  map[string]record // the last one that this run has written, so that deleting a file releases nothing; empty after the cleanup
}

type entry struct {
	used  bool          // by a tenure; otherwise a worker is cleaning up
	clean chan struct{} // closed when the entry is gone

	starts map[string]*cgroup.Group // by process: where its agent's start action has run in this run of the daemon
}

// retryEvery is the pause between attempts to clean up.
const retryEvery = time.Second

func directory(stateDir string) string { return filepath.Join(stateDir, "residue") }

func fileOf(stateDir, service string) string {
	return filepath.Join(directory(stateDir), service+".json")
}

// Open reads the ledger, and begins to remove everything in it. The processes of the previous run must have been killed.
func Open(cfg Config) (*Ledger, error) {
	files, err := os.ReadDir(directory(cfg.StateDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot read the list of shared resources: %w", err)
	}
	l := &Ledger{cfg: cfg, services: map[string]*entry{}, records: map[string]record{}}
	l.ctx, l.stop = context.WithCancel(context.Background())
	for _, f := range files {
		if service, ok := strings.CutSuffix(f.Name(), ".json"); ok {
			cfg.Log.Warn("removing the shared resources that the previous run left", "service", service)
			l.mu.Lock()
			l.services[service] = &entry{used: true, clean: make(chan struct{})}
			l.mu.Unlock()
			l.Release(service)
		}
	}
	return l, nil
}

// Acquire records the lasting effects of a service, and mounts its disks with programs that run below group. It first waits until those of
// an earlier tenure are gone. It may be repeated within a tenure while the service's processes are stopped. Release must follow even an error.
func (l *Ledger) Acquire(ctx context.Context, sv *cluster.ServiceSpec, group *cgroup.Group) error {
	if !l.used(sv.Name) {
		if !needsRecord(sv) {
			return nil
		}
		if err := l.WaitClean(ctx, sv); err != nil {
			return err
		}
		if l.cfg.AwaitOthers != nil {
			if err := l.cfg.AwaitOthers(ctx, sv); err != nil {
				return err
			}
		}
		l.mu.Lock()
		l.services[sv.Name] = &entry{used: true, clean: make(chan struct{})}
		l.mu.Unlock()
	}
	kept, err := l.removeDropped(ctx, sv)
	if err != nil {
		return err
	}
	r, err := l.recordOf(sv, kept)
	if err != nil {
		return err
	}
	if err := l.noteStarts(sv.Name, r.Agents, group); err != nil {
		return err
	}
	if err := l.write(sv.Name, r); err != nil {
		return fmt.Errorf("cannot record the shared resources: %w", err)
	}
	for i := range r.Disks {
		if err := mount(ctx, &r.Disks[i], group); err != nil {
			return fmt.Errorf("cannot mount disk %s: %w", r.Disks[i].Name, err)
		}
	}
	return nil
}

// removeDropped removes the recorded effects that the next record will not list, and returns the others.
func (l *Ledger) removeDropped(ctx context.Context, sv *cluster.ServiceSpec) (kept record, _ error) {
	old, _ := l.written(sv.Name)
	var dropped record
	part := map[bool]*record{true: &kept, false: &dropped}
	for _, a := range old.Agents {
		r := part[slices.ContainsFunc(sv.PersistentProcesses(), a.is)]
		r.Agents = append(r.Agents, a)
	}
	for _, d := range old.Disks {
		r := part[slices.ContainsFunc(sv.Disks, d.serves)]
		r.Disks = append(r.Disks, d)
	}
	if err := l.undo(ctx, sv.Name, dropped); err != nil || len(dropped.Disks) == 0 {
		return kept, err
	}
	return kept, l.write(sv.Name, kept) // CheckDisk trusts the names in the file
}

// recordOf identifies the devices of a service. Those in kept are not looked up again.
func (l *Ledger) recordOf(sv *cluster.ServiceSpec, kept record) (r record, _ error) {
	for _, p := range sv.PersistentProcesses() {
		a := newAgent(sv, p)
		if i := slices.IndexFunc(kept.Agents, func(k agent) bool { return k.is(p) }); i >= 0 {
			a.Mounted = cmp.Or(kept.Agents[i].Mounted, a.Mounted)
		}
		r.Agents = append(r.Agents, a)
	}
	for _, d := range sv.Disks {
		named, err := findDevice(d.Device)
		if i := slices.IndexFunc(kept.Disks, func(k disk) bool { return k.Device == d.Device }); i >= 0 {
			named = kept.Disks[i].Mounted
		} else if err := cmp.Or(err, CheckDisk(l.cfg.StateDir, sv.Name, &d)); err != nil { // so that no foreign mount is ever recorded and removed
			return r, fmt.Errorf("disk %s: %w", d.Name, err)
		}
		r.Disks = append(r.Disks, disk{d, named})
	}
	return r, nil
}

// noteStarts remembers the cgroups in which the supervisor runs the start actions.
func (l *Ledger) noteStarts(service string, agents []agent, group *cgroup.Group) error {
	if group == nil {
		return nil
	}
	starts := map[string]*cgroup.Group{}
	for _, p := range agents {
		g, err := group.Sub(p.Name)
		if err != nil {
			return err
		}
		g.Close() // it is only inspected
		starts[p.Name] = g
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.services[service].starts = starts
	return nil
}

// startHasEnded returns an error while a process of an agent's start action exists. One that is blocked in the kernel survives SIGKILL, and
// can still complete a mount after a probe has found none (F2). The processes of an earlier run of the daemon are gone before Open.
func (l *Ledger) startHasEnded(service, process string) error {
	l.mu.Lock()
	g := l.services[service].starts[process]
	l.mu.Unlock()
	if g == nil {
		return nil
	}
	lives, err := g.Lives()
	if lives {
		return fmt.Errorf("a process in the cgroup %s has not exited, and may still create the resource", g.Path())
	}
	return err
}

func (l *Ledger) group() *cgroup.Group {
	if l.cfg.Group == nil {
		return nil
	}
	return l.cfg.Group()
}

// undo stops the agents and unmounts the disks of a record in reverse order, and confirms each step.
func (l *Ledger) undo(ctx context.Context, service string, r record) error {
	for _, a := range slices.Backward(r.Agents) {
		stuck := l.startHasEnded(service, a.Name) // before the probe. The stop runs anyway, because it may unblock that process.
		if err := cmp.Or(ocf.EnsureStopped(ctx, &cluster.ServiceSpec{Name: service, Hostname: a.Hostname}, &a.ProcessSpec, l.group()), stuck); err != nil {
			return fmt.Errorf("cannot stop process %s: %w", a.Name, err)
		}
	}
	for _, d := range slices.Backward(r.Disks) {
		if err := unmount(ctx, &d, l.cfg.Log); err != nil {
			return fmt.Errorf("cannot unmount disk %s: %w", d.Name, err)
		}
	}
	for _, a := range r.Agents { // last, because several agents can mount one device
		if a.Mounted != nil {
			if err := a.Mounted.confirmReleased(); err != nil {
				return fmt.Errorf("cannot stop process %s: %w", a.Name, err)
			}
		}
	}
	return nil
}

// read returns the record of a service, which is empty if there is no file.
func read(stateDir, service string) (r record, err error) {
	file := fileOf(stateDir, service)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return r, fmt.Errorf("cannot read %s; release the resources manually, then delete that file: %w", file, err)
	}
	return r, nil
}

// current returns the record of a service. It identifies the disks that an earlier version has recorded, and saves the result, because an
// unmount removes the evidence.
func (l *Ledger) current(service string) (record, error) {
	r, ok := l.written(service)
	if ok {
		return r, nil
	}
	r, err := read(l.cfg.StateDir, service)
	if err != nil || !slices.ContainsFunc(r.Disks, func(d disk) bool { return d.Mounted == nil }) {
		return r, err
	}
	for i := range r.Disks {
		if err := r.Disks[i].identify(); err != nil {
			return r, fmt.Errorf("cannot identify the device of disk %s: %w. Restore that name, or reboot the node and delete %s", r.Disks[i].Name, err, fileOf(l.cfg.StateDir, service))
		}
	}
	return r, l.write(service, r)
}

func (l *Ledger) written(service string) (record, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r, ok := l.records[service]
	return r, ok
}

func (l *Ledger) used(service string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.services[service] != nil && l.services[service].used
}

// Has reports whether a service may have lasting effects on this node.
func (l *Ledger) Has(service string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.services[service] != nil
}

// Release begins to remove the lasting effects of a service whose tenure has ended. It does not block.
func (l *Ledger) Release(service string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.services[service]
	if e == nil || !e.used {
		return
	}
	e.used = false
	l.workers.Go(func() {
		for attempt := 1; ; attempt++ {
			err := l.remove(service)
			if l.cfg.Report(service, attempt, err); err == nil {
				break
			}
			select {
			case <-l.ctx.Done():
				return
			case <-time.After(retryEvery):
			}
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.services, service)
		if _, ok := l.records[service]; ok {
			l.records[service] = record{}
		}
		close(e.clean)
	})
}

// WaitClean waits until the ledger has nothing of a service, for at most the service's cleanup time.
func (l *Ledger) WaitClean(ctx context.Context, sv *cluster.ServiceSpec) error {
	l.mu.Lock()
	e := l.services[sv.Name]
	l.mu.Unlock()
	if e == nil {
		return nil
	}
	select {
	case <-e.clean:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(sv.CleanupTime()):
		return errors.New("the shared resources of the previous tenure have not been released")
	}
}

// Confirm returns nil when nothing of a service remains on this node. A disk that somebody else has mounted here counts as remaining. Unless
// this run has written the record, the file may have been deleted, so the devices and agents of the spec are examined too.
func (l *Ledger) Confirm(ctx context.Context, sv *cluster.ServiceSpec) error {
	if err := l.WaitClean(ctx, sv); err != nil {
		return err
	}
	if _, ok := l.written(sv.Name); ok {
		return findMounted(sv)
	}
	if err := FindActive(ctx, sv, sv.PersistentProcesses(), l.group); err != nil {
		return err
	}
	for _, d := range sv.Disks {
		if named, err := findDevice(d.Device); err == nil && !l.Has(sv.Name) { // an exclusive open would disturb a new tenure's mount
			if err := named.confirmReleased(); errors.Is(err, errInUse) {
				return fmt.Errorf("%w, but %w", err, ErrForeign)
			}
		}
	}
	return nil
}

// FindActive returns an error if a disk of a service is mounted on this node, or if the agent of one of the processes reports its resource as
// active. It changes nothing. The agents run below parent.
func FindActive(ctx context.Context, sv *cluster.ServiceSpec, processes []*cluster.ProcessSpec, parent func() *cgroup.Group) error {
	if err := findMounted(sv); err != nil {
		return err
	}
	for _, p := range processes {
		if ocf.Probe(ctx, sv, p, parent()).Active() {
			return fmt.Errorf("the resource of process %s (%s) was started, but %w", p.Name, p.OCF, ErrForeign)
		}
	}
	return ctx.Err()
}

func findMounted(sv *cluster.ServiceSpec) error {
	for _, d := range sv.Disks {
		named, _ := findDevice(d.Device) // only the record knows a device that has no name
		if found, err := mountsOf(named, ""); err != nil {
			return err
		} else if len(found) > 0 {
			return fmt.Errorf("%s is mounted on %s, but %w", d.Device, found[0].Point, ErrForeign)
		}
	}
	return FindAgentMounts(sv.ExclusiveAgents()...)
}

// Close lets cleanups finish until ctx ends. What remains is found by the next Open.
func (l *Ledger) Close(ctx context.Context) {
	defer context.AfterFunc(ctx, l.stop)()
	done := make(chan struct{})
	go func() { l.workers.Wait(); close(done) }()
	select {
	case <-done:
	case <-ctx.Done(): // an unmount that hangs in the kernel cannot be killed
	}
	l.stop()
}

// remove deletes the file of a service when all that it lists is confirmed to be gone.
func (l *Ledger) remove(service string) error {
	r, err := l.current(service)
	if err != nil {
		return err
	}
	if err := l.undo(l.ctx, service, r); err != nil {
		return err
	}
	// If a power loss undoes this, the cleanup is repeated.
	if err := smallfile.Remove(fileOf(l.cfg.StateDir, service)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// write replaces the file of a service durably.
func (l *Ledger) write(service string, r record) error {
	l.mu.Lock()
	l.records[service] = r
	l.mu.Unlock()
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	dir, file := directory(l.cfg.StateDir), fileOf(l.cfg.StateDir, service)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if old, err := os.ReadFile(file); err != nil || !bytes.Equal(old, text) { // on a full disk, the first write takes the spare
		if err := smallfile.Update(file, text); err != nil {
			return err
		}
	}
	return errors.Join(smallfile.SyncDir(dir), smallfile.SyncDir(l.cfg.StateDir))
}

func needsRecord(sv *cluster.ServiceSpec) bool {
	return len(sv.Disks)+len(sv.PersistentProcesses()) > 0
}

// recordReserve is the size of the largest record that can be written on a full file system.
const recordReserve = 32 << 10

// Reserve allocates space for the record of a service, so that this node can take it over on a full file system.
func Reserve(stateDir string, sv *cluster.ServiceSpec) error {
	if !needsRecord(sv) {
		return nil
	}
	if err := os.MkdirAll(directory(stateDir), 0o700); err != nil {
		return err
	}
	return smallfile.Reserve(fileOf(stateDir, sv.Name), recordReserve)
}
