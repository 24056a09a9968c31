// Package jobs runs backups and drills: on a schedule, and on request.
//
// A node claims a job in the log, runs it on a snapshot from its own archive, keeps a report, and records the result in the log.
// The claim keeps two nodes from running the same job. Nothing about the safety of a service depends on it: a node that loses its
// claim during a network partition stops when it learns of that.
//
// The work is done by a child process (internal/daemon/sandbox), which has neither the daemon's priority nor its locked memory.
package jobs

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/cgroup"
)

// Key identifies a job.
type Key struct {
	Service string
	Kind    cluster.JobKind
	Name    string
}

func (k Key) String() string { return k.Kind.Title(k.Name) + " of " + k.Service }

// RunCommand is the command that runs the job.
func (k Key) RunCommand() string {
	if k.Kind == cluster.JobDrill {
		return "hanode drill run " + k.Service
	}
	return "hanode volume backup " + k.Service + " " + k.Name
}

// ShowCommand is the command that prints the report of a run.
func (k Key) ShowCommand(id string) string {
	if k.Kind == cluster.JobDrill {
		return strings.TrimSpace("hanode drill show " + k.Service + " " + id)
	}
	return strings.TrimSpace("hanode volume backups " + k.Service + " " + id)
}

// Runner runs the jobs of this node, and handles the operations about them.
type Runner struct {
	Deps
	reports store
	started chan struct{} // closed when ctx and cgroups are set
	ctx     context.Context
	cgroups *cgroup.Root
	began   time.Time
	all     sync.WaitGroup

	mu      sync.Mutex // never held during I/O, because the loop takes it
	running map[Key]*run
	closed  bool
}

// New starts nothing; see KeepJobs.
func New(d Deps) *Runner {
	return &Runner{Deps: d, reports: store{filepath.Join(d.StateDir, "jobs")}, started: make(chan struct{}), running: map[Key]*run{}}
}

// interruption is the cause of a run that ended without proving anything.
type interruption struct {
	reason string
	retry  bool // it was not intended, so the schedule runs the job again soon
}

func (i interruption) Error() string { return i.reason }

// InterruptDrills frees the node's resources for a service that becomes active here. It does not block.
func (b *Runner) InterruptDrills() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for key, r := range b.running {
		if key.Kind == cluster.JobDrill {
			r.cancel(interruption{b.Self + " took over a service", true})
		}
	}
}

// maxAtOnce is how many jobs of each kind a node runs at the same time.
var maxAtOnce = map[cluster.JobKind]int{cluster.JobDrill: 1, cluster.JobBackup: 4}

// reserve enters a run, unless the node is busy. The caller must call release.
func (b *Runner) reserve(r *run) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	var others []string
	for key := range b.running {
		if key.Kind == r.key.Kind {
			others = append(others, "the "+key.String())
		}
	}
	switch {
	case b.closed:
		return errors.New("its daemon is stopping")
	case b.running[r.key] != nil:
		return errors.New("it is already running there")
	case len(others) >= maxAtOnce[r.key.Kind]:
		return fmt.Errorf("it is busy with %s", strings.Join(others, ", "))
	}
	b.running[r.key] = r
	b.all.Add(1)
	return nil
}

func (b *Runner) release(r *run) {
	b.mu.Lock()
	delete(b.running, r.key)
	b.mu.Unlock()
	r.cancel(nil)
	close(r.done)
	b.all.Done()
}

func (b *Runner) runOf(key Key) *run {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.running[key]
}
