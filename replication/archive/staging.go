package archive

import (
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// stagingDir returns the staging directory of a volume, if it has one. mu is held.
func (a *Archive) stagingDir(volume uint8) (dir delta.Ref, found bool, err error) {
	dir, n, err := delta.Lookup(a.pending, volume, []string{replication.RewindDir})
	return dir, err == nil && n != nil && replication.IsStaging(n.Mode, n.UID), err
}

// rewinding reports whether a volume has the staging directory of a rewind. mu is held.
func (a *Archive) rewinding() (bool, error) {
	for i := range a.st.Volumes {
		if _, found, err := a.stagingDir(uint8(i + 1)); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// isPatch reports whether an inode is the patch of a rewind. No restore point has that file, so the mirror need not have its content. mu is held.
func (a *Archive) isPatch(r delta.Ref) (bool, error) {
	if !a.st.Rewinding || r.Volume != 1 {
		return false, nil
	}
	names, err := a.pending.Names(r)
	if err != nil || len(names) != 1 {
		return false, err
	}
	switch names[0].Name {
	case replication.PatchDraft, replication.PatchCommitted, replication.PatchApplied:
		dir, found, err := a.stagingDir(1)
		return found && dir == names[0].Dir, err
	}
	return false, nil
}
