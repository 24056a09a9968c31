package bring

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hanode/hanode/replication/resync"
)

// ReadPiece is resync.ReadPiece, on the node that has the set.
type ReadPiece func(part string, from int64) (data []byte, at, size int64, err error)

// FetchInto fetches the parts of a set into cache, each one once. Other sets are removed from it.
func FetchInto(cache, set string, read ReadPiece) Fetch {
	return func(part string) (string, error) {
		path, err := resync.PartPath(cache, set, part)
		if err != nil {
			return "", err
		}
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
		if part == resync.ListingPart {
			err = os.RemoveAll(cache)
		}
		if err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700)); err == nil {
			err = download(path, part, read)
		}
		if err != nil {
			return "", fmt.Errorf("cannot fetch %s of set %s into %s: %w", part, set, cache, err)
		}
		return path, nil
	}
}

func download(path, part string, read ReadPiece) error {
	f, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	for from := int64(0); ; {
		data, at, size, err := read(part, from)
		if err != nil {
			return err
		}
		if _, err := f.WriteAt(data, at); err != nil {
			return err
		}
		if from = at + int64(len(data)); from >= size || len(data) == 0 {
			if err := errors.Join(f.Truncate(from), f.Sync()); err != nil {
				return err
			}
			return os.Rename(f.Name(), path)
		}
	}
}
