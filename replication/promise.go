package replication

import (
	"slices"
	"strings"
)

// Guarantee names a class of writes that a replica is certain to have. The zero value claims nothing, and is what older versions record.
type Guarantee uint8

// The values are stored. Each includes the one before it.
const (
	NoGuarantee     Guarantee = 0
	AllSynced       Guarantee = 1 // every write for which an fsync has returned
	AllAcknowledged Guarantee = 2 // every write whose system call has returned
)

// Promise is what the active node records at the start of a turn (D22). Each replica stores it in its history.
type Promise struct {
	// Replicated is what the in-sync replicas have of this turn, according to the weakest mode of any volume.
	Replicated Guarantee `json:"replicated,omitempty"`
	// SyncVolumes has bit N-1 set if an fsync on volume N waits for the in-sync replicas. It covers the first 64 volumes.
	SyncVolumes uint64 `json:"sync_volumes,omitempty"`
	// Inherited is what the promoted replica had of the replicated writes of earlier tenures. Only the first turn of a tenure has it.
	Inherited Guarantee `json:"inherited,omitempty"`
	// Altered: a distrusted replica was promoted, so its files may not contain what the earlier turns wrote.
	Altered bool `json:"altered,omitempty"`
}

const markAltered = 1 << 16

// Mark returns the operation that begins the turn and carries its identifier and promise to the replicas.
func (t Turn) Mark() *Op {
	op := MarkOf(t.ID)
	op.Mode, op.Len = uint32(t.Replicated)|uint32(t.Inherited)<<8, int64(t.SyncVolumes)
	op.Data = []byte(t.NewVolumes)
	if t.Altered {
		op.Mode |= markAltered
	}
	return op
}

func turnOf(head Head, mark *Op) Turn {
	return Turn{Epoch: head.Pos.Epoch, Gen: head.Pos.Gen, First: head.Pos.Seq, ID: TurnID(mark.Off), NewVolumes: string(mark.Data),
		Promise: Promise{Replicated: Guarantee(mark.Mode), Inherited: Guarantee(mark.Mode >> 8), SyncVolumes: uint64(mark.Len),
			Altered: mark.Mode&markAltered != 0}}
}

// AlteredAfter reports whether a distrusted replica was promoted after a sequence number.
func (h History) AlteredAfter(seq uint64) bool {
	return slices.ContainsFunc(h, func(t Turn) bool { return t.Altered && t.First > seq })
}

// NewVolumesAfter names the volumes that began empty or adopted after a sequence number.
func (h History) NewVolumesAfter(seq uint64) (names []string) {
	for _, t := range h[len(h.Cut(seq)):] {
		names = append(names, strings.Fields(t.NewVolumes)...)
	}
	return names
}
