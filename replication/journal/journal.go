// Package journal is the durable, ordered log of the records of one service (docs/internals/replication.md): the bytes that the active
// sends are the bytes in its own journal and in the standby's. The package does not interpret an operation.
//
// What callers may rely on:
//
//   - Append has taken whole, contiguous records or nothing. After nil they are found again after the death of the process; after a nil Sync
//     they survive a power cut. A record whose Append or Sync failed may or may not be found.
//   - What Open finds is a prefix of what was appended, at least up to the last record of which Sync or Checkpoint returned nil.
//     If it cannot give that, it refuses: the error names file, offset and remedy.
//   - Room is there before it is needed: records go into segments that are allocated beforehand. An Append that finds no room
//     fails before it has written anything. Allocating does not reserve space on a thin device, or for an overwrite on a copy-on-write file system.
//   - After a failed write or Sync the journal is broken for good, in this process and, as far as a mark can be left, for the next one:
//     the kernel may have dropped dirty pages, and a later fdatasync may succeed without them.
//   - AppendBulk weakens one thing: the data of large writes can be read only until Discard lets it go (bulk.go).
//
// Why it is correct. A sector is written whole or not at all; no other order of writes between two syncs is relied on. A frame
// (frame.go) is believed only where it was written: it carries the random salt of its segment, the segment's number and its own offset. So
// neither old bytes of a recycled file nor bytes that a user put into a volume can be taken for records. Every frame says up to which sequence everything was
// durable when it was written. When Open meets a frame that is not whole, it reads on to the end: if a later frame, or the checkpoint, says that
// this place had been durable, it is damage; otherwise it is what a power cut leaves, and everything from there on goes. (Of the records of the very last
// Sync nothing says that they were durable until a frame, a Checkpoint or Close follows: damage to these, and a crash, look like a torn tail.)
//
// Nothing is overwritten. A cut, a reset and a restart after a torn tail begin a new segment, whose first frame names the segment before and the
// position after which it goes on; one sync of that frame makes the change, at once and whole. Segments that are not in this chain are removed.
package journal

import (
	"errors"
	"fmt"
	"sort"
	"sync"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal/disk"
)

// FS is where a journal lives.
type FS = disk.FS

// Limits are the sizes of a journal and whose it is.
type Limits struct {
	Cluster, Service string // written into every segment; another's is refused
	Size             int64  // journal_size: records are kept for others up to this much
	Segment          int64  // size of one file; 0: a 16th of Size, 8 to 64 MiB
	Max              int64  // an Append beyond this much is refused with ErrFull; 0: twice Size
	Bulk             Bulk
}

// withDefaults fills in what is 0 and checks the rest.
func (l Limits) withDefaults() (Limits, error) {
	if l.Segment == 0 {
		l.Segment = min(max(l.Size/16, 8<<20), 64<<20)
	}
	if l.Max == 0 {
		l.Max = 2 * l.Size
	}
	l.Bulk = l.Bulk.withDefaults()
	var errs []error
	if l.Bulk.Boot != "" && l.Bulk.SyncFiles == nil {
		errs = append(errs, errors.New("the bulk path requires a way to sync the files"))
	}
	if l.Segment < 2*headSize || l.Segment%headSize != 0 {
		errs = append(errs, fmt.Errorf("invalid segment size of %d bytes: must be a multiple of %d", l.Segment, headSize))
	}
	if l.Size < 2*l.Segment {
		errs = append(errs, fmt.Errorf("invalid journal size of %d bytes: must be at least %d (two segments)", l.Size, 2*l.Segment))
	}
	if l.Max < l.Size {
		errs = append(errs, fmt.Errorf("invalid maximum journal size of %d bytes: must be at least the journal size (%d)", l.Max, l.Size))
	}
	if len(l.Cluster) > maxOwner || len(l.Service) > maxOwner {
		errs = append(errs, fmt.Errorf("the cluster ID or service name is longer than %d bytes", maxOwner))
	}
	return l, errors.Join(errs...)
}

var (
	// ErrFull is the error of an Append beyond Limits.Max, or beyond what the disk has room for: what was journalled has not been applied or released.
	ErrFull = errors.New("the journal is full")
	// ErrBroken is the error of everything after a failed write or sync.
	ErrBroken = errors.New("the journal is unusable after an earlier disk error")
	// ErrClosed is the error of everything after Close.
	ErrClosed = errors.New("the journal is closed")
	// ErrGone is the error of a Read from where the journal no longer, or not yet, reaches, and of a Reader after a Cut or Reset.
	ErrGone = errors.New("the requested records are not in the journal")
)

// Journal is an open journal. Its methods may be called from several goroutines; records are appended in the order of the calls.
type Journal struct {
	dir string
	fs  FS
	lim Limits

	softLimit func(size int64) int64 // see LeaveFree
	attempts  int                    // to add the next segment; guarded by wmu

	wmu     sync.Mutex // held by whoever appends, cuts or resets
	head    []byte     // of the frame that is being written
	vec     [][]byte
	mark    disk.File  // see slab.go; nil: there is none
	ckmu    sync.Mutex // held by whoever writes the applied position; taken before wmu
	slots   *slots
	lineage uint64 // the newest segment that began with a cut or a reset

	mu      sync.Mutex
	cond    sync.Cond
	segs    []*segment // oldest first; the last one is appended to
	spares  []*segment // made, without a frame
	free    []*segment // released; their files may be used again
	making  bool
	nextNo  uint64
	last    cluster.Position
	durable uint64
	applied uint64
	cuts    uint64 // how often records were dropped: readers of before end
	more    int64  // bytes that are allowed beyond Limits.Max, until it is that small again
	tight   bool   // the disk had no room for another segment: one that only others may still want goes before its time
	keep    keeping
	bulk    bulk
	syncing bool
	broken  error
	need    chan struct{} // a segment was used up or released
}

// segment is one file.
type segment struct {
	no, salt uint64
	size     int64
	path     string
	f        disk.File
	base     cluster.Position // of the record before its first
	last     uint64           // its last record that counts
	end      int64            // where the next frame goes; 0: not read yet
	filled   int64            // the file is known to have been written up to here; see fill
	marks    []mark
	dirty    bool
	based    bool // its first frame is durable
	refs     int  // readers
	dropped  bool
}

// mark says that a frame whose first record is seq begins at off.
type mark struct {
	seq uint64
	off int64
}

// markEvery bounds the memory of an index: one mark for so many bytes.
const markEvery = 256 << 10

func (s *segment) mark(seq uint64, off int64) {
	if n := len(s.marks); n == 0 || off-s.marks[n-1].off >= markEvery {
		s.marks = append(s.marks, mark{seq, off})
	}
}

// Last is the position of the last record.
func (j *Journal) Last() cluster.Position {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.last
}

// First is the sequence of the oldest record kept; Last().Seq+1 if there is none.
func (j *Journal) First() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.segs[0].base.Seq + 1
}

// Durable is the sequence up to which everything survives a power cut.
func (j *Journal) Durable() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.durable
}

// Applied is the position of the last Checkpoint.
func (j *Journal) Applied() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.applied
}

// Size is how much the journal keeps for others. What neither they nor the files have may take twice as much (Limits.Max).
func (j *Journal) Size() int64 { return j.lim.Size }

// Beyond is about how many bytes the records after a sequence take.
func (j *Journal) Beyond(seq uint64) (n int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for i := len(j.segs) - 1; i >= 0 && j.segs[i].last > seq; i-- {
		n += j.segs[i].beyond(seq)
	}
	for i := 0; i < slabCount && j.bulk.lastStub > seq; i++ {
		if s := &j.bulk.slabs[i]; s.last > seq {
			n += int64(s.size)
		}
	}
	return n
}

// beyond looks the place of the next record up in the marks, and guesses between two of them.
func (s *segment) beyond(seq uint64) int64 {
	end := s.end
	if end == 0 {
		end = s.size
	}
	from, to := mark{s.base.Seq + 1, headSize + frameSize}, mark{s.last + 1, end}
	i := sort.Search(len(s.marks), func(i int) bool { return s.marks[i].seq > seq+1 })
	if i > 0 {
		from = s.marks[i-1]
	}
	if i < len(s.marks) {
		to = s.marks[i]
	}
	if seq >= from.seq {
		from.off += int64(float64(to.off-from.off) * float64(seq+1-from.seq) / float64(to.seq-from.seq))
	}
	return end - from.off
}

// Stretch allows another segment beyond Limits.Max: for a copy in a resync, which applies nothing before its end. The disk bounds it.
func (j *Journal) Stretch() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.more = max(0, int64(len(j.segs)+1)*j.lim.Segment-max(j.lim.Max, 2*j.lim.Segment))
}

// MaxAppend bounds the bytes of one Append.
func (j *Journal) MaxAppend() int { return int(j.lim.Segment - headSize - 2*frameSize) }

// Append adds whole records, the first of which is at first; they follow the last one without a gap. Checksums are not verified: whoever receives
// records from elsewhere has done that (replication.Check). After an error without ErrBroken nothing was written.
func (j *Journal) Append(first cluster.Position, b []byte) error {
	j.wmu.Lock()
	defer j.wmu.Unlock()
	last, err := j.contiguous(first, b)
	if err != nil || len(b) == 0 {
		return err
	}
	return j.append(first.Seq, last, b)
}

// contiguous verifies that b is what may follow and returns its last position.
func (j *Journal) contiguous(first cluster.Position, b []byte) (cluster.Position, error) {
	j.mu.Lock()
	last, err := j.last, j.broken
	j.mu.Unlock()
	if err != nil {
		return last, err
	}
	if len(b) > j.MaxAppend() {
		return last, fmt.Errorf("cannot append %d bytes to the journal: a segment holds at most %d", len(b), j.MaxAppend())
	}
	for at, n := 0, 0; at < len(b); n++ {
		h, err := replication.ParseHead(b[at:])
		switch {
		case err != nil:
			return last, fmt.Errorf("cannot append to the journal: invalid record at byte %d: %w", at, err)
		case h.Len > len(b)-at:
			return last, fmt.Errorf("cannot append to the journal: invalid record at byte %d: %w", at, replication.ErrShort)
		case n == 0 && h.Pos != first:
			return last, fmt.Errorf("cannot append to the journal: the first record is at %v, expected %v", h.Pos, first)
		case h.Pos.Seq != last.Seq+1 || h.Pos.Epoch < last.Epoch || h.Pos.Gen < last.Gen:
			return last, fmt.Errorf("cannot append to the journal: position %v cannot follow %v", h.Pos, last)
		}
		last, at = h.Pos, at+h.Len
	}
	return last, nil
}

// append writes one frame with the records in parts. wmu is held.
func (j *Journal) append(first uint64, last cluster.Position, parts ...[]byte) error {
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	j.mu.Lock()
	s, durable, err := j.segs[len(j.segs)-1], j.durable, j.broken
	based := s.based
	j.mu.Unlock()
	if err != nil {
		return err
	}
	if s.end+frameSize+int64(size) > s.size {
		if s, err = j.rotate(); err != nil {
			return err
		}
		based = false
	}
	f := frame{kind: records, len: size, first: first, last: last, durable: durable, based: based}
	f.encode(j.head, s, s.end)
	j.vec = append(append(j.vec[:0], j.head), parts...)
	if pad := padding(s.end, frameSize+int64(size)); len(pad) > 0 {
		j.vec = append(j.vec, pad)
	}
	if err = s.fill(s.end + frameSize + int64(size)); err == nil {
		err = s.f.WriteVec(j.vec, s.end)
	}
	clear(j.vec)
	if err != nil {
		return j.fail(fmt.Errorf("cannot append to the journal: %w", err))
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	s.mark(first, s.end)
	s.end += frameSize + int64(size)
	s.last, s.dirty = last.Seq, true
	j.last = last
	return nil
}

// rotate goes on in the next segment. wmu is held.
func (j *Journal) rotate() (*segment, error) {
	if j.awaitsReuse() {
		return nil, fmt.Errorf("cannot add a segment to the journal of %s: disk space is low: %w", j.lim.Service, ErrFull)
	}
	j.mu.Lock()
	held, most := int64(len(j.segs)+1)*j.lim.Segment, max(j.lim.Max, 2*j.lim.Segment)+j.more+j.keep.bytes
	j.mu.Unlock()
	if held > most {
		return nil, fmt.Errorf("cannot append to the journal of %s: %d MiB of records have not been applied or released yet: %w", j.lim.Service, held>>20, ErrFull)
	}
	s, err := j.take()
	if NoRoom(err) {
		j.mu.Lock()
		j.tight = true
		j.mu.Unlock()
		return nil, fmt.Errorf("cannot add a segment to the journal of %s: %w: %w", j.lim.Service, err, ErrFull)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot add a segment to the journal: %w", err)
	}
	j.mu.Lock()
	f := frame{kind: base, first: j.segs[len(j.segs)-1].no, last: j.last, durable: j.durable, applied: j.applied}
	j.mu.Unlock()
	if err := j.writeBase(s, &f); err != nil {
		return nil, err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.segs, j.attempts = append(j.segs, s), 0
	return s, nil
}

// writeBase writes the first frame of s.
func (j *Journal) writeBase(s *segment, f *frame) error {
	var b [frameSize]byte
	f.encode(b[:], s, headSize)
	if err := s.f.WriteVec([][]byte{b[:]}, headSize); err != nil {
		return j.fail(fmt.Errorf("cannot initialize a journal segment: %w", err))
	}
	s.base, s.last, s.end, s.dirty, s.marks = f.last, f.last.Seq, headSize+frameSize, true, nil
	return nil
}

// Sync makes everything durable that was appended before the call. Calls that meet while one is being carried out share the next one.
func (j *Journal) Sync() error { return j.SyncWith(j.lim.Bulk.SyncFiles) }

// syncTo is Sync up to a sequence, for which announceSync needed no checkpoint or got it. mu is held.
func (j *Journal) syncTo(want uint64) error {
	for j.durable < want || j.broken != nil {
		switch {
		case j.broken != nil:
			return j.broken
		case j.syncing:
			j.cond.Wait()
		default:
			if err := j.syncNow(); err != nil {
				return err
			}
		}
	}
	return nil
}

// syncNow carries a sync out. mu is held, and let go meanwhile.
func (j *Journal) syncNow() error {
	upto := j.last.Seq
	j.bulk.wanted = max(j.bulk.wanted, upto)
	err := j.flush(j.slabSyncs())
	if err == nil {
		j.durable = max(j.durable, upto)
	}
	return err
}

// flush runs the given syncs and those of the segments. mu is held, and released meanwhile. No other flush is running.
func (j *Journal) flush(syncs []func() error) error {
	j.syncing = true
	var buf [4]*segment
	dirty := buf[:0]
	for _, s := range j.segs {
		if s.dirty {
			s.dirty = false
			dirty = append(dirty, s)
		}
	}
	j.mu.Unlock()
	var err error
	for i := 0; i < len(syncs) && err == nil; i++ {
		err = syncs[i]()
	}
	for i := 0; i < len(dirty) && err == nil; i++ {
		err = dirty[i].f.Sync()
	}
	if err != nil {
		err = j.fail(fmt.Errorf("cannot sync the journal to disk: %w", err))
	}
	j.mu.Lock()
	if err == nil {
		for _, s := range dirty {
			s.based = true
		}
	}
	j.syncing = false
	j.cond.Broadcast()
	return err
}

// brokenName is the file whose presence says that this journal must not be used again.
const brokenName = "broken"

// fail makes the journal broken for good and returns the error of everything that follows.
func (j *Journal) fail(err error) error { return j.failWithMark(brokenName, err) }

func (j *Journal) failWithMark(name string, err error) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.broken == nil {
		j.broken = fmt.Errorf("%w: %w", ErrBroken, err)
		j.leaveMark(name, err)
		j.cond.Broadcast()
	}
	return j.broken
}

// leaveMark tells the next Open what happened. It may fail too: the disk is what failed.
func (j *Journal) leaveMark(name string, why error) {
	f, err := j.fs.Create(join(j.dir, name))
	if err != nil {
		return
	}
	defer f.Close()
	if f.WriteVec([][]byte{[]byte(why.Error() + "\n")}, 0) == nil && f.Sync() == nil {
		_ = j.fs.SyncDir(j.dir)
	}
}

// Close makes everything durable and closes the files. Run has returned before.
func (j *Journal) Close() error {
	j.ckmu.Lock()
	defer j.ckmu.Unlock()
	j.wmu.Lock()
	defer j.wmu.Unlock()
	err := j.syncAll()
	if err == nil && j.Durable() > j.slots.durable {
		err = j.checkpoint(j.Applied()) // says how far everything was durable
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.syncing {
		j.cond.Wait()
	}
	if j.broken == nil || !errors.Is(j.broken, ErrClosed) {
		for _, list := range [][]*segment{j.segs, j.spares, j.free} {
			for _, s := range list {
				s.dropped = true
				s.letGo()
			}
		}
		j.slots.f.Close()
		j.closeSlabs()
		j.broken = ErrClosed
	}
	return err
}

// letGo closes a dropped segment that nobody reads.
func (s *segment) letGo() {
	if s.dropped && s.refs == 0 && s.f != nil {
		s.f.Close()
		s.f = nil
	}
}
