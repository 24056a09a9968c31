package data

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hanode/hanode/internal/daemon/disks"
)

func (v *Copy) file() string { return filepath.Join(notes(v.Dir.Path), v.Service+".json") }

func (v *Copy) receiptFile() string { return filepath.Join(notes(v.Dir.Path), v.Service+".receipt") }

func (v *Copy) remember() disks.Kept {
	k, err := disks.Read(v.file())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		v.Log.Warn("cannot read the stored volume locations", "service", v.Service, "err", err)
	}
	return k
}

// keep changes what is remembered, one change after the other, and returns it.
func (v *Copy) keep(change func(*disks.Kept)) (disks.Kept, error) {
	v.keeping.Lock()
	defer v.keeping.Unlock()
	k, err := disks.Read(v.file())
	if err != nil && !errors.Is(err, os.ErrNotExist) { // not taken for a node that never had any: it would make missing ones empty
		return k, fmt.Errorf("cannot read %s, which records the volume locations of %s: %w. If all backing directories of the service are present, delete that file", v.file(), v.Service, err)
	}
	change(&k)
	err = os.MkdirAll(filepath.Dir(v.file()), 0o700)
	if err == nil {
		err = disks.Write(v.file(), k)
	}
	if err != nil {
		return k, fmt.Errorf("cannot store the volume locations of %s: %w", v.Service, err)
	}
	return k, nil
}
