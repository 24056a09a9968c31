package node

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/arbiter"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// openSites makes what links this node with other sites. The operator's side is made after it.
func (n *Node) openSites() {
	n.sites = site.New(n.m, site.Config{Dir: sitesDir(n.dir), Version: n.cfg.Version, Log: n.log, Now: time.Now})
	n.tickets = tickets.New(tickets.Config{Member: n.m, Sites: n.sites, Log: n.log,
		Arbiter: arbiter.NewClient(func() *state.Arbiter {
			return member.Ask(n.m, func(c *decide.Core) *state.Arbiter { return c.State().Arbiter })
		}),
		Resume: func(ctx context.Context, service string) error { return n.operator.Sites.ResumeMove(ctx, service) },
		Candidates: func(ctx context.Context, services []string) ([]tickets.Candidate, string) {
			return n.operator.Sites.Candidates(ctx, services)
		}})
}

func (n *Node) isLeaving(no cluster.ServiceNo) bool {
	return member.Ask(n.m, func(c *decide.Core) bool {
		s := c.State().Service(no)
		return s != nil && s.Lock.Ticket.Phase == ticket.Leaving
	})
}

func (n *Node) copySpecs(ctx context.Context) error {
	n.operator.Specs.CopySpecs(ctx, func(other string, err error) {
		if err == nil {
			n.clear(alarm.SiteSpec, other)
		} else if ctx.Err() == nil {
			n.raise(alarm.SiteSpec, other, oneLine(err))
		}
	})
	return nil
}

// siteLasts is how long a trouble between the sites may last before somebody is called.
const siteLasts = 10 * time.Second

// watchSites raises and ends the alarms about other sites. Without any, it sleeps until the log moves.
func (n *Node) watchSites(ctx context.Context) error {
	since := map[string]time.Time{}
	for {
		changed, again := n.sites.Changed(), (<-chan time.Time)(nil)
		shared := member.Ask(n.m, func(c *decide.Core) (all []state.Service) {
			for _, s := range c.State().Services {
				if s.Lock.Ticket.Phase != ticket.None {
					all = append(all, s)
				}
			}
			return all
		})
		since = n.raiseSiteAlarms(shared, since)
		if len(shared) > 0 {
			n.operator.Sites.ReportReplicas(ctx)
			changed, again = nil, time.After(2*time.Second)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}

// raiseSiteAlarms takes and returns since when each trouble has lasted.
func (n *Node) raiseSiteAlarms(shared []state.Service, before map[string]time.Time) map[string]time.Time {
	look, since := n.look(), map[string]time.Time{}
	lasts := func(trouble string) bool {
		since[trouble] = cmp.Or(before[trouble], time.Now())
		return time.Since(since[trouble]) >= siteLasts
	}
	var st *state.State
	if len(shared) > 0 {
		st = n.m.Snapshot().State()
	}
	for _, s := range shared {
		other, t := s.Lock.Ticket.Other, n.tickets.Standing(s.Name)
		v, away := n.sites.Visit(other), s.Lock.Ticket.Elsewhere()
		silent, there := time.Since(v.Heard) > siteLasts/2, v.Told.Block(s.Name)
		spec := st.Compiled().Service(s.Name)
		replicates := !away && spec != nil && spec.OtherSite() == other
		switch {
		case away && slices.Contains(v.RolledBack, s.Name) && there == nil:
			look.raise(alarm.SiteRolledBackBeforeService, s.Name, other)
		case away && slices.Contains(v.RolledBack, s.Name):
			look.raise(alarm.SiteRolledBack, s.Name, other, n.dir.Identity.Name)
		case !away && slices.Contains(v.Distrusts, s.Name):
			look.raise(alarm.OwnSiteRolledBack, s.Name, other)
		case (v.Cluster == "" || v.Out) && n.hearsSite(other) && lasts("unlinked/"+other):
			unlink := api.OpSiteRemove.Command(api.SiteRequest{Site: n.sites.Own(), Name: n.dir.Identity.Name})
			look.raise(alarm.SiteNotLinked, other, n.dir.Identity.Name, unlink)
		case silent && away && lasts("lost/"+s.Name):
			look.raise(alarm.SiteLost, s.Name, other+" owns it and is unreachable: "+cmp.Or(t.NoTakeover, "the site or the WAN link is down"), other)
		case replicates && !st.Linked(other) && lasts("silent/"+other):
			look.raise(alarm.SiteUnlinked, other, api.HowToRelink(n.sites.Own(), other))
		case replicates && !silent && t.Waits == "" && (there == nil || !bytes.Contains(st.Spec.Source, []byte(there.Text))) && lasts("spec/"+s.Name):
			look.raise(alarm.SiteSpecNotCopied, s.Name, other)
		case silent && !away && lasts("silent/"+other):
			look.raise(alarm.SiteSilent, other)
		case !silent && away && (there == nil || !there.Held) && lasts("lost/"+s.Name):
			look.raise(alarm.SiteUnowned, s.Name, "neither this site nor "+other+" is allowed to run it")
		}
		if both := n.operator.Reporter.Surveyed(s.Name); t.NotAutomatic == "" && !away && both.ArbiterUnreachable() {
			t.NotAutomatic = both.NotAutomatic
		}
		if t.NotAutomatic != "" && lasts("manual/"+s.Name) {
			look.raise(alarm.SiteManual, s.Name, t.NotAutomatic)
		}
	}
	for _, v := range n.sites.Visits() {
		look.keep(alarm.SiteSpec, v.Site) // copySpecs clears it
	}
	look.clearOthers(alarm.SiteSpec, alarm.SiteLost, alarm.SiteSilent, alarm.SiteManual, alarm.SiteRolledBack)
	return since
}

// hearsSite reports whether a node of another site has called this node recently.
func (n *Node) hearsSite(name string) bool {
	return slices.ContainsFunc(n.sites.GuestsFrom(name), func(g state.Guest) bool { return time.Since(n.sites.Heard(g.ID)) < siteLasts/2 })
}
