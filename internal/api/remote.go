package api

import (
	"cmp"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/base/human"
)

// Reasons why a service with two sites is not protected although its own site may be.
const (
	ReasonRemoteMissing     = "remote-missing"     // no node of the other site has a replica
	ReasonRemoteUnreachable = "remote-unreachable" // the other site does not answer
	ReasonRemoteResync      = "remote-resync"      // the first copy or a resync is in progress
	ReasonRemoteBehind      = "remote-behind"      // the lag is unknown or too large, or replication has stopped
	ReasonRemoteUnable      = "remote-unable"      // the replica is current, but its node could not start the service
	ReasonRemoteDiffers     = "remote-differs"     // users, groups or same_files differ between the nodes
	ReasonRemoteUnknown     = "remote-unknown"     // there is no current information
	ReasonSiteManual        = "site-manual"        // the spec asks for automatic site failover, but the arbiter is unreachable
	ReasonSiteDegraded      = "site-degraded"      // the service is away, and is degraded at the site that holds it
	ReasonSiteDown          = "site-down"          // the service is away, and no site serves it
)

// RemoteInSync is the State of a replica that is within max_lag and whose node could take over.
const RemoteInSync = "in-sync"

// Goals of a WaitRequest that cover one of the two sites. WaitProtected covers both.
const (
	WaitLocallyProtected = "locally-protected"
	WaitRemoteInSync     = "remote-in-sync"
)

// WaitGoals are all goals of a WaitRequest.
var WaitGoals = []string{WaitActive, WaitInSync, WaitProtected, WaitLocallyProtected, WaitRemoteInSync}

// RemoteReplica describes the best replica at the site that does not hold a service.
type RemoteReplica struct {
	Site  string `json:"site"`
	Node  string `json:"node"`   // "" if no replica is known
	State string `json:"state"`  // RemoteInSync, or one of the reasons that begin with "remote-"
	LagMs Millis `json:"lag_ms"` // an upper bound of the replication lag; -1: unknown
	Text  string `json:"text"`

	MayServe bool   `json:"may_serve,omitempty"` // that site is unreachable, and may have taken over the service
	NotReady string `json:"-"`                   // see SiteCopy
}

// ProtectionWithinSite is the protection against the loss of one node. It ignores the second site.
func (s *Service) ProtectionWithinSite() string { return cmp.Or(s.LocalProtection, s.Protection) }

// ReasonsWithinSite are the ProtectionReasons without the one about the remote replica.
func (s *Service) ReasonsWithinSite() []string {
	return slices.DeleteFunc(slices.Clone(s.ProtectionReasons), func(r string) bool { return r == ReasonSiteManual || s.Remote != nil && r == s.Remote.State })
}

// HasTooFewVoters reports whether the cluster is too small to fail over. That does not matter while all of its services
// run at another site.
func (s *Status) HasTooFewVoters() bool {
	return s.Cluster.Votes.Total > 0 && s.Cluster.Votes.Total < 3 && !s.IsStandbySite()
}

// IsStandbySite reports whether the cluster has services, and another site owns all of them.
func (s *Status) IsStandbySite() bool {
	return len(s.Services) > 0 && !slices.ContainsFunc(s.Services, func(v Service) bool { return v.State != StateAway })
}

// Serving is what a node of the site that holds a service reports about it.
type Serving struct {
	Node       string       `json:"node"` // that reports
	Quorum     bool         `json:"quorum"`
	State      string       `json:"state"`
	Protection string       `json:"protection"` // within that site
	Reasons    List[string] `json:"reasons"`
	Note       string       `json:"note"`

	Listens    List[string] `json:"listens,omitempty"` // as in Service; only from the active node
	ListensUDP List[string] `json:"listens_udp,omitempty"`

	DownMs    Millis `json:"down_ms,omitempty"`    // for how long it is known to have been down
	DownExact bool   `json:"down_exact,omitempty"` // the start of that outage was observed

	Unblock *Remedy `json:"unblock,omitempty"` // it is down, and this lets its site fail over normally
	Recover *Remedy `json:"recover,omitempty"` // it is down without quorum, and this node would accept recover

	NoForce string `json:"no_force,omitempty"` // it is down, and why a forced failover to this node would not start it
}

// NodeSetup is what has to be equal on all nodes of a service, as one node has it.
type NodeSetup struct {
	Users   map[string]string `json:"users,omitempty"`   // "uid:gid" by account
	Files   map[string]string `json:"files,omitempty"`   // the beginning of the digest of each of same_files
	Missing List[string]      `json:"missing,omitempty"` // programs, users and directories; only with SiteQuery.Fresh
}

// ResyncProgress is how far a first copy or a resync is. Its total grows while files are still being listed.
type ResyncProgress struct {
	DoneBytes  int64  `json:"done_bytes"`
	TotalBytes int64  `json:"total_bytes"`
	RateBytes  int64  `json:"rate_bytes"` // per second
	EtaMs      Millis `json:"eta_ms"`     // -1: unknown

	LaterVolumes int `json:"later_volumes,omitempty"` // see Copy
}

// Percent is the share that is done. It is below 100 while the resync lasts.
func (p *ResyncProgress) Percent() int64 { return min(99, 100*p.DoneBytes/max(p.TotalBytes, 1)) }

// ClockOffset is the wall clock of a node of the other site minus that of the node that answers.
type ClockOffset struct {
	OffsetMs Millis `json:"offset_ms"`
	ErrorMs  Millis `json:"error_ms"` // the most by which OffsetMs can be wrong
}

// Significant says that the clocks certainly differ by more than a second.
func (c *ClockOffset) Significant() bool { return c.OffsetMs.D().Abs()-c.ErrorMs.D() > time.Second }

// Text is "10 min ahead of" or "3 s behind".
func (c *ClockOffset) Text() string {
	if d := c.OffsetMs.D().Round(time.Second); d < 0 {
		return human.Duration(d.Abs()) + " behind"
	}
	return human.Duration(c.OffsetMs.D().Round(time.Second)) + " ahead of"
}

// Inconclusive reports whether the service is down only as far as a node without a quorum can see.
// It may still be running on a node that the reporting node cannot reach.
func (s *Serving) Inconclusive() bool { return s != nil && s.Protection == Down && !s.Quorum }
