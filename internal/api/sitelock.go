package api

// SiteLock is what one node knows of a service's lock at its own site. It tells the other site whether
// the service will start without an operator, and what a move would lose.
type SiteLock struct {
	Quorum       bool         `json:"quorum"`
	Resting      bool         `json:"resting"`     // the service is stopped or held at this site
	Candidates   List[string] `json:"candidates"`  // reachable nodes that the log would grant the service to
	LastActive   string       `json:"last_active"` // the node that holds the lock; "": none
	LastActiveUp bool         `json:"last_active_up"`
	Sticky       bool         `json:"sticky"`       // that node may be serving without the witness
	NeverServed  bool         `json:"never_served"` // no node was granted the service since it came to this site
	Release      *SiteRelease `json:"release,omitempty"`
	Released     bool         `json:"released"`      // this site has released the service, and has heard of no later term
	ConcededTerm string       `json:"conceded_term"` // the code for site claim at the other site; "": none
	PeerHeardMs  Millis       `json:"peer_heard_ms"` // since the other site last answered this node; -1: never

	Unbar    *Remedy  `json:"unbar,omitempty"`    // lets this node take the service from the other site
	Unlisted []string `json:"unlisted,omitempty"` // reachable in-sync nodes that the spec no longer lists

	Rewinding string `json:"rewinding,omitempty"` // the service, or a member of its group, whose rewind prevents a site switchover
}

// SiteRelease is how a term ended in a planned move: no write was acknowledged after Last.
type SiteRelease struct {
	Term uint64   `json:"term"`
	Last Position `json:"last"`
}
