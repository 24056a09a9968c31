package journal

// mostKept bounds the segments that Keep adds: each has an open file.
const mostKept = 1024

// keeping is what a journal holds beyond Limits.Size for copies at another site.
type keeping struct {
	after uint64 // they may lack the records after this one
	most  int64  // bytes that may be kept for them
	bytes int64  // ... and that are, as of the last Release
}

// Keep makes Release spare the records after a sequence, in at most so many bytes beyond
// Limits.Size. The oldest go first when there are more, or when the disk is full. What is kept does
// not count towards Limits.Max, so it never makes an Append fail.
func (j *Journal) Keep(after uint64, most int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.keep.after, j.keep.most = after, min(most, mostKept*j.lim.Segment)
}

// Kept is how many bytes the journal takes beyond Limits.Size.
func (j *Journal) Kept() int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.oversize()
}

// oversize is Kept with mu held.
func (j *Journal) oversize() int64 {
	return max(int64(len(j.segs)+len(j.spares))*j.lim.Segment-j.lim.Size, 0)
}

// keepsOldest says whether Keep spares the oldest segment. mu is held.
func (j *Journal) keepsOldest() bool {
	return len(j.segs) > 1 && !j.tight && j.segs[1].base.Seq > j.keep.after && j.oversize() <= j.keep.most
}

// findKept counts, at Open, the segments that Release has spared in the previous run.
func (j *Journal) findKept() {
	for _, s := range j.segs[1:] {
		if s.base.Seq <= j.slots.before {
			j.keep.bytes = min(j.keep.bytes+j.lim.Segment, j.oversize())
		}
	}
}
