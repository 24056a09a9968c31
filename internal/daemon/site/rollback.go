package site

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/member"
)

// A site whose machines were restored from a snapshot has an older log and older data, and cannot
// know it. The other site can: it remembers the newest log entry that it was told of. When it sees
// an entry that cannot belong to the same log, it protects every service that the restored site
// holds. It does not confirm that site's nodes (T5), does not follow their data, and does not copy
// their spec. The protection lasts until an operator releases it or moves the service here.

// logMark identifies one applied entry of a site's log.
type logMark struct {
	Index uint64 `json:"index"`
	Time  int64  `json:"time"` // state.LogTime after that entry; 0: the peer does not report it
}

// contradicts reports whether a and b cannot be entries of one log. Within one log the time depends
// only on the index and never decreases, so a node that merely lags never contradicts another one.
// Wrong clocks can hide a rollback, but cannot fake one.
func (a logMark) contradicts(b logMark) bool {
	if a.Time == 0 || b.Time == 0 {
		return false
	}
	return a.Index <= b.Index && a.Time > b.Time || b.Index <= a.Index && b.Time > a.Time
}

func (t *Told) mark() logMark { return logMark{t.Index, t.LogTime} }

// rollback is what a guest stores about a rollback, of its host or of its own site.
type rollback struct {
	Services []string            `json:"services,omitempty"` // protected from the host
	Inc      cluster.Incarnation `json:"inc,omitempty"`      // the run that this node skipped to after its own rollback
}

const rollbackFile = "rollback.json"

func (g *Guest) loadRollback() error {
	if err := read(filepath.Join(g.cfg.Dir, rollbackFile), &g.rollback); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

func (g *Guest) storeRollbackLocked() error {
	return write(filepath.Join(g.cfg.Dir, rollbackFile), g.rollback)
}

// checkLogLocked compares an entry of the host's log with the newest one known. It reports whether
// the host was rolled back.
func (g *Guest) checkLogLocked(seen logMark) bool {
	if !seen.contradicts(g.told.mark()) {
		return false
	}
	g.log.Error("the log of the other site was rolled back", "site", g.id.Site, "index", seen.Index, "index_before", g.told.Index)
	services := slices.Clone(g.rollback.Services)
	for _, b := range g.told.Blocks {
		services = append(services, b.Service)
	}
	slices.Sort(services)
	g.rollback.Services = slices.Compact(services)
	if err := g.storeRollbackLocked(); err != nil {
		g.log.Error("cannot record the rollback on disk; it will be forgotten when this node restarts", "site", g.id.Site, "err", err)
	}
	told := *g.told
	told.Index, told.LogTime = 0, 0 // the next message of the host counts, whatever its index
	g.setToldLocked(&told)
	return true
}

// screen removes from a message of the host what would change the spec of a protected service.
func (r *rollback) screen(t *Told) *Told {
	if len(r.Services) == 0 {
		return t
	}
	out := *t
	out.Unshared = slices.DeleteFunc(slices.Clone(t.Unshared), func(name string) bool { return slices.Contains(r.Services, name) })
	out.Blocks = slices.Clone(t.Blocks)
	for i := range out.Blocks {
		out.Blocks[i].Held = out.Blocks[i].Held && !slices.Contains(r.Services, out.Blocks[i].Service)
	}
	return &out
}

// protectedFrom checks an entry of another site's log, and lists the services that this node
// protects from that site.
func (s *Sites) protectedFrom(site string, seen logMark) []string {
	v := s.visitAt(site)
	if v == nil {
		return nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.checkLogLocked(seen) {
		s.changed.wake()
	}
	return v.rollback.Services
}

// RolledBack names the site from whose rollback this node protects a service; "": there is none.
func (s *Sites) RolledBack(service string) string {
	for _, v := range s.Visits() {
		if slices.Contains(v.RolledBack, service) {
			return v.Site
		}
	}
	return ""
}

// AcceptRollback ends the protection of a service on this node.
func (s *Sites) AcceptRollback(service string) error {
	if v := s.visitAt(s.RolledBack(service)); v != nil {
		return v.release(func(name string) bool { return name == service })
	}
	return nil
}

func (g *Guest) release(which func(service string) bool) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	before := g.rollback.Services
	if !slices.ContainsFunc(before, which) {
		return nil
	}
	g.rollback.Services = slices.DeleteFunc(slices.Clone(before), which)
	if err := g.storeRollbackLocked(); err != nil {
		g.rollback.Services = before
		return err
	}
	g.cfg.changed()
	return nil
}

// releaseHeldHere ends the protection of services that are not at the other site: that site
// follows this one, and its rollback endangers nothing.
func (s *Sites) releaseHeldHere(ctx context.Context, v *visit) {
	for {
		changed := s.Changed()
		if protected := v.state().RolledBack; len(protected) > 0 {
			here := member.Ask(s.m, func(c *decide.Core) []string {
				return slices.DeleteFunc(slices.Clone(protected), func(name string) bool {
					service := c.State().ServiceByName(name)
					return !c.Joined() || service != nil && service.Lock.Ticket.Elsewhere()
				})
			})
			if err := v.release(func(name string) bool { return slices.Contains(here, name) }); err != nil {
				s.log.Warn("cannot record on disk that the rollback was resolved", "site", v.id.Site, "err", err)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// run is the number of this node's present run as a guest.
func (g *Guest) run() cluster.Incarnation {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.runLocked()
}

func (g *Guest) runLocked() cluster.Incarnation { return max(g.id.Inc, g.rollback.Inc) }

// skipRunsUpTo continues above the runs that this node forgot in a rollback. The host refuses them.
func (g *Guest) skipRunsUpTo(admitted cluster.Incarnation) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if admitted <= g.runLocked() {
		return nil
	}
	g.rollback.Inc = admitted + 1
	return g.storeRollbackLocked()
}
