package journal

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
)

// Volume is one of the volumes with which a replica was last opened.
type Volume struct {
	Name    string `json:"name"`
	Backing string `json:"backing"`
	Path    string `json:"path"`
	Mount   uint64 `json:"mount,omitempty"` // identifies the mounted file system within State.Boot; 0: unknown
}

// VolumeChange records that a replica's set of volumes has changed. Records name a volume by its position in the set, so earlier records
// have other numbers. They stay in the journal only to be saved as divergent writes.
type VolumeChange struct {
	Epoch   cluster.Epoch `json:"epoch"`             // the last one with the earlier volumes
	Before  []string      `json:"before"`            // their names
	Adopted []string      `json:"adopted,omitempty"` // added volumes whose files only this replica had
	New     []string      `json:"new,omitempty"`     // added volumes that are empty or adopted here, whatever an earlier volume of that name had
}

// VolumeChanges are in ascending order of their epochs.
type VolumeChanges []VolumeChange

// Epoch returns the last epoch before the latest change, or 0.
func (c VolumeChanges) Epoch() cluster.Epoch {
	if len(c) == 0 {
		return 0
	}
	return c[len(c)-1].Epoch
}

// Add appends a change, and drops those that concern no record from the epoch oldest on.
func (c VolumeChanges) Add(next VolumeChange, oldest cluster.Epoch) VolumeChanges {
	if len(c) > 0 && c.Epoch() >= next.Epoch { // no record was written in between
		last := c[len(c)-1]
		next = VolumeChange{Epoch: last.Epoch, Before: last.Before, Adopted: slices.Concat(last.Adopted, next.Adopted), New: slices.Concat(last.New, next.New)}
		c = c[:len(c)-1]
	}
	return append(slices.DeleteFunc(slices.Clone(c), func(x VolumeChange) bool { return x.Epoch < oldest }), next)
}

// NewAfter returns the new volumes of a change that no record follows. last is the epoch of the replica's last record.
func (c VolumeChanges) NewAfter(last cluster.Epoch) (names []string) {
	for _, x := range c {
		if x.Epoch >= last {
			names = append(names, x.New...)
		}
	}
	return names
}

// NamesIn returns the volumes that the records of an epoch refer to, or nil for the current ones.
func (c VolumeChanges) NamesIn(e cluster.Epoch) []string {
	for _, x := range c {
		if e <= x.Epoch {
			return x.Before
		}
	}
	return nil
}

// Renumbers reports whether a header differs from h only in its number. The first volume has the journal, and keeps its number.
func (h Header) Renumbers(have Header) bool {
	differs := have.Number != h.Number && have.Number > 1 && h.Number > 1
	have.Number = h.Number
	return differs && have == h
}

// Renumber gives the header in dir the number of h, if that is their only difference.
func Renumber(fs FS, dir string, h Header) error {
	if have, err := ReadHeader(fs, dir); err != nil || !h.Renumbers(have) {
		return nil // CheckHeader reports what is wrong
	}
	if err := storeDoc(fs, dir, headerName, volMagic, h); err != nil {
		return fmt.Errorf("cannot write the volume header: %w", err)
	}
	return nil
}
