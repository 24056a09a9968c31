package bring

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/merge"
	"github.com/hanode/hanode/replication/resync"
)

// Set is what a set has of one volume.
type Set struct {
	resync.Set
	Theirs *merge.Theirs

	fetch   Fetch
	records *os.File
	listed  map[merge.ID]*resync.AsideFile
	buf     []byte
}

// Fetch gives the path on this machine of a part of a set, in a directory with the name of the set.
type Fetch func(part string) (string, error)

// fileTypes are the kinds of a listing that say enough to make such a file anew.
var fileTypes = map[string]uint32{"file": unix.S_IFREG, "directory": unix.S_IFDIR, "link": unix.S_IFLNK,
	"pipe": unix.S_IFIFO, "socket": unix.S_IFSOCK}

// ErrRewind is the error for a set that can never be merged.
var ErrRewind = errors.New("the set contains a part of a rewind, which cannot be merged into other data")

// ErrNoData is the error for a set that can never be merged, because the journal had discarded the data of a large write (D18).
var ErrNoData = errors.New("the set has the files that large writes have changed, but not the writes themselves, so it cannot be merged")

// OpenSet reads the listing of a set, and checks all its records.
func OpenSet(fetch Fetch, volume uint8) (*Set, error) {
	return openSet(fetch, func(*resync.Set) uint8 { return volume })
}

// OpenSetOf is OpenSet for the volume of a name. Its number may have changed since the set was made.
func OpenSetOf(fetch Fetch, volume string) (*Set, error) {
	return openSet(fetch, func(s *resync.Set) uint8 {
		for i := range s.Files {
			if s.Files[i].Volume == volume {
				return s.Files[i].Number
			}
		}
		return 0 // no record has it
	})
}

func openSet(fetch Fetch, numberIn func(*resync.Set) uint8) (*Set, error) {
	s := &Set{Theirs: merge.NewTheirs(), fetch: fetch, listed: map[merge.ID]*resync.AsideFile{}, buf: make([]byte, replication.MaxRecord)}
	path, err := fetch(resync.ListingPart)
	if err != nil {
		return nil, err
	}
	if s.Set, err = resync.ReadSet(filepath.Split(filepath.Dir(path))); err != nil {
		return nil, err
	}
	s.Name = filepath.Base(filepath.Dir(path))
	volume := numberIn(&s.Set)
	if path, err = fetch(resync.RecordsPart); err != nil {
		return nil, err
	}
	if s.records, err = os.Open(path); err != nil {
		return nil, err
	}
	for at := int64(0); at < s.Records; {
		op, h, err := s.recordAt(at)
		if err != nil && !(errors.Is(err, replication.ErrUnknown) && h.Skip) {
			s.Close()
			return nil, err
		}
		if err == nil && op.Flags&replication.FlagRewind != 0 {
			s.Close()
			return nil, ErrRewind
		}
		if err == nil && op.Volume == volume && op.Kind == replication.Write && op.Len > 0 {
			s.Close()
			return nil, ErrNoData
		}
		if err == nil && op.Volume == volume {
			s.Theirs.Note(&op, at)
		}
		at += int64(h.Len)
	}
	s.Theirs.Quiet = s.Quiet
	for i := range s.Files {
		l := &s.Files[i]
		f := s.Theirs.Files[l.ID]
		if l.Number != volume || f == nil {
			continue
		}
		s.listed[l.ID] = l
		f.Size, f.AtFork, f.Dir = l.Size, l.AtFork, f.Dir || fileTypes[l.Kind] == unix.S_IFDIR
		f.Sized = fileTypes[l.Kind] != 0
		f.Kept = f.Sized && l.Omitted == ""
		if n := len(l.Paths); n > 0 && filepath.IsLocal(l.Paths[n-1]) {
			f.Path = filepath.Clean(l.Paths[n-1])
		}
	}
	return s, nil
}

// Fork finds the turn with which our history parted from the set. If there is none, operations
// before the set are missing, and the set is marked so.
func (s *Set) Fork(ours replication.History) (turn replication.Turn, found bool) {
	i := slices.IndexFunc(ours, func(t replication.Turn) bool { return t.First == s.From.Seq })
	if s.Theirs.Partial = i < 0; s.Theirs.Partial {
		return turn, false
	}
	return ours[i], true
}

// Close ends the use of the set.
func (s *Set) Close() error { return s.records.Close() }

// recordAt reads a record. Its data are good until the next call.
func (s *Set) recordAt(at int64) (op replication.Op, h replication.Head, err error) {
	if _, err = s.records.ReadAt(s.buf[:replication.HeaderSize], at); err == nil {
		h, err = replication.ParseHead(s.buf)
	}
	if err == nil {
		_, err = s.records.ReadAt(s.buf[:h.Len], at)
	}
	if err == nil {
		h, err = replication.Parse(s.buf[:h.Len], &op)
	}
	if err != nil {
		err = fmt.Errorf("the records of set %s are damaged at byte %d: %w. You may still be able to recover its files with `hanode volume divergent restore`", s.Name, at, err)
	}
	return op, h, err
}

// birth is the operation that made a file, or one that makes it as the listing describes it.
func (s *Set) birth(id merge.ID) (replication.Op, error) {
	if f := s.Theirs.Files[id]; f.Born {
		op, _, err := s.recordAt(f.Records[0])
		return op, err
	}
	l := s.listed[id]
	return replication.Op{Kind: replication.Create, Mode: fileTypes[l.Kind] | l.Mode, UID: l.UID, GID: l.GID, Time: l.Mtime, Data: []byte(l.Target)}, nil
}

// contentPath is where the kept content of a file lies; "": the records or the listing say it all.
func (s *Set) contentPath(id merge.ID) (string, error) {
	l := s.listed[id]
	if s.Theirs.Files[id].Born || !l.Kept {
		return "", nil
	}
	path, err := s.fetch(l.Part())
	if err != nil {
		return "", err
	}
	if st, err := os.Stat(path); err != nil || st.Size() != l.Size {
		return "", fmt.Errorf("the content of a file is missing from set %s: skip %q with --ours", s.Name, s.Theirs.Files[id].Path)
	}
	return path, nil
}
