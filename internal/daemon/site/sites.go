package site

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// Sites is what a node has to do with other sites: it tells the guests of its own cluster, and may be a guest of others.
type Sites struct {
	*Host
	cfg Config // Dir: has a directory for each host

	joining sync.Mutex // held while this node becomes a guest, or ends to be one

	mu     sync.Mutex
	ctx    context.Context // while Run runs
	wg     sync.WaitGroup
	guests map[string]*visit // by the host's site
}

// visit is a Guest at work.
type visit struct {
	*Guest
	end  context.CancelFunc
	done chan struct{}
}

// New reads nothing and starts nothing.
func New(m *member.Member, cfg Config) *Sites {
	s := &Sites{Host: NewHost(m, cfg.Log), cfg: cfg, guests: map[string]*visit{}}
	s.protected = s.protectedFrom
	s.answerLinks()
	return s
}

// Own is the name of this site. It asks the loop; on the loop, use membership.SiteOf.
func (s *Sites) Own() string {
	return member.Ask(s.m, func(c *decide.Core) string { return membership.SiteOf(c.State()) })
}

// Run works until ctx ends.
func (s *Sites) Run(ctx context.Context) error {
	s.mu.Lock()
	s.ctx = ctx
	s.mu.Unlock()
	dirs, _ := filepath.Glob(filepath.Join(s.cfg.Dir, "*", identFile)) // the pattern is a constant
	for _, file := range dirs {
		if err := s.begin(filepath.Dir(file)); err != nil {
			s.cfg.Log.Error("cannot resume the link to the remote site", "dir", filepath.Dir(file), "err", err)
		}
	}
	err := s.Host.Run(ctx)
	s.wg.Wait()
	return err
}

func (s *Sites) begin(dir string) error {
	cfg := s.cfg
	cfg.Dir, cfg.changed, cfg.applied = dir, s.changed.wake, &s.applied
	cfg.own, cfg.callsFrom = func() []string { return s.m.Location().FromOutside() }, s.toldBy
	g, err := Open(cfg)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx == nil || s.ctx.Err() != nil {
		return errors.New("the daemon is not running")
	}
	ctx, end := context.WithCancel(s.ctx)
	v := &visit{Guest: g, end: end, done: make(chan struct{})}
	s.guests[g.id.Site] = v
	s.changed.wake()
	s.wg.Go(func() { s.keepMutual(ctx, v) })
	s.wg.Go(func() { s.releaseHeldHere(ctx, v) })
	s.wg.Go(func() {
		defer close(v.done)
		g.Run(ctx)
	})
	return nil
}

// Refused is an order about another site that makes no sense; nothing was done.
type Refused struct{ Why, Do string }

func (r *Refused) Error() string { return r.Why + ": " + r.Do }

// visitAt is this node as a guest of a site; nil: it is none.
func (s *Sites) visitAt(site string) *visit {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.guests[site]
}

// Source is the other site's last word on a service's data, also from before this node's start.
// There is none while the service is protected from a rollback of that site.
func (s *Sites) Source(service string) (cluster.Source, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.guests {
		now := v.state()
		t := now.Told
		for _, c := range t.Copies {
			if c.Service == service && !slices.Contains(now.RolledBack, service) {
				from := cluster.Source{Cluster: v.id.ClusterID, Site: v.id.Site, PKI: v.cfg.Dir, No: c.No, Self: t.Self, Facts: c.Facts}
				if i := slices.IndexFunc(t.Nodes, func(n Node) bool { return n.No == c.Facts.Holder.Member }); i >= 0 {
					from.Addrs = v.workedFirst(t.Nodes[i].Name, t.Nodes[i].Addrs)
				}
				return from, true
			}
		}
	}
	return cluster.Source{}, false
}

// Visit is how this node stands as a guest.
type Visit struct {
	ClusterID, Cluster, Site string   // of the host
	Name                     string   // of this node there
	Connected                []string // the host's nodes that it has a connection to
	Heard                    time.Time
	Why                      string // it is not connected
	Out                      bool   // it is no guest there any more
	Told                     *Told
	RolledBack               []string // services that this node protects, because the host was rolled back
	Distrusts                []string // services that the host protects, because this site was rolled back
}

// Visit is how this node stands at one site. Its Site is "" if this node is no guest there.
func (s *Sites) Visit(site string) Visit {
	if v := s.visitAt(site); v != nil {
		return v.state()
	}
	return Visit{Told: new(Told)}
}

// Visits are those of this node.
func (s *Sites) Visits() []Visit {
	s.mu.Lock()
	all := make([]*visit, 0, len(s.guests))
	for _, v := range s.guests {
		all = append(all, v)
	}
	s.mu.Unlock()
	var out []Visit
	for _, v := range all {
		out = append(out, v.state())
	}
	slices.SortFunc(out, func(a, b Visit) int { return strings.Compare(a.ClusterID, b.ClusterID) })
	return out
}

func (g *Guest) state() Visit {
	g.mu.Lock()
	defer g.mu.Unlock()
	v := Visit{ClusterID: g.id.ClusterID, Cluster: g.id.Cluster, Site: g.id.Site, Name: g.id.Name, Connected: slices.Sorted(maps.Keys(g.lines)), Heard: g.heard, Out: g.out, Told: g.rollback.screen(g.told), RolledBack: g.rollback.Services}
	for _, node := range v.Connected {
		v.Distrusts = append(v.Distrusts, g.distrusts[node]...)
	}
	if len(g.lines) == 0 {
		v.Why = g.why
	}
	return v
}
