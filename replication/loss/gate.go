package loss

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/replication"
)

// This file is the data gate (D23). A volume server asks it before its replica is promoted or overwritten, and before anything is left
// out of a divergent set. The evidence is what the replicas have recorded (D22). The current spec is never used.

// Receipt is how far a replica's journal has come. The node stores it outside the backing directory, so that it survives a restore of that directory.
type Receipt struct {
	Replica  string           `json:"replica"` // the ID of the replica
	Lineage  uint64           `json:"lineage"` // grows whenever the replica truncates its own journal
	Accepted cluster.Position `json:"accepted"`
	Synced   cluster.Position `json:"synced"`
}

// Contradicts reports whether a replica has lost operations since the receipt was written, without having given them up itself.
// cacheLost: a power failure or a remount explains the loss of those that were not synced.
func (r Receipt) Contradicts(found Receipt, cacheLost bool) bool {
	promised := r.Accepted
	if cacheLost {
		promised = r.Synced
	}
	truncated := found.Replica == r.Replica && found.Lineage > r.Lineage
	return !truncated && found.Accepted.Compare(promised) < 0
}

// Candidate is a replica that the log has selected for a promotion.
type Candidate struct {
	Grant  cluster.Epoch
	Forced cluster.Epoch // the last epoch that an operator forced

	Last       cluster.Epoch // of its last record
	Unproven   cluster.Epoch // the last epoch that it saw before its service was recreated, or it was found without a receipt
	CacheLost  bool          // it may be missing writes that were not synced
	Distrusted string        // why it is not what this node last stored; "": it is
}

// Promote returns what a candidate has of the writes that earlier tenures replicated, or an error if it must not be promoted.
func Promote(c Candidate) (replication.Guarantee, error) {
	switch {
	case c.Distrusted != "" && c.Forced != c.Grant:
		return replication.NoGuarantee, fmt.Errorf("this replica is not promoted automatically, because %s", c.Distrusted)
	case c.Last < c.Forced, c.Last <= c.Unproven, c.Grant-c.Last >= lock.ForkEpochs, ticket.TermOf(c.Last) != ticket.TermOf(c.Grant):
		return replication.NoGuarantee, nil // it was not selected from an in-sync set
	case c.CacheLost:
		return replication.AllSynced, nil
	}
	return replication.AllAcknowledged, nil
}

// NeedsNewGrant reports whether a Grant was made without knowledge of a remount, so that another one must record the loss (D21).
// openedIn is the latest Grant at the time when the remounted replica was opened.
func NeedsNewGrant(f *cluster.Facts, openedIn cluster.Epoch) bool {
	return openedIn == f.Grant && f.Forced != f.Grant
}

// WhyHeld returns why a replica must not be overwritten with the data of a source, or "" if it may be. For forced, see Follow.
func WhyHeld(r, source Replica, forced cluster.Epoch) string {
	replaced, received := replacedVolume(&r, &source), receivedVolume(&r, &source)
	switch {
	case r.Released, !r.Usable() && r.Damaged == nil && r.Reached.Seq == 0: // a repair has already passed the gate
		return ""
	case r.HasData && (missedAlteration(&r, &source) || missedAlteration(&source, &r)):
		return "the service was forced to start from a replica that had been changed outside hanode, so this one may have the only intact copy of some files"
	case r.Damaged != nil && !source.contains(*r.Damaged), !source.accountsFor(&r):
		return "it is damaged, and may have writes that the active node does not have"
	case replaced != "":
		return "it has the files of an earlier volume " + replaced + ", which was removed and then added again without them"
	case received != "":
		return "the active node never received the files with which volume " + received + " was added"
	case r.Damaged != nil && len(r.Adopted) == 0:
		return ""
	}
	switch a := Follow("", r, source, forced); {
	case a.Safe():
		return ""
	case len(a.Losses) > 0 && len(a.Losses[0].Adopted) > 0:
		return "the active node never received the files that were adopted or left here as volume " + strings.Join(a.Losses[0].Adopted, ", ")
	case len(a.Losses) == 0 || a.Losses[0].From <= 1:
		return "it shares no history with the active node"
	default:
		return fmt.Sprintf("it has %d operations that the active node does not have, and they cannot be saved as a divergent set because some are no longer in its journal", a.Operations)
	}
}

// WhyNeedsGate returns why a source must not send to a replica of an older version, or "". That replica would neither hold itself, nor
// store the mark of an altered turn for the replicas that follow it later.
func WhyNeedsGate(source replication.History) string {
	if source.AlteredAfter(0) {
		return "the service was forced to start from a replica that had been changed outside hanode, and its node runs an older version; upgrade that node"
	}
	return ""
}

// replacedVolume returns a volume in which r has files, although the source has recreated it since their last common record.
// If r has created or adopted that volume too, the other rules protect its files.
func replacedVolume(r, source *Replica) string {
	fork, _ := Shared(r, source)
	own := append(r.History.NewVolumesAfter(fork), unshared(r, fork)...)
	for _, name := range source.History.NewVolumesAfter(fork) {
		if fork > 0 && slices.Contains(r.Filled, name) && !slices.Contains(own, name) {
			return name
		}
	}
	return ""
}

// withFiles precedes the name of a volume in Turn.NewVolumes if it was added with files that no operation has created.
const withFiles = "+"

// NameVolumes returns Turn.NewVolumes for the promotion of r. fresh lists the volumes that begin empty or adopted.
func NameVolumes(r Replica, fresh []string) string {
	names := slices.Clone(fresh)
	if r.Position.Seq > 0 { // a replica without the first turn shares no history anyway
		for _, name := range unshared(&r, r.Position.Seq) {
			names = append(names, withFiles+name)
		}
	}
	return strings.Join(names, " ")
}

// receivedVolume returns a volume that was added with files in a turn that r has and the source does not. A divergent set cannot save
// those files. Replica.Adopted protects them only on the node that added them, and only until its next resync.
func receivedVolume(r, source *Replica) string {
	fork, _ := Shared(r, source)
	for _, name := range r.Filled {
		if fork > 0 && slices.Contains(r.History.NewVolumesAfter(fork), withFiles+name) && !slices.Contains(unshared(r, fork), name) {
			return name
		}
	}
	return ""
}

// Unmatched names the volumes in which r may have files that the source never had or has replaced, and that no divergent set can save.
func Unmatched(r, source Replica) []string {
	fork, _ := Shared(&r, &source)
	names := unshared(&r, fork)
	if fork == 0 {
		return names
	}
	for _, name := range r.History.NewVolumesAfter(fork) {
		if name, ok := strings.CutPrefix(name, withFiles); ok {
			add(&names, name)
		}
	}
	for _, name := range source.History.NewVolumesAfter(fork) {
		if !strings.HasPrefix(name, withFiles) {
			add(&names, name)
		}
	}
	return names
}

func (r *Replica) contains(p cluster.Position) bool {
	current := r.Active && r.Position.Epoch == p.Epoch && r.Position.Gen == p.Gen // it may have reported before it wrote p
	return current || p.Seq <= r.Position.Seq && r.History.Last(p.Seq) == p
}

// accountsFor reports whether r has every synced write that another replica could not save as a divergent set. The journal of a distrusted
// replica does not describe its files, so it can save none reliably.
func (r *Replica) accountsFor(other *Replica) bool {
	p := other.Reached
	if other.Distrusted != "" && other.Consistent && p.Compare(other.Position) <= 0 {
		if missing, known := Missing(other, r); known && missing == 0 {
			return true
		}
		p = other.Position
	}
	proven := r.contains(p)
	var before replication.Turn
	for _, turn := range r.History {
		// A receipt can be behind its replica, so every later promotion must have had all synced writes.
		promotion := turn.Epoch > max(p.Epoch, before.Epoch) && turn.Gen > before.Gen
		if promotion && (turn.Inherited < replication.AllSynced || !other.Reachable && before.Replicated < replication.AllSynced) {
			return p.Seq == 0
		}
		proven = proven || before.Epoch == p.Epoch && before.Gen == p.Gen && min(before.Replicated, turn.Inherited) >= replication.AllSynced
		before = turn
	}
	return proven || p.Seq == 0
}

// Tail describes the operations of a replica that its source does not have.
type Tail struct {
	From, To uint64
	// Excludes is the class of writes of which the tail is proven to contain none.
	Excludes replication.Guarantee
	// Discarded: an operator has given up this data.
	Discarded bool

	unsynced uint64 // bit N-1: no fsync on volume N has covered these operations
}

// TailOf judges the operations of r from a sequence on. It compares what was promised when they were written with what the source's
// history inherited where it continued without them. renumbered is the last epoch whose records have other volume numbers.
func TailOf(r, source Replica, from uint64, renumbered cluster.Epoch) Tail {
	t := Tail{From: from, To: r.Position.Seq, Discarded: r.Released}
	if fork, known := Shared(&r, &source); !known || fork == 0 || fork+1 != from {
		return t
	}
	next := len(source.History.Cut(from - 1))
	if next == len(source.History) || source.History[next].First != from || source.History[next].Epoch <= r.Position.Epoch {
		return t
	}
	if t.Excludes = source.History[next].Inherited; t.Excludes >= replication.AllSynced && r.History.Last(from).Epoch > renumbered {
		t.unsynced = ^uint64(0)
	}
	before := r.History.Last(from - 1)
	for _, turn := range r.History[len(r.History.Cut(from))-1:] {
		if turn.Epoch > before.Epoch && turn.Gen > before.Gen { // a replica that has missed a promotion was not in sync, whatever it recorded
			turn.Promise = replication.Promise{}
		}
		before.Epoch, before.Gen = turn.Epoch, turn.Gen
		t.Excludes, t.unsynced = min(t.Excludes, turn.Replicated), t.unsynced&turn.SyncVolumes
	}
	return t
}

// Unsynced reports whether it is proven that no fsync has covered the tail's operations on a volume.
func (t Tail) Unsynced(volume uint8) bool {
	return t.Excludes >= replication.AllSynced || t.unsynced>>(volume-1)&1 != 0
}

// MayOmit reports whether a divergent set may leave out files of a volume.
func (t Tail) MayOmit(volume uint8) bool { return t.Discarded || t.Unsynced(volume) }
