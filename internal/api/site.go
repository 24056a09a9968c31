package api

import "encoding/json"

// SiteMoveRequest changes which site serves a service.
type SiteMoveRequest struct {
	Order
	Service     string       `json:"service" doc:"Service name."`
	All         bool         `json:"all" doc:"All services that have two sites."`
	To          string       `json:"to" doc:"Target site. Defaults to the site that does not own the service."`
	VerifiedOff List[string] `json:"verified_off" doc:"Sites, or 'arbiter', that you have verified are powered off."`
	// AcceptLoss lets a service move to a replica that is not known to have every acknowledged write.
	AcceptLoss bool `json:"accept_loss,omitempty" doc:"Move the service even if the replica may be missing acknowledged writes."`
	// ConcededTerm is SiteLock.ConcededTerm of the other site, as the operator has just read it there. For a claim.
	ConcededTerm string `json:"conceded_term,omitempty" doc:"Claim only: the code that 'hanode site status' shows at the other site."`
	// KeepStopped is set by the rollback of a group's move.
	KeepStopped bool `json:"keep_stopped,omitempty" doc:"Move a group even if some of its services are stopped at the target site. They stay stopped."`
}

// States of a service that has two sites, as one of them sees it.
const (
	SiteHere        = "here"
	SiteAway        = "away"
	SiteMoving      = "moving"
	SiteUnconfirmed = "unconfirmed" // this site was off, and nobody has told it who holds the service
)

// SiteService says which site holds a service, and what the loss of that site would mean.
type SiteService struct {
	Name     string       `json:"name"`
	State    string       `json:"state"` // see SiteHere
	Holder   string       `json:"holder"`
	Home     string       `json:"home"`  // its first site, where a failback leads
	Other    string       `json:"other"` // the site that does not hold it
	Active   string       `json:"active"`
	Term     uint64       `json:"term"`
	Failover string       `json:"failover"`          // manual, automatic
	LossMs   Millis       `json:"possible_loss_ms"`  // if Holder were lost now; -1: not known
	IfLost   string       `json:"if_lost"`           // what happens then, for people
	Outlook  Outlook      `json:"outlook,omitempty"` // absent from older daemons: see EffectiveOutlook
	Notes    List[string] `json:"notes"`

	Group        string       `json:"group,omitempty"`         // with which it moves between the sites
	GroupMembers List[string] `json:"group_members,omitempty"` // in start order
	NoVolumes    bool         `json:"no_volumes,omitempty"`
	LosesMemory  bool         `json:"loses_memory,omitempty"`   // a move between the sites also loses its memory regions, whatever LossMs says
	ImageCacheMs Millis       `json:"image_cache_ms,omitempty"` // the part of LossMs that is an estimate for unsynced writes in the cache of an image

	Serving      *Serving     `json:"serving,omitempty"`       // absent if no node of Holder has reported it
	Unheld       bool         `json:"unheld,omitempty"`        // each site takes the other one for the holder
	NotAutomatic string       `json:"not_automatic,omitempty"` // why Other would not take over automatically although the spec says so
	Differences  List[string] `json:"differences,omitempty"`   // in users, groups and same_files between its nodes
	NotCompared  List[string] `json:"not_compared,omitempty"`  // sites that have not reported those
	Remedy       *Remedy      `json:"remedy,omitempty"`        // it is down, or may be; status also knows remedies within one site
	Setup        *NodeSetup   `json:"setup,omitempty"`         // only with SiteQuery.Local
	Lock         *SiteLock    `json:"lock,omitempty"`          // nil: the node runs a version that does not report it

	Refused string `json:"-"` // the note that says why Remedy is nil although a replica is usable
}

// Unit names what a site command moves: the service's group, or else the service.
func (s *SiteService) Unit() string {
	if s.Group != "" {
		return s.Group
	}
	return s.Name
}

// SiteRequest is an order about another site.
type SiteRequest struct {
	Order
	Site  string `json:"site" doc:"Invite and remove only: the name of the other site."`
	Token string `json:"token" doc:"Join only: the token."`
	Name  string `json:"name" doc:"Site remove only: remove just this remote node."`
	TTLMs Millis `json:"ttl_ms" doc:"Invite only: how long the token is valid."`

	GoneForGood bool `json:"gone_for_good" doc:"Site remove only: confirms that the site will never run again with its current data."`
}

// SiteQuery asks for the other sites.
type SiteQuery struct {
	Local bool `json:"local" doc:"Report only what this node knows."`
	Fresh bool `json:"fresh" doc:"With 'local': read users, programs and 'same_files' again."`
	// Replica names a service: the answer is then only the asked node's replica of it. Older versions ignore this.
	Replica  string `json:"replica,omitempty" doc:"With 'local': report only this node's replica of the named service."`
	Claimant string `json:"claimant,omitempty" doc:"Show the concession codes for the daemon with this ID, which 'hanode site claim' reports at the other site."`
}

// SiteStatus is what is known of other sites.
type SiteStatus struct {
	At       Time              `json:"at"`
	Node     string            `json:"node"`
	Site     string            `json:"site"` // of the node that answers
	Services List[SiteService] `json:"services"`
	Links    List[SiteLink]    `json:"links"`
	Copies   List[SiteCopy]    `json:"copies"`
	SetAside List[SiteAside]   `json:"set_aside"`
	Next     List[string]      `json:"next"`

	NoQuorumMs Millis          `json:"no_quorum_ms,omitempty"` // for how long the node that answers has had no quorum
	Replica    json.RawMessage `json:"replica,omitempty"`      // a loss.Replica, for other nodes: see SiteQuery
	Host       *SiteHost       `json:"host,omitempty"`         // for other nodes; absent if no service restricts its placement
}

// SiteHost is what decides whether further services fit on a node.
type SiteHost struct {
	Capacity int                 `json:"capacity"`
	Running  List[SitePlacement] `json:"running"` // or about to start on it
	Away     List[SitePlacement] `json:"away"`    // that its site could take over, in the sequence of its log
}

// SitePlacement has the spec keys that restrict where a service runs.
type SitePlacement struct {
	Name     string       `json:"name"`
	Run      string       `json:"run"`
	Group    string       `json:"group,omitempty"`
	Nodes    List[string] `json:"nodes"`
	Load     int          `json:"load,omitempty"`
	Priority int          `json:"priority,omitempty"`
	Requires List[string] `json:"requires,omitempty"`
	Apart    List[string] `json:"apart,omitempty"`
}

// SiteAside is a set of operations that one node alone had when the service went on elsewhere.
type SiteAside struct {
	Service        string `json:"service"`
	Site           string `json:"site"`
	Node           string `json:"node"`
	Set            string `json:"set"`
	Epoch          uint64 `json:"epoch"`           // in which they were written
	Operations     int64  `json:"operations"`      // that the set keeps
	LostOperations int64  `json:"lost_operations"` // earlier ones that the journal no longer had
	Bytes          int64  `json:"bytes"`
	SpanMs         Millis `json:"span_ms"` // from the first to the last
}

// SiteLink is the asked node's connection with one node of another site.
type SiteLink struct {
	Site    string `json:"site"`
	Cluster string `json:"cluster"`
	Guest   string `json:"guest"` // that node
	State   string `json:"state"` // connected, one-way, silent, removed, new
	HeardMs Millis `json:"heard_ms"`
	Version string `json:"version"`
	Why     string `json:"why"`

	Clock *ClockOffset `json:"clock,omitempty"` // as last measured; absent: never
}

// SiteCopy is a copy of a service's data at another site.
type SiteCopy struct {
	Service   string          `json:"service"`
	From      string          `json:"from"`   // the site where the service is
	Site      string          `json:"site"`   // where the copy is,
	Node      string          `json:"node"`   // on this node
	State     string          `json:"state"`  // follows, behind, resync, away, unknown
	Fed       bool            `json:"fed"`    // by its own word it gets data now, from the active or from a neighbour
	AgeMs     Millis          `json:"age_ms"` // everything that was acknowledged up to so long ago is in it; -1: not known
	LagBytes  int64           `json:"lag_bytes"`
	LagOps    int64           `json:"lag_operations"`
	MaxLagMs  Millis          `json:"max_lag_ms"`
	Paths     List[string]    `json:"paths"` // on the node that has it
	Position  Position        `json:"position"`
	WriteRate int64           `json:"write_rate"`          // bytes a second that the service writes
	LineRate  int64           `json:"line_rate"`           // bytes a second that reach this copy
	Unable    string          `json:"unable"`              // why its node could not take the service; "": it could
	NotReady  string          `json:"not_ready,omitempty"` // what its node is missing for a start, such as a program or a free port
	SetAside  List[SiteAside] `json:"set_aside,omitempty"`
	Why       string          `json:"why"`

	LagKnown  bool            `json:"lag_known"`            // false: LagBytes and LagOps are only lower bounds
	NoVolumes bool            `json:"no_volumes,omitempty"` // the service has nothing to replicate, and only Unable and Silent matter
	Held      bool            `json:"held,omitempty"`       // see Copy
	Silent    bool            `json:"silent,omitempty"`     // its node did not answer
	Progress  *ResyncProgress `json:"progress,omitempty"`   // of a first copy or resync, once it is measured

	Distrusted bool `json:"distrusted,omitempty"` // it was restored or changed outside hanode

	VerifyFailed string `json:"verify_failed,omitempty"` // why a start would probably fail; a failover is still attempted

	Planned  bool   `json:"planned,omitempty"`  // capacity, requires and apart place the service on this node
	Unplaced string `json:"unplaced,omitempty"` // why no node could run the service if all services of its site failed over
}
