// Package smallfile replaces small files in one step: whoever reads one finds the old content or the new one, whole.
//
// What is written goes to a file of its own beside the old one, which then takes its place. The files of the journal have their own way (replication/journal),
// because their tests break the disk at each operation.
package smallfile

import (
	"errors"
	"os"
	"path/filepath"
)

// Replace returns nil when the new content is on the disk. After an error or a crash the old one may still be there.
func Replace(path string, content []byte, mode os.FileMode) error {
	if err := replace(path, content, mode, (*os.File).Sync); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// ReplaceSoon does not wait for the disk: after a power cut the old content may be back. It is for what costs nothing to lose.
func ReplaceSoon(path string, content []byte, mode os.FileMode) error {
	return replace(path, content, mode, func(*os.File) error { return nil })
}

func replace(path string, content []byte, mode os.FileMode, sync func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*") // nobody else may read it
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil {
		err = f.Chmod(mode)
	}
	if err == nil {
		err = sync(f)
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
	}
	return err
}

// SyncDir makes durable which files a directory has.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// KeepDamaged renames a file that cannot be read, so that the next Replace does not destroy it. It returns the new path.
func KeepDamaged(path string) (string, error) {
	kept := path + ".damaged"
	return kept, os.Rename(path, kept)
}
