package merge

import (
	"slices"
	"strings"
)

// Stamp tells whether a file is still as it was seen. A new name for the file does not change it.
type Stamp struct {
	Size, Mtime    int64
	Mode, UID, GID uint32
}

// OurFile is a file of the volume as it is now.
type OurFile struct {
	Stamp
	At      Slot // one of its names
	Changed int64
	Links   int
	Entries int // of a directory
}

// IsDir says whether it is a directory.
func (s Stamp) IsDir() bool { return s.Mode&typeBits == typeDir }

// Ours is the part of the volume that matters: all directories, the files of Theirs.Files and
// Past.Made, and whatever has one of Theirs.Names.
type Ours struct {
	Root  ID
	Files map[ID]*OurFile
	Slots map[Slot]ID
}

func splitPath(p string) (dirs []string, name string) {
	parts := strings.Split(p, "/")
	return parts[:len(parts)-1], parts[len(parts)-1]
}

// slotAt finds the place of a path. Its Dir is 0 if there is no such directory.
func (o *Ours) slotAt(path string) Slot {
	dirs, name := splitPath(path)
	at := o.Root
	for _, d := range dirs {
		if at = o.Slots[Slot{at, d}]; at == 0 || !o.Files[at].IsDir() {
			return Slot{0, name}
		}
	}
	return Slot{at, name}
}

var (
	// databaseMarks are files by which the directory of a database is known.
	databaseMarks   = []string{"PG_VERSION", "ibdata1", "aria_log_control", "WiredTiger", "CURRENT"}
	databaseEndings = []string{".db", ".sqlite", ".sqlite3", "-wal", "-shm", "-journal", ".wal", ".ibd", ".mdb", ".aof", ".rdb"}
)

// ofDatabase says whether a path looks like a part of a database.
func (o *Ours) ofDatabase(path string) bool {
	dirs, name := splitPath(path)
	at := o.Root
	for _, next := range append(dirs, "") {
		if slices.ContainsFunc(databaseMarks, func(mark string) bool { return o.Slots[Slot{at, mark}] != 0 }) {
			return true
		}
		at = o.Slots[Slot{at, next}]
	}
	return slices.ContainsFunc(databaseEndings, func(end string) bool { return strings.HasSuffix(name, end) })
}
