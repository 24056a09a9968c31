package cluster

import "time"

// What the log says of a service's data, and what a copy of it says of itself. Whoever decides, the data path and the screens use these types, and daemons and volume
// servers exchange them as JSON.

// Run is one incarnation of a member.
type Run struct {
	Member MemberNo    `json:"member"`
	Inc    Incarnation `json:"inc"`
}

// Peer is a node of a service with its admitted run.
type Peer struct {
	Run
	ID     NodeID `json:"id"`
	Name   string `json:"name"`
	Serial string `json:"serial,omitempty"` // of its newest certificate, which is accepted although it has expired
	Remote bool   `json:"remote,omitempty"` // a guest of another site: nobody waits for its copy
	Far    *Far   `json:"far,omitempty"`    // how that copy is made; nil: without bounds
}

// Far is what volume servers are told of a copy at another site.
type Far struct {
	Site     string        `json:"site"`
	MaxLag   time.Duration `json:"max_lag"` // there is an alarm where the copy is older
	MaxRate  int64         `json:"max_rate,omitempty"`
	Compress bool          `json:"compress,omitempty"`
	Slow     bool          `json:"slow,omitempty"` // ... and before, writers are slowed
}

// FarOf is what a remote block says; nil: nothing does.
func FarOf(r *RemoteSpec) *Far {
	if r == nil {
		return nil
	}
	return &Far{Site: r.Site, MaxLag: r.MaxLag, MaxRate: r.MaxRate, Compress: r.Compress, Slow: r.OnLag == "slow"}
}

// Facts is what the log says of a service's data, as the daemon of this member has applied it.
type Facts struct {
	Epoch      Epoch         `json:"epoch"`
	Grant      Epoch         `json:"grant"`            // with which the present tenure began: a Bump raises Epoch and leaves Grant
	Closed     Epoch         `json:"closed,omitempty"` // up to which this member has promised, if that is Epoch or later: it accepts nothing of these any more
	Gen        Generation    `json:"gen"`
	Holder     Run           `json:"holder"`
	InSync     MemberSet     `json:"in_sync"`
	Sticky     bool          `json:"sticky,omitempty"`      // the active stays without the witness
	Alone      Generation    `json:"alone,omitempty"`       // of the state in which this active goes on alone; 0: it does not
	Rebooted   bool          `json:"rebooted,omitempty"`    // this member's host was rebooted since it was in sync
	Forced     Epoch         `json:"forced,omitempty"`      // the last epoch that an operator forced
	Peers      []Peer        `json:"peers"`                 // the service's nodes that the log has admitted
	ResyncRate int64         `json:"resync_rate,omitempty"` // bytes/s; 0: adaptive
	Compress   bool          `json:"compress,omitempty"`    // what goes to other copies
	MaxLag     time.Duration `json:"max_lag,omitempty"`     // of the volumes in mode async; 0: there are none
	DiskHung   time.Duration `json:"disk_hung,omitempty"`   // after which a call on the active node's disk counts as hung; 0: the server's default
	ProbeDisk  bool          `json:"probe_disk,omitempty"`  // the active node's disk is stalled, so a standby tests its own
	LogTime    int64         `json:"log_time"`              // wall clock of the newest entry, ms: certificates are not judged by an earlier one

	Rewind   PendingRewind `json:"rewind,omitzero"`
	Archived bool          `json:"archived,omitempty"` // the service has a rewind block, so its replicas may receive a patch
	Bulk     bool          `json:"bulk,omitempty"`     // no member can be downgraded to a version that cannot read detached records (D18)

	LeaveFree bool  `json:"leave_free,omitempty"` // an archive or a rewind needs the free space on the journal's disk
	MinFree   int64 `json:"min_free,omitempty"`   // of the rewind block; 0: a tenth of the file system

	Away     bool    `json:"away,omitempty"`      // this site has released the ticket, or the other site holds it
	Source   *Source `json:"source,omitempty"`    // what the other site's log says; the daemon adds it while Away
	HoldFrom Instant `json:"hold_from,omitempty"` // new writes wait from then on; 0: never
}

// Source is the other site, as a copy needs to know it while the service is away. Its numbers of
// members and services are those of the other site's log.
type Source struct {
	Cluster string    `json:"cluster"` // its id
	Site    string    `json:"site"`
	PKI     string    `json:"pki"` // directory of this node's certificate and key as a guest there
	No      ServiceNo `json:"no"`
	Self    Run       `json:"self"` // this node as a guest there
	Facts   Facts     `json:"facts"`
	Addrs   []string  `json:"addrs"` // of Facts.Holder
}

// Tenure is the one that the log names. Facts without a Grant (tests) name each epoch as one of its own.
func (f *Facts) Tenure() Tenure {
	if f.Grant == 0 {
		return Tenure{Grant: f.Epoch, Epoch: f.Epoch}
	}
	return Tenure{Grant: f.Grant, Epoch: f.Epoch}
}

// Inc is the admitted run of a member; 0: none.
func (f *Facts) Inc(m MemberNo) Incarnation {
	for i := range f.Peers {
		if f.Peers[i].Member == m {
			return f.Peers[i].Inc
		}
	}
	return 0
}

// Remote says whether a member is at another site: nobody waits for its copy.
func (f *Facts) Remote(m MemberNo) bool {
	for i := range f.Peers {
		if f.Peers[i].Member == m {
			return f.Peers[i].Remote
		}
	}
	return false
}

// Copy is what is seen of a copy of a service's data: on the active, of each follower; on every node, of its own.
type Copy struct {
	Member    MemberNo `json:"member"`
	Pos       Position `json:"pos"` // the last operation that it holds; of the own copy after a start: that is durable
	Durable   uint64   `json:"durable"`
	Good      bool     `json:"good"` // the own copy is consistent; a follower follows
	Connected bool     `json:"connected"`
	State     string   `json:"state"`      // all, catching-up, resync, away, ...
	WaitingMs int64    `json:"waiting_ms"` // for how long something has been waiting for it
	LagBytes  int64    `json:"lag_bytes"`
	LagOps    int64    `json:"lag_ops"`
	LagMs     int64    `json:"lag_ms"`           // age of the first operation that it lacks; at another site: how old it is at least
	Failed    string   `json:"failed,omitempty"` // it cannot hold more, and why
	Why       string   `json:"why,omitempty"`    // it does not follow now, in its own words
	Drop      string   `json:"drop,omitempty"`   // why a database must leave the in-sync set; it follows "the replica on NODE"
	Resync    *Resync  `json:"resync,omitempty"`
	Remote    bool     `json:"remote,omitempty"`     // at another site
	AgeMs     int64    `json:"age_ms,omitempty"`     // ... everything that was acknowledged up to so long ago is in it; -1: not known
	MaxLagMs  int64    `json:"max_lag_ms,omitempty"` // ... how old it may be; 0: the spec does not say
	SlowsTo   int64    `json:"slows_to,omitempty"`   // ... bytes/s to which writers are slowed for its sake
	WriteRate int64    `json:"write_rate,omitempty"` // ... bytes/s that were written lately
	LineRate  int64    `json:"line_rate,omitempty"`  // ... and that the copy took, before compression
}

// Resync is how far a comparison of trees has come.
type Resync struct {
	DoneBytes  int64         `json:"done_bytes"`
	TotalBytes int64         `json:"total_bytes"`
	Rate       int64         `json:"rate"` // bytes/s
	Left       time.Duration `json:"left"`
	Files      int64         `json:"files"`

	LaterVolumes int `json:"later_volumes,omitempty"` // not scanned yet, so TotalBytes omits them and Left is unknown
}

// CaughtUp says that a follower holds everything, durably, and that the active waits for it again (rule D6): it asks for InSync.
type CaughtUp struct {
	Run
	Epoch Epoch      `json:"epoch"`
	Gen   Generation `json:"gen"`
	// Part: something of the service's data waits for it, and something else has not caught up. It is not in sync, and may have to be given up.
	Part bool `json:"part,omitempty"`
}
