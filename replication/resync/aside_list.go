package resync

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// PageSize is the number of listing bytes after which a page of files ends.
const PageSize = 256 << 10

// Summary describes a set without holding its files in memory: Files is nil.
type Summary struct {
	Set
	Volumes   []string // those that have files in the set
	FileCount int
	First     int64 // cursor of the first file; 0 if there is none

	listing string
	end     int64 // offset after the last file
	stat    os.FileInfo
}

// summaries caches a *Summary for the path of each listing.
var summaries sync.Map

// Summaries describes the sets in a directory, oldest first. A damaged listing is an error.
func Summaries(dir string) ([]*Summary, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	var out []*Summary
	for _, e := range entries {
		if !e.IsDir() || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		s, err := Summarize(dir, e.Name())
		if err != nil {
			return nil, err
		}
		out = append(out, s)
	}
	slices.SortFunc(out, func(x, y *Summary) int { return x.Made.Compare(y.Made) })
	return out, nil
}

// ErrNoSet is the error for a name that belongs to no set.
var ErrNoSet = errors.New("run `hanode volume divergent list` to see the divergent sets")

// Summarize describes one set. The first call reads the listing and verifies its checksum.
func Summarize(dir, name string) (*Summary, error) {
	if name == "" || name != filepath.Base(name) || strings.HasPrefix(name, ".") {
		return nil, fmt.Errorf("invalid set name %q: %w", name, ErrNoSet)
	}
	path := filepath.Join(dir, name, listingName)
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		summaries.Delete(path)
		return nil, fmt.Errorf("set %q not found in %s: %w", name, dir, ErrNoSet)
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if cached, ok := summaries.Load(path); ok {
		if s := cached.(*Summary); os.SameFile(s.stat, st) && s.stat.Size() == st.Size() && s.stat.ModTime().Equal(st.ModTime()) {
			return s, nil
		}
	}
	s := &Summary{listing: path, stat: st}
	if err := s.scan(f); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w. Its `%s` and `files` may be intact; inspect them manually", path, err, recordsName)
	}
	summaries.Store(path, s)
	return s, nil
}

// scan verifies a listing and reads it as a stream. It keeps every key except the files, which it counts.
func (s *Summary) scan(listing *os.File) error {
	r := bufio.NewReader(listing)
	line, err := r.ReadSlice('\n')
	if err != nil {
		return err
	}
	head, sum := string(line), crc32.New(castagnoli)
	if _, err := io.Copy(sum, r); err != nil {
		return err
	}
	if head != fmt.Sprintf("%s%08x\n", listingHead, sum.Sum32()) {
		return errors.New("checksum mismatch")
	}
	start := int64(len(head))
	dec := json.NewDecoder(bufio.NewReaderSize(io.NewSectionReader(listing, start, s.stat.Size()), 64<<10))
	if _, err := dec.Token(); err != nil {
		return err
	}
	others := map[string]json.RawMessage{}
	for dec.More() {
		key, err := dec.Token()
		if err != nil {
			return err
		}
		if key == "files" {
			err = s.countFiles(dec, start)
		} else {
			var value json.RawMessage
			err = dec.Decode(&value)
			others[fmt.Sprint(key)] = value
		}
		if err != nil {
			return err
		}
	}
	text, err := json.Marshal(others)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, &s.Set)
}

// countFiles skips the array of files and notes where it lies. The decoder began at offset start.
func (s *Summary) countFiles(dec *json.Decoder, start int64) error {
	if open, err := dec.Token(); err != nil || open == nil {
		return err
	}
	first := start + dec.InputOffset()
	for ; dec.More(); s.FileCount++ {
		var file struct{ Volume string }
		if err := dec.Decode(&file); err != nil {
			return err
		}
		if !slices.Contains(s.Volumes, file.Volume) {
			s.Volumes = append(s.Volumes, file.Volume)
		}
		s.First, s.end = first, start+dec.InputOffset()
	}
	_, err := dec.Token()
	return err
}

// Page returns the files from a cursor on, and the cursor of the next page, which is 0 after the
// last one. Cursor 0 is the beginning.
func (s *Summary) Page(cursor int64) (files []AsideFile, next int64, err error) {
	if cursor == 0 {
		cursor = s.First
	}
	if s.FileCount == 0 {
		return nil, 0, nil
	}
	if cursor < s.First || cursor >= s.end {
		return nil, 0, fmt.Errorf("invalid cursor %d for set %s", cursor, s.Name)
	}
	f, err := os.Open(s.listing)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	// A cursor is the offset after the opening bracket or after a file. The prefix makes the rest an array.
	prefix := "[null"
	if cursor == s.First {
		prefix = "[null,"
	}
	dec := json.NewDecoder(io.MultiReader(strings.NewReader(prefix), io.NewSectionReader(f, cursor, s.end-cursor)))
	if _, err = dec.Token(); err == nil {
		_, err = dec.Token()
	}
	for next = cursor; err == nil && next < min(s.end, cursor+PageSize); next = cursor + dec.InputOffset() - int64(len(prefix)) {
		files = append(files, AsideFile{})
		err = dec.Decode(&files[len(files)-1])
	}
	if err != nil {
		return nil, 0, fmt.Errorf("cannot read %s at cursor %d: %w", s.listing, cursor, err)
	}
	if next == s.end {
		next = 0
	}
	return files, next, nil
}

// eachFile calls visit for every file of the set, with one page in memory at a time.
func (s *Summary) eachFile(visit func(AsideFile)) error {
	for cursor := s.First; cursor != 0; {
		files, next, err := s.Page(cursor)
		if err != nil {
			return err
		}
		for _, f := range files {
			visit(f)
		}
		cursor = next
	}
	return nil
}

// ReadSet reads the listing of one set with all its files.
func ReadSet(dir, name string) (Set, error) {
	s, err := Summarize(dir, name)
	if err != nil {
		return Set{}, err
	}
	set := s.Set
	err = s.eachFile(func(f AsideFile) { set.Files = append(set.Files, f) })
	return set, err
}

// Sets reads the sets in a directory with all their files, oldest first.
func Sets(dir string) (out []Set, err error) {
	all, err := Summaries(dir)
	for _, s := range all {
		set, err := ReadSet(dir, s.Name)
		if err != nil {
			return nil, err
		}
		out = append(out, set)
	}
	return out, err
}
