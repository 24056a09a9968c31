package journal

// Lineage changes with every Cut and Reset, and survives a restart.
func (j *Journal) Lineage() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.lineage
}
