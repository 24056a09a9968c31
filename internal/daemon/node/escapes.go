package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/cgroup/lineage"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/guard"
)

// escapes follows the processes that leave the cgroup of their service. The cgroup.Watcher brings them under control for this daemon;
// this file passes the adopted scopes on to the guard, and reports a doubt where following is not possible.
type escapes struct {
	mu      sync.Mutex
	watcher *cgroup.Watcher    // set by whyUntracked; nil without cgroups
	tracker *lineage.Tracker   // nil if untracked is set
	owners  map[uint64]*hosted // by the id of each watched group

	guard   *guard.Guard                 // the one that has been told the rest
	guarded map[uint64]cluster.ServiceNo // the guard's numbers of the scopes, by id
	handled map[uint64]uint64            // see lineage.Tracker.SetHandled
	lastNo  cluster.ServiceNo

	totals   lineage.Totals // at the last look
	findings cgroup.Findings
	searched cluster.Instant // when descendants were last searched

	seenMu sync.Mutex               // the watcher reports from any goroutine
	seen   map[string]cgroup.Escape // the newest, by the directory of the watched group
}

const (
	escapeSource = "escaped process" // of doubts
	escapeRemedy = "set user = \"NAME\" in the process or hook instead of using su, runuser, sudo or systemd-run, and run podman with --cgroups=disabled"

	searchEvery = 3 * time.Second // without a tracker
	scopeNos    = 1 << 30         // the guard's numbers of scopes begin here; see unitsOf
)

// processGroups returns the service's cgroup and its slice, by the numbers under which the guard knows them.
func (s *hosted) processGroups() map[cluster.ServiceNo]*cgroup.Group {
	out := map[cluster.ServiceNo]*cgroup.Group{s.No: s.Group}
	if s.Units != nil {
		out[unitsOf(s.No)] = s.Units
	}
	return out
}

// whyUntracked says why this node cannot follow every process that leaves a cgroup, or returns nil.
func (n *Node) whyUntracked() error {
	n.trackOnce.Do(func() {
		if n.root.Report().Mode == "processes" {
			return // there are no cgroups to leave; see lookAtGuard
		}
		e := &n.escapes
		e.mu.Lock()
		defer e.mu.Unlock()
		if n.cfg.NoTracker {
			n.untracked = errors.New("eBPF tracing is disabled")
		} else {
			e.tracker, n.untracked = lineage.Open()
		}
		if n.untracked != nil {
			n.log.Info("processes that leave their cgroup can be tracked only while their parent is running", "why", n.untracked)
		}
		e.watcher, e.owners, e.seen = n.root.NewWatcher(e.tracker, n.noteEscape), map[uint64]*hosted{}, map[string]cgroup.Escape{}
	})
	return n.untracked
}

// noteEscape logs the first escape from a group, and later ones only at debug level: a check may use su every second.
func (n *Node) noteEscape(x cgroup.Escape) {
	e := &n.escapes
	e.seenMu.Lock()
	_, again := e.seen[x.Group]
	e.seen[x.Group] = x
	e.seenMu.Unlock()
	log, text := n.log.Info, "a process left its cgroup and was moved back"
	if again {
		log = n.log.Debug
	}
	if x.Adopted {
		text = "a process left its cgroup; its new scope will be fenced with the service"
	}
	log(text, "process", x.Name, "pid", x.Pid, "from", x.Group, "to", x.To)
}

// follow starts following the processes of a service that g has just been given.
func (n *Node) follow(ctx context.Context, g *guard.Guard, s *hosted) error {
	e := &n.escapes
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.guard != g { // a new guard knows no scope yet
		for id := range e.handled {
			if err := e.tracker.SetHandled(id, 0); err != nil {
				return err
			}
		}
		if e.tracker != nil {
			if err := g.UseTracker(ctx, e.tracker); err != nil {
				return err
			}
		}
		e.guard, e.guarded, e.handled = g, map[uint64]cluster.ServiceNo{}, map[uint64]uint64{}
	}
	for no, group := range s.processGroups() {
		if err := e.watcher.Watch(group); err != nil {
			return err
		}
		e.owners[group.ID()] = s
		if e.tracker != nil {
			if err := g.Follow(ctx, no, group); err != nil {
				return err
			}
		}
	}
	return nil
}

// unfollow is for a service whose processes have ended.
func (n *Node) unfollow(s *hosted) {
	e := &n.escapes
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.watcher == nil {
		return
	}
	for _, group := range s.processGroups() {
		e.watcher.Forget(group)
		e.forgetSeen(group)
	}
	maps.DeleteFunc(e.owners, func(_ uint64, o *hosted) bool { return o == s })
	maps.DeleteFunc(e.handled, func(id, _ uint64) bool { return e.owners[id] == nil })
}

func (e *escapes) forgetSeen(group *cgroup.Group) {
	e.seenMu.Lock()
	defer e.seenMu.Unlock()
	delete(e.seen, group.Path())
}

func (e *escapes) close() {
	if e.watcher != nil {
		e.watcher.Close()
	}
	if e.tracker != nil {
		e.tracker.Close()
	}
}

// watchEscapes costs one system call per round while no process has left its cgroup.
func (n *Node) watchEscapes(ctx context.Context) error {
	_ = n.whyUntracked() // loads the tracker while the node waits to be admitted
	rt.Every(ctx, tendEvery, func() {
		e := &n.escapes
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.guard == nil || !e.isDue(n.m.Now()) {
			return
		}
		var failure error
		if e.tracker == nil {
			failure = e.watcher.Descendants(e.ancestors())
		}
		e.findings = e.watcher.Look()
		e.guardScopes(ctx)
		for _, s := range e.services() {
			n.judgeEscapes(s, failure)
		}
	})
	return nil
}

func (e *escapes) services() []*hosted {
	set := map[*hosted]bool{}
	for _, s := range e.owners {
		set[s] = true
	}
	return slices.Collect(maps.Keys(set))
}

func (e *escapes) isDue(now cluster.Instant) bool {
	if e.tracker == nil {
		due := now.Sub(e.searched) >= searchEvery
		if due {
			e.searched = now
		}
		return due
	}
	before := e.totals
	e.totals, _ = e.tracker.Totals() // an array lookup does not fail
	for id, moves := range e.findings.Handled {
		if s := e.owners[id]; s != nil && s.IsActive() && e.handled[id] != moves {
			return true
		}
	}
	return e.totals != before || len(e.findings.Scopes)+len(e.findings.Failures) > 0
}

// ancestors lists the main processes of all services.
func (e *escapes) ancestors() (out []cgroup.Ancestor) {
	for _, s := range e.services() {
		for _, p := range s.Processes() {
			spec := s.Spec().Process(p.Name)
			switch {
			case p.PID <= 0 || spec == nil:
			case spec.Systemd == "":
				out = append(out, cgroup.Ancestor{Pid: p.PID, Running: time.Duration(p.Since), Service: s.Group, Origin: s.Group.SubPath(p.Name)})
			case s.Units != nil:
				out = append(out, cgroup.Ancestor{Pid: p.PID, Running: time.Duration(p.Since), Service: s.Units, Origin: s.Units.Path() + "/" + s.Group.SliceName(p.Name) + "/" + spec.Systemd})
			}
		}
	}
	return out
}

// guardScopes gives the guard the scopes that are new, and takes back those that are gone. Then it tells the guard which moves need no hunt.
func (e *escapes) guardScopes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, guardTime)
	defer cancel()
	current := map[uint64]bool{}
	for _, scope := range e.findings.Scopes {
		current[scope.ID] = true
	}
	for id, no := range e.guarded {
		if !current[id] {
			_ = e.guard.Remove(ctx, no) // a guard that does not answer is replaced
			delete(e.guarded, id)
		}
	}
	for _, scope := range e.findings.Scopes {
		s := e.owners[scope.Service]
		if _, known := e.guarded[scope.ID]; known || s == nil {
			continue
		}
		e.lastNo = (e.lastNo + 1) % scopeNos
		err := e.guard.Add(ctx, guard.Service{No: scopeNos + e.lastNo, Page: s.Page.File(), Group: scope.Group})
		if err == nil {
			e.guarded[scope.ID] = scopeNos + e.lastNo
		} else if scope.Group.ID() == scope.ID { // else it has ended in the meantime
			e.findings.Failures[scope.Service] = fmt.Errorf("the guard cannot watch %s: %w", scope.Path(), err)
		}
	}
	for id, moves := range e.findings.Handled {
		// Only the page of an active service tells the guard the deadline for a new scope.
		if s := e.owners[id]; s != nil && s.IsActive() && e.findings.Failures[id] == nil && e.handled[id] != moves && e.tracker.SetHandled(id, moves) == nil {
			e.handled[id] = moves
		}
	}
}

// judgeEscapes sets or clears the doubt of one service. failure is the error of the search for descendants.
func (n *Node) judgeEscapes(s *hosted, failure error) {
	e := &n.escapes
	var escaped *cgroup.Escape
	for id, err := range e.findings.Failures {
		if e.owners[id] == s {
			failure = errors.Join(failure, err)
		}
	}
	if e.tracker == nil {
		// The doubt lasts until the spec changes, because the same program will leave again at its next start.
		spec := s.Spec()
		for _, group := range s.processGroups() {
			if s.judgedSpec != nil && s.judgedSpec != spec {
				e.forgetSeen(group)
			}
			e.seenMu.Lock()
			if x, ok := e.seen[group.Path()]; ok {
				escaped = &x
			}
			e.seenMu.Unlock()
		}
		s.judgedSpec = spec
	}
	switch {
	case failure != nil:
		s.Needs.SetDoubt(escapeSource, service.Doubt{Why: oneLine(failure), Remedy: escapeRemedy})
	case escaped != nil:
		why := fmt.Sprintf("%s (pid %d) moved from its cgroup to %s, and this node cannot track all such processes: %v", escaped.Name, escaped.Pid, escaped.To, n.untracked)
		s.Needs.SetDoubt(escapeSource, service.Doubt{Why: why, Remedy: escapeRemedy, StaysReady: true})
	case e.totals.Lost > 0 && (e.findings.Handled[s.Group.ID()] > 0 || s.Units != nil && e.findings.Handled[s.Units.ID()] > 0):
		why := fmt.Sprintf("its processes leave their cgroup, and the kernel ran out of memory to track %d processes on this node", e.totals.Lost)
		s.Needs.SetDoubt(escapeSource, service.Doubt{Why: why, Remedy: "drain and reboot the node", StaysReady: true})
	default:
		s.Needs.ClearDoubt(escapeSource)
	}
}
