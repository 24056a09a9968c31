// Package loss answers one question for every command and every automatic repair: what is permanently
// lost if these replicas of a service are deleted, overwritten, made inconsistent or removed from the
// cluster? It is pure: no I/O, no clock, no goroutine.
//
// Only a replica that has reported its own state is evidence that data exists. An open port, or a
// holder named in the log, is not.
package loss

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/native"
)

// Inventory lists the replicas of one service at both sites, reachable or not.
type Inventory struct {
	Service  string
	Replicas []Replica
	// NeverStarted: the log shows that the service has never run, so no write was ever acknowledged.
	NeverStarted bool
}

// Replica is the data of one service on one node. Node names are unique across both sites.
type Replica struct {
	Site string `json:"site"`
	Node string `json:"node"`

	// Reachable: the replica has reported its state. If not, Why gives the reason, and only Site,
	// Node, InSync, Holder, Native, Unsaved and Divergent are meaningful.
	Reachable bool   `json:"reachable"`
	Why       string `json:"why,omitempty"`

	HasData    bool `json:"has_data"`
	Consistent bool `json:"consistent"`
	// Preserved: a repair is in progress, but the state from before it can still be promoted.
	// Origin, History and Position then describe that state.
	Preserved bool `json:"preserved,omitempty"`
	// Released: an operator has given up this data. It can be overwritten at any moment, so it is no evidence.
	Released bool `json:"released,omitempty"`
	// Distrusted: why it is not what its node last stored. It is then no evidence either, and only force promotes it.
	Distrusted string `json:"distrusted,omitempty"`
	// Damaged: it is inconsistent although no repair has begun, and its files may contain operations up to this position.
	Damaged *cluster.Position `json:"damaged,omitempty"`
	// Reached is the position in its receipt, if it is behind that or cannot be opened. Its files may still contain those operations.
	Reached cluster.Position `json:"reached,omitzero"`
	// Filled names the volumes that contain files. Only the gate and Start use it.
	Filled []string `json:"filled,omitempty"`
	// Adopted lists the volumes with files that no operation has created.
	Adopted []Adoption `json:"adopted,omitempty"`

	Origin   string              `json:"origin,omitempty"`
	History  replication.History `json:"history,omitempty"`
	Position cluster.Position    `json:"position"` // of the last operation
	// NoHistory: the replica reported only a position, as older versions do. Origin is unknown too.
	NoHistory bool `json:"no_history,omitempty"`
	// JournalFrom is the first sequence that the journal still has; 0: unknown.
	JournalFrom uint64 `json:"journal_from,omitempty"`

	Peer native.Peer `json:"peer,omitzero"` // for the driver of a database; the loss rule does not use it

	Active    bool `json:"active,omitempty"`    // its volume server accepts writes, so Position may have advanced
	Following bool `json:"following,omitempty"` // it receives the active's stream now

	// InSync: the log of the site that holds the service guarantees that this replica has every
	// acknowledged write. For a reachable replica it must come from a log that is known to be current.
	InSync bool `json:"in_sync,omitempty"`
	// Unconfirmed: its site does not know whether the other site has served since. InSync then
	// proves nothing about replicas at the other site.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	Holder      bool `json:"holder,omitempty"` // the log names it as the last active; never used as evidence
	// WaitsFor lists the replicas for which the active node of a pinned service still waits. It can stop waiting
	// without a log entry, so this is evidence only for a planned move, which that node checks again.
	WaitsFor []string `json:"waits_for,omitempty"`

	// Native: a database replicates this data itself. It has no history to compare, so only Active and InSync are evidence.
	Native bool `json:"native,omitempty"`
	// Unsaved: why a database that is not active may have commits that no primary sent to it, and that it has not saved yet.
	Unsaved string `json:"unsaved,omitempty"`
	// Drains lists the standbys of a database in mode async that a planned move brings up to date before it proceeds.
	Drains []string `json:"drains,omitempty"`

	Divergent []DivergentSet `json:"divergent,omitempty"`

	Disks []Disk `json:"disks,omitempty"` // of each volume; none: unknown
}

// Adoption is a volume that entered the service with existing files. Another replica has them only if it shares a record of a later epoch.
type Adoption struct {
	Volume string        `json:"volume"`
	After  cluster.Epoch `json:"after"`
}

// Disk is the file system that holds a volume.
type Disk struct {
	Device    uint64 `json:"device"` // the same for volumes that share a file system
	SizeBytes int64  `json:"size_bytes"`
	FreeBytes int64  `json:"free_bytes"`
}

// DivergentSet is a saved set of writes that the service's history does not contain. That of a database has only a Name, which is its path.
type DivergentSet struct {
	Name       string           `json:"name"`
	Last       cluster.Position `json:"last"`
	Operations uint64           `json:"operations"`
}

// Usable reports whether the replica is known to have data that can be promoted.
func (r *Replica) Usable() bool { return r.Reachable && r.HasData && (r.Consistent || r.Preserved) }

// IsPinnedWithStandby reports whether the action affects this active replica of a pinned service, but not a standby that is still in sync.
// A switchover then makes the action safe.
func (r *Replica) IsPinnedWithStandby(act *Action) bool {
	return slices.Contains(act.Nodes, r.Node) && slices.ContainsFunc(r.WaitsFor, func(n string) bool { return !slices.Contains(act.Nodes, n) })
}

// Find returns the replica on a node, or nil.
func (inv *Inventory) Find(node string) *Replica {
	if i := slices.IndexFunc(inv.Replicas, func(r Replica) bool { return r.Node == node }); i >= 0 {
		return &inv.Replicas[i]
	}
	return nil
}

// NodesAt names the nodes that have a replica at a site.
func (inv *Inventory) NodesAt(site string) (nodes []string) {
	for i := range inv.Replicas {
		if inv.Replicas[i].Site == site {
			nodes = append(nodes, inv.Replicas[i].Node)
		}
	}
	return nodes
}

// Kind is what an action does to a replica.
type Kind uint8

const (
	Delete     Kind = iota + 1 // its files and journal are deleted; its divergent sets stay
	Overwrite                  // it is made equal to Action.Source; its divergent sets stay
	Invalidate                 // it is marked inconsistent, and cannot be promoted until a resync ends
	Remove                     // it leaves the cluster, together with its divergent sets
)

// Action is something that is about to be done to one or more replicas.
type Action struct {
	Kind   Kind
	Nodes  []string // nodes without a replica in the inventory are ignored
	Source string   // Overwrite: the node whose data the replicas receive
	// Preserve: the present state stays promotable until the repair is complete (Overwrite, Invalidate).
	Preserve bool
	// SaveDivergent: operations that the source lacks are saved as a divergent set first (Overwrite).
	// That works only if Replica.JournalFrom reaches back to them.
	SaveDivergent bool
	// Promotion: the replicas are only passed over. An unreachable one is assessed again when it returns.
	Promotion bool
}

// Verdict classifies an answer. The zero value is Unknown, so an answer that nobody computed is not safe.
type Verdict uint8

const (
	Unknown Verdict = iota // data may be lost; replicas that could not be examined would decide it
	Nothing                // a reachable replica proves that nothing is lost, or there is no data
	Lost                   // data that exists nowhere else is lost
)

func (v Verdict) String() string { return [...]string{"unknown", "nothing", "lost"}[v] }

// Answer is what an action would lose.
type Answer struct {
	Service string
	Verdict Verdict

	Proof      []string // reachable replicas that have the data of the affected ones
	Losses     []Loss   // data that no remaining reachable replica has
	Operations uint64   // in Losses; an operation that several replicas have is counted once
	Saved      uint64   // operations that leave the history but are kept as a divergent set
	Unexamined []string // replicas that are unreachable or cannot be compared; with Unknown they are the cause

	// Abandoned lists unreachable replicas that are removed, and that may still have writes which an earlier promotion gave up.
	// That loss was accepted then and does not affect Verdict, but those writes can no longer become a divergent set.
	Abandoned []string
	// Unchecked lists the nodes that are given up without being compared, although Verdict is Nothing. The current data is safe,
	// so the action needs no confirmation, but a plan cannot rule out that older data is lost.
	Unchecked []string

	// SitesWithoutReplica have a usable replica now, and are not known to have one during or after
	// the action. That is a loss of redundancy and does not affect Verdict.
	SitesWithoutReplica []string

	// Sentence is the text for "At risk". It has no final period.
	Sentence string
	// WhySafe is the reason within Sentence, if Verdict is Nothing.
	WhySafe string
}

// Safe reports whether the action is proven to lose nothing.
func (a Answer) Safe() bool { return a.Verdict == Nothing }

// Loss is the data that one affected replica has and no remaining reachable replica has.
type Loss struct {
	Node       string
	Operations uint64
	From, To   uint64 // the sequences between which those operations lie

	OnlyConsistent bool           // no usable replica remains
	Unrelated      bool           // no remaining replica shares any history with it
	Inconsistent   bool           // the affected replica cannot be promoted either
	Adopted        []string       // volumes whose adopted files no remaining replica has received
	Divergent      []DivergentSet // saved sets that exist nowhere else
}

// Assess answers what an action would permanently lose.
//
// An affected replica that is reachable is compared with the remaining ones through origin and history.
// One that is unreachable is covered by a reachable replica that is active or in sync, because that
// replica has every acknowledged write that a forced promotion or site failover has not already given up.
func Assess(inv Inventory, act Action) Answer {
	s := assessment{inv: &inv, act: &act, answer: Answer{Service: inv.Service}}
	for i := range inv.Replicas {
		if r := &inv.Replicas[i]; slices.Contains(act.Nodes, r.Node) {
			s.affected = append(s.affected, r)
		} else {
			s.remaining = append(s.remaining, r)
		}
	}
	for _, r := range s.affected {
		if r.Native {
			s.examineNative(r)
		} else if r.Reachable {
			s.examine(r)
		} else {
			s.infer(r)
		}
	}
	s.conclude()
	return s.answer
}
