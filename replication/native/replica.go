package native

import (
	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/insync"
)

// Flag marks a primary that has continued without its standbys and without a quorum.
type Flag = insync.Flag

// Receipt is what a node remembers about its replica. It is stored outside the data directory, so that it reveals a directory that
// was replaced or restored. Its JSON keys are permanent.
type Receipt struct {
	Lifetime uint32        `json:"lifetime"` // state.Service.Files, which changes when the service is deleted
	Identity string        `json:"identity"`
	Tenure   cluster.Epoch `json:"tenure"` // the last one that the replica has led or followed
	Position Position      `json:"position"`

	Rewinding uint64 `json:"rewinding,omitempty"` // the Stored.Directory in which a rewind has begun, so that its files are not usable
	Standby   bool   `json:"standby,omitempty"`   // it has run as a standby, and hanode has not begun to promote it since
	Altered   bool   `json:"altered,omitempty"`   // the standby was promoted outside hanode
	Alone     Flag   `json:"alone,omitzero"`
}

// Replica is the evidence about a node's own replica.
type Replica struct {
	Self     cluster.MemberNo
	Lifetime uint32
	Facts    cluster.Facts
	Receipt  Receipt
	Stored   Stored
}

// Condition says whether a replica may be started and promoted.
type Condition uint8

const (
	Intact    Condition = iota
	Adoptable           // it becomes intact with a new receipt
	Missing
	Broken     // a rewind was interrupted
	Unmanaged  // hanode has not used this data
	NotPrimary // the service would begin with a standby of some other primary
	Altered    // the standby was promoted, or started as a primary, outside hanode
	Replaced   // it is another database than in the receipt
	Restored   // it is older than the receipt
	Restarted  // it is listed as in sync, but may have lost commits when it stopped
)

func (r *Replica) managed() bool { return r.Receipt.Identity != "" && r.Receipt.Lifetime == r.Lifetime }

// servedOutside reports whether a standby has run as a primary without hanode. Its history may look like the primary's, because that
// creates no timeline.
func (r *Replica) servedOutside() bool { return r.Receipt.Standby && r.Stored.Served }

// Judge returns the condition of a replica (N5).
func (r *Replica) Judge() Condition {
	only := r.Facts.InSync == cluster.SetOf(r.Self)
	forced := only && r.Facts.Forced != 0 && r.Facts.Forced >= r.Facts.Grant
	switch {
	case r.Stored.Empty:
		return Missing
	case r.Receipt.Rewinding != 0 && r.Receipt.Rewinding == r.Stored.Directory:
		return Broken
	case forced && (!r.managed() || r.Receipt.Tenure < r.Facts.Forced):
		return Adoptable
	case !r.managed() && !only:
		return Unmanaged
	case !r.managed() && r.Stored.Standby:
		return NotPrimary
	case !r.managed():
		return Adoptable
	case r.Stored.Identity != r.Receipt.Identity:
		return Replaced
	case r.Receipt.Altered:
		return Altered
	case !r.Stored.Reached:
		return Restored
	case r.servedOutside():
		return Altered
	case r.Stored.Restarted && r.Facts.InSync.Has(r.Self) && !forced:
		return Restarted
	}
	return Intact
}

// Resumes reports whether a replica stays a stopped primary until the next Grant. No other node has been granted the service since it served.
func (r *Replica) Resumes() bool {
	holder := r.Facts.Holder.Member
	return !r.Stored.Standby && (holder == r.Self || r.Facts.InSync == cluster.SetOf(r.Self))
}

// PrecedesForce reports whether another node was promoted by force since the replica last followed a primary (N7).
func (r *Replica) PrecedesForce() bool { return r.Facts.Forced > r.Receipt.Tenure }

// Unsaved returns why a replica that is not leading may have acknowledged commits that no failover has given up, or "".
func (r *Replica) Unsaved() string {
	switch {
	case r.Judge() == Altered, r.Judge() == Restored && r.servedOutside():
		return "it has run as a primary outside hanode"
	case r.PrecedesForce() && r.Facts.Holder.Member != r.Self && !r.Resumes():
		return "it has not followed a primary since the forced failover"
	}
	return ""
}

// Action is the next step toward following a primary.
type Action uint8

const (
	Wait     Action = iota // for the log, or for the primary
	Follow                 // stream from the primary
	Rewind                 // save the divergent writes, and then undo them
	Clone                  // replace the replica, which has nothing that the primary is missing
	SetAside               // clone, and keep the whole replica as divergent data
	Hold                   // only an operator may remove this data
)

// Rejoin decides how a replica follows a primary (N6 to N9).
func (r *Replica) Rejoin(c Comparison) Action {
	if c.Tenure == 0 || c.Tenure > r.Facts.Epoch || c.Tenure < r.Facts.Forced || c.Tenure < r.Receipt.Tenure && r.managed() {
		return Wait // this node's log does not know the primary's tenure, or that tenure is over
	}
	condition := r.Judge()
	action := r.repair(condition, c)
	if c.Counted || r.Facts.InSync.Has(r.Self) && (action != Follow || condition != Intact) {
		return Wait
	}
	return action
}

func (r *Replica) repair(condition Condition, c Comparison) Action {
	same := r.Stored.Identity == c.Identity
	switch condition {
	case Missing, Broken:
		return Clone
	case Unmanaged, Replaced, NotPrimary, Adoptable:
		if same && r.Stored.Standby && c.Relation == Behind && r.Facts.Forced == 0 {
			return Follow
		}
		return Hold
	}
	switch {
	// A forced promotion can reuse the number of a timeline, so the histories cannot be compared.
	case r.PrecedesForce(), condition == Altered, r.servedOutside(), c.Relation == Unrelated && same:
		return SetAside
	case !same:
		return Hold
	case c.Relation == Diverged:
		return Rewind
	case c.Relation == Gap:
		return Clone
	}
	return Follow
}
