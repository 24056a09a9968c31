package claim

import "slices"

// Label says whether clients may rely on the writes in a divergent set.
type Label struct{ level int }

const (
	possiblyAcknowledged = iota
	neverSynced
	neverAcknowledged
)

// labelNames are the values of the JSON key "label".
var labelNames = []string{possiblyAcknowledged: "some possibly acknowledged", neverSynced: "never fsynced", neverAcknowledged: "never acknowledged"}

func (l Label) String() string { return labelNames[l.level] }

// MayBeAcknowledged reports whether the system call of a write in the set may have returned.
func (l Label) MayBeAcknowledged() bool { return l.level < neverAcknowledged }

// MayBeSynced reports whether an fsync may have returned for a write in the set.
func (l Label) MayBeSynced() bool { return l.level < neverSynced }

// And is the label of two sets together.
func (l Label) And(other Label) Label { return Label{min(l.level, other.level)} }

// ReportedLabel reads a label that another node has built. Older versions send none.
func ReportedLabel(name string) Label {
	return Label{max(slices.Index(labelNames, name), possiblyAcknowledged)}
}

// DivergentSet is what the replication history proves about the replica that was promoted instead of the one with the set (D22).
type DivergentSet struct {
	SuccessorHadAcknowledged Fact // every write whose system call had returned
	SuccessorHadSynced       Fact // every write for which an fsync had returned
}

// Label accepts only current facts.
func (e DivergentSet) Label() Label {
	switch {
	case e.SuccessorHadAcknowledged.proven():
		return Label{neverAcknowledged}
	case e.SuccessorHadSynced.proven():
		return Label{neverSynced}
	}
	return Label{}
}
