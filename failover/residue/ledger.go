// Package residue keeps track of a service's lasting effects: mounted shared disks, and resources of OCF agents that killing a process does
// not remove. A lease cannot end these, so another node may take the service only after they are gone, or after this node is off.
//
// The ledger has a file for each service, which is durable before the first effect is created and is deleted after the last one is confirmed
// to be gone. Whenever a file exists and no tenure uses it, the ledger keeps trying to remove what it lists. That includes the files that an
// earlier run of the daemon has left. The package decides nothing: cluster/lock has the rule.
package residue

import (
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
)

// record is the content of a service's file.
type record struct {
	Disks  []cluster.DiskSpec    `json:"disks,omitempty"`
	Agents []cluster.ProcessSpec `json:"agents,omitempty"`
}

// Config says where a ledger is and whom it notifies.
type Config struct {
	StateDir string
	Log      *slog.Logger
	Report   func(service string, attempt int, err error) // called after each attempt to clean up; the first is 1
	Group    func() *cgroup.Group                         // below which the agents run; may be nil, or return nil
}

// Ledger is the lasting effects on one node.
type Ledger struct {
	cfg     Config
	ctx     context.Context
	stop    context.CancelFunc
	workers sync.WaitGroup

	mu       sync.Mutex
	services map[string]*entry // those that have a file, or are about to get one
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
	l := &Ledger{cfg: cfg, services: map[string]*entry{}}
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
	r := record{Disks: sv.Disks}
	for _, p := range sv.PersistentProcesses() {
		r.Agents = append(r.Agents, *p)
	}
	if l.used(sv.Name) {
		if err := l.stopDropped(ctx, sv.Name, r); err != nil {
			return err
		}
	} else {
		if len(r.Disks)+len(r.Agents) == 0 {
			return nil
		}
		if err := l.WaitClean(ctx, sv); err != nil {
			return err
		}
		l.mu.Lock()
		l.services[sv.Name] = &entry{used: true, clean: make(chan struct{})}
		l.mu.Unlock()
	}
	for i := range r.Disks { // before the file names them, so that no foreign mount is ever removed
		if err := CheckDisk(l.cfg.StateDir, sv.Name, &r.Disks[i]); err != nil {
			return fmt.Errorf("disk %s: %w", r.Disks[i].Name, err)
		}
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

// stopDropped stops the recorded agents that a new spec no longer has, because the next record will not list them.
func (l *Ledger) stopDropped(ctx context.Context, service string, next record) error {
	old, err := read(l.cfg.StateDir, service)
	if err != nil {
		return err
	}
	return l.stopAgents(ctx, service, slices.DeleteFunc(old.Agents, func(p cluster.ProcessSpec) bool {
		return slices.ContainsFunc(next.Agents, func(q cluster.ProcessSpec) bool {
			return p.Name == q.Name && p.OCF == q.OCF && maps.Equal(p.Params, q.Params)
		})
	}))
}

// noteStarts remembers the cgroups in which the supervisor runs the start actions.
func (l *Ledger) noteStarts(service string, agents []cluster.ProcessSpec, group *cgroup.Group) error {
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

func (l *Ledger) stopAgents(ctx context.Context, service string, agents []cluster.ProcessSpec) error {
	for _, p := range slices.Backward(agents) {
		var parent *cgroup.Group
		if l.cfg.Group != nil {
			parent = l.cfg.Group()
		}
		stuck := l.startHasEnded(service, p.Name) // before the probe. The stop runs anyway, because it may unblock that process.
		if err := cmp.Or(ocf.EnsureStopped(ctx, service, &p, parent), stuck); err != nil {
			return fmt.Errorf("cannot stop process %s: %w", p.Name, err)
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

// Confirm returns nil when nothing of a service remains on this node. A disk that somebody else has mounted here counts as remaining.
func (l *Ledger) Confirm(ctx context.Context, sv *cluster.ServiceSpec) error {
	if err := l.WaitClean(ctx, sv); err != nil {
		return err
	}
	for i := range sv.Disks {
		if found, err := mountsOf(&sv.Disks[i], false); err != nil {
			return err
		} else if len(found) > 0 {
			return fmt.Errorf("%s is mounted on %s, but %w", sv.Disks[i].Device, found[0].Point, ErrForeignMount)
		}
	}
	return nil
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

// remove stops the agents and unmounts the disks in reverse order, and deletes the file when all of that is confirmed.
func (l *Ledger) remove(service string) error {
	r, err := read(l.cfg.StateDir, service)
	if err != nil {
		return err
	}
	if err := l.stopAgents(l.ctx, service, r.Agents); err != nil {
		return err
	}
	for _, d := range slices.Backward(r.Disks) {
		if err := unmount(l.ctx, &d, l.cfg.Log); err != nil {
			return fmt.Errorf("cannot unmount disk %s: %w", d.Name, err)
		}
	}
	// If a power loss undoes this, the cleanup is repeated.
	if err := os.Remove(fileOf(l.cfg.StateDir, service)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// write replaces the file of a service durably.
func (l *Ledger) write(service string, r record) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	dir, file := directory(l.cfg.StateDir), fileOf(l.cfg.StateDir, service)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := errors.Join(os.WriteFile(file+".new", text, 0o600), syncPath(file+".new")); err != nil {
		return err
	}
	return errors.Join(os.Rename(file+".new", file), syncPath(dir), syncPath(l.cfg.StateDir))
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
