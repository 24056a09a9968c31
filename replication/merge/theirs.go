// Package merge decides what of a set that was put aside comes back into a volume. It is pure.
//
// Two sides went on from a fork: ours is the volume as it is now, theirs is the set. Their
// operations are sorted by file, and those on names are folded: each name had one file at the fork
// and has one at the end. Files that followed each other under a name form one change. A change is
// brought back as a whole or not at all.
//
// A change comes back by itself only if our side has touched none of its files and names, and if
// the result is a tree. Every other change is a collision, which a choice settles. Only the
// choices TakeTheirs and TakeNewer ever replace or remove something that our side wrote.
package merge

import (
	"github.com/hanode/hanode/replication"
)

// ID names a file. Files that were there at the fork have the same one on both sides.
type ID = replication.FileID

// Slot is a name in a directory.
type Slot struct {
	Dir  ID
	Name string
}

const (
	typeBits       = 0o170000
	typeDir        = 0o040000
	renameExchange = 2
	ownerOrMode    = replication.ValidMode | replication.ValidUID | replication.ValidGID
)

// TheirFile is a file that their operations touch.
type TheirFile struct {
	Born    bool // after the fork
	Dir     bool
	Records []int64 // where the operations on its content and attributes lie, in their order
	Count   int     // of all operations on it
	Last    int64   // the time of the last one
	edited  bool    // in more than its times

	// The caller fills these in from the listing of the set.
	Path   string // "": not known
	Size   int64
	Sized  bool  // the listing has its size
	Kept   bool  // the set has all that is needed to make it anew
	AtFork int64 // its change time at the fork; 0: see Theirs.Quiet
}

// Theirs is what a set did to one volume.
type Theirs struct {
	Files map[ID]*TheirFile
	// Quiet is a time before our side began. A file without AtFork that was changed later counts as
	// touched. With 0 all of them do.
	Quiet int64
	// Partial says that operations between the fork and the set are missing. All files count as
	// touched then, because the operations that are left do not fit our content.
	Partial bool

	slots map[Slot]*turn
}

// turn is which file a name had at the fork and has at the end; 0: none.
type turn struct{ base, end ID }

// NewTheirs returns a set without operations.
func NewTheirs() *Theirs { return &Theirs{Files: map[ID]*TheirFile{}, slots: map[Slot]*turn{}} }

// Note takes down their next operation, whose record lies at the given offset.
func (t *Theirs) Note(op *replication.Op, at int64) {
	if op.Kind == replication.Mark || op.Kind == replication.Forget {
		return
	}
	f, slot := t.file(op.ID), Slot{op.Parent, op.Name}
	f.Count, f.Last = f.Count+1, op.ChangeTime()
	switch op.Kind {
	case replication.Create:
		f.Born, f.Dir, f.Records = true, op.Mode&typeBits == typeDir, append(f.Records, at)
		t.name(slot, 0, op.ID)
	case replication.Link:
		t.name(slot, 0, op.ID)
	case replication.Unlink, replication.Rmdir:
		t.name(slot, op.ID, 0)
	case replication.Rename:
		var left ID
		if op.Before != 0 {
			t.file(op.Before).Last = f.Last
		}
		if op.Flags&renameExchange != 0 {
			left = op.Before
		}
		t.name(slot, op.ID, left)
		t.name(Slot{op.NewParent, op.NewName}, op.Before, op.ID)
	default:
		f.Records = append(f.Records, at)
		f.edited = f.edited || op.Kind != replication.SetAttr || op.Valid&ownerOrMode != 0
	}
}

func (t *Theirs) file(id ID) *TheirFile {
	if t.Files[id] == nil {
		t.Files[id] = &TheirFile{}
	}
	return t.Files[id]
}

func (t *Theirs) name(s Slot, had, has ID) {
	if s.Dir == 0 { // O_TMPFILE
		return
	}
	if t.slots[s] == nil {
		t.slots[s] = &turn{base: had}
	}
	t.slots[s].end = has
}

// Names are those that Ours must have wherever they occur.
func (t *Theirs) Names() map[string]bool {
	out := map[string]bool{}
	for s := range t.slots {
		out[s.Name] = true
	}
	for _, f := range t.Files {
		_, name := splitPath(f.Path)
		out[name] = true
	}
	for _, name := range databaseMarks {
		out[name] = true
	}
	return out
}

// hasEdits says whether operations have to be repeated on the file. A directory's times do not count.
func (f *TheirFile) hasEdits() bool { return len(f.Records) > 0 && (f.edited || !f.Dir) }
