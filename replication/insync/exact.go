package insync

// SameAtFork reports whether two replicas had the same files at their fork, so that their later changes are the only differences (D17).
//
// Equal histories do not prove that. A replica that is promoted after a power failure keeps writes that its journal has lost. Each replica therefore stores
// the first sequence number from which its files follow from the records alone (journal.State.ExactFrom). a and b are these numbers; 0 means unknown.
func SameAtFork(fork, a, b uint64) bool { return a != 0 && b != 0 && fork >= max(a, b) }
