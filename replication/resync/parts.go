package resync

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// The parts of a set, beside the content of its files.
const (
	ListingPart = listingName
	RecordsPart = recordsName
)

// PieceSize bounds what ReadPiece returns.
const PieceSize = 512 << 10

var partRE = lazyregexp.New(`^\d[^/\s]*/(listing|journal|files/\d+/[0-9a-f]{16})$`)

// Part names the kept content of a file within its set.
func (f *AsideFile) Part() string { return f.content("", "") }

// PartPath is where a part of a set lies. It refuses names that lead anywhere else.
func PartPath(dir, set, part string) (string, error) {
	if !partRE.MatchString(set + "/" + part) {
		return "", fmt.Errorf("invalid set name %q or part name %q: %w", set, part, os.ErrNotExist)
	}
	return filepath.Join(dir, set, part), nil
}

// ReadPiece reads the first data of a part at or after from. It says where they lie, and how long
// the part is.
func ReadPiece(dir, set, part string, from int64) (data []byte, at, size int64, err error) {
	path, err := PartPath(dir, set, part)
	if err != nil {
		return nil, 0, 0, err
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, 0, 0, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, 0, 0, err
	}
	size = st.Size()
	at = nextData(f, min(max(from, 0), size), size)
	data = make([]byte, min(PieceSize, size-at))
	_, err = f.ReadAt(data, at)
	return data, at, size, err
}

// CopyContent replaces the content of dst by that of src, with its holes.
func CopyContent(ctx context.Context, dst, src *os.File, size int64) error {
	if err := dst.Truncate(0); err != nil {
		return err
	}
	_, err := copySparse(ctx, dst, src, size)
	return err
}
