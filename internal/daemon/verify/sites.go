package verify

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

var (
	twoSites      = eachService.where("with two sites", func(s *Subject) bool { return s.Service.OtherSite() != "" })
	startedAtTwo  = twoSites.where("that is not stopped", func(s *Subject) bool { return s.State.State != api.StateStopped })
	automaticSite = twoSites.where("and automatic site failover", func(s *Subject) bool { return s.Service.SiteFailover == "automatic" })
	linked        = theCluster.where("with a second site", hasTwoSites)
)

func (s *Subject) sites() *api.SiteStatus {
	if st := need(s, s.Sites); st != nil {
		return st
	}
	return new(api.SiteStatus)
}

func eachLink(f func(*Subject, *api.SiteLink) Result) func(*Subject) Result {
	return func(s *Subject) Result {
		links := slices.DeleteFunc(slices.Clone(s.sites().Links), func(l api.SiteLink) bool { return l.State == "removed" })
		if len(links) == 0 {
			return skip("no WAN link has been reported")
		}
		return each(s, links, func(l *api.SiteLink) Result { return f(s, l) })
	}
}

func eachRemoteReplica(f func(*Subject, *api.SiteCopy) Result) func(*Subject) Result {
	return func(s *Subject) Result {
		replicas := slices.DeleteFunc(slices.Clone(s.sites().Copies), func(k api.SiteCopy) bool { return k.Service != s.Service.Name })
		if len(replicas) == 0 {
			return skip("no remote replica has been reported")
		}
		return each(s, replicas, func(k *api.SiteCopy) Result {
			if k.Silent {
				return skip("%s is unreachable", k.Node)
			}
			return f(s, k)
		})
	}
}

func ofSiteService(f func(*api.SiteService) Result) func(*Subject) Result {
	return func(s *Subject) Result {
		all := s.sites().Services
		if at := slices.IndexFunc(all, func(v api.SiteService) bool { return v.Name == s.Service.Name }); at >= 0 {
			return f(&all[at])
		}
		return skip("the sites have not reported the service")
	}
}

var siteChecks = []Check{
	{"site.link", "This node's WAN link to each remote node works in both directions, and no node has lost the other site", "check routes and firewalls between the sites; see hanode site status", Monitored, linked, func(s *Subject) Result {
		// The links are those of one node. The others raise an alarm only if they hear no remote node.
		return worst(s.alarms(fail, alarm.SiteSilent), s.alarms(fail, alarm.SiteLost), eachLink(func(_ *Subject, l *api.SiteLink) Result {
			return failIf(l.State != "connected", "%s at %s is not connected in both directions", l.Guest, l.Site)
		})(s))
	}},
	{"site.version", "Both sites run the same version", "complete the upgrade at both sites", Advisory, linked, eachLink(func(s *Subject, l *api.SiteLink) Result {
		own := s.Status.Member(s.Status.Node)
		if own == nil || l.Version == "" {
			return skip("the version of %s is unknown", l.Guest)
		}
		return warnIf(l.Version != own.Version, "%s runs %s, and %s runs %s", l.Guest, l.Version, own.Name, own.Version)
	})},
	{"site.clock", "The clocks of the sites differ by less than a second", "check time synchronization at both sites", Monitored, linked, eachLink(func(s *Subject, l *api.SiteLink) Result {
		if l.Clock == nil {
			return skip("the clock of %s has not been measured", l.Guest)
		}
		return warnIf(l.Clock.Significant(), "the clock of %s is %s that of %s", l.Guest, l.Clock.Text(), s.Status.Node)
	})},
	{"site.owner", "Exactly one site is known to own the service", "see hanode site status", Monitored, twoSites, ofSiteService(func(v *api.SiteService) Result {
		return worst(failIf(v.Unheld, "each site assumes that the other one owns the service"), failIf(v.State == api.SiteUnconfirmed, "the other site has not confirmed who owns the service"))
	})},
	{"site.replica", "The other site could take over", "see hanode site status", Monitored, startedAtTwo, func(s *Subject) Result {
		r := s.State.Remote
		if r == nil || r.State == api.ReasonRemoteUnknown {
			return skip("there is no current information about the other site")
		}
		return failIf(r.State != api.RemoteInSync, "%s", r.Text).onlyWarnIf(r.State == api.ReasonRemoteResync || r.State == api.ReasonRemoteBehind)
	}},
	{"site.lag", "Each remote replica is within max_lag and max_loss", "check the bandwidth of the WAN link and max_rate", Monitored, startedAtTwo, eachRemoteReplica(func(s *Subject, k *api.SiteCopy) Result {
		if k.AgeMs < 0 {
			return skip("the replication lag of %s is unknown", k.Node)
		}
		limit := k.MaxLagMs.D()
		if loss := s.Service.MaxLoss; loss > 0 && (limit <= 0 || loss < limit) {
			limit = loss
		}
		return warnIf(limit > 0 && k.AgeMs.D() > limit, "%s is behind by %s, and the limit is %s", k.Node, human.Duration(k.AgeMs.D()), human.Duration(limit))
	})},
	{"site.rate-limit", "max_rate is above the current write rate", "raise max_rate in the remote block", Advisory, startedAtTwo, eachRemoteReplica(func(s *Subject, k *api.SiteCopy) Result {
		limit := s.Service.Remotes[0].MaxRate
		return warnIf(limit > 0 && k.WriteRate > limit, "the service writes %s/s, and max_rate is %s/s", human.Bytes(k.WriteRate), human.Bytes(limit))
	})},
	{"site.addresses", "Clients can find the service at both sites", "add a dns block, so that a name follows the service", Advisory, twoSites, func(s *Subject) Result {
		differ := slices.ContainsFunc(slices.Concat(s.Service.VIPs, s.Service.FarVIPs), func(v cluster.VIPSpec) bool { return len(v.Sites) == 1 })
		redirected := len(s.Service.DNS) > 0 || slices.ContainsFunc(s.Service.Hooks, cluster.HookSpec.OfSiteMove)
		return warnIf(differ && !redirected, "the address depends on the site, but no DNS name or hook redirects the clients")
	}},
	{"site.spec", "Both sites have accepted the spec of the service", "see hanode alarm list", Monitored, twoSites, fromAlarms(warn, alarm.SiteSpec, alarm.SpecReverted, alarm.SiteRolledBack)},
	{"site.automatic", "Automatic site failover is possible", "see hanode site arbiter status", Monitored, automaticSite, ofSiteService(func(v *api.SiteService) Result {
		return worst(failIf(v.NotAutomatic != "", "%s", v.NotAutomatic), failIf(v.NotAutomatic == "" && v.Failover != "automatic", "the ticket is in manual mode"))
	})},
	{"site.arbiter", "Both sites reach the same arbiter", "see hanode site arbiter status", Advisory, automaticSite, func(s *Subject) Result {
		if st := need(s, s.Arbiter); st != nil {
			return each(s, st.Sites, func(v *api.ArbiterView) Result { return failIf(v.Problem != "", "%s: %s", v.Site, v.Problem) })
		}
		return pass
	}},
}
