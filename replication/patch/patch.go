// Package patch rewinds the volumes of a service to a restore point, with ordinary replicated operations.
//
// The differences are first written to a patch file in the staging directory of the first volume (replication.RewindDir). Renaming that file
// commits the rewind. Every consistent replica is a prefix of the stream, so it has the old state, a complete patch, or the new state. Whichever
// replica is promoted next finishes the patch from its own files. It needs an archive only if the rewind is in place.
//
// The rules are R1 to R10 in docs/protocol.md. Next is the rule by which a promotion acts, and Promotion.Run carries it out.
package patch

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/tree"
)

// ID is the identity of an inode.
type ID = replication.FileID

// Names in the staging directory. All others are file IDs in hexadecimal.
const (
	draftName   = replication.PatchDraft
	patchName   = replication.PatchCommitted
	doneName    = replication.PatchApplied
	reserveName = "reserve" // occupies the space by which files will grow
)

const stagingMode = replication.StagingMode

// State is how far the volumes have come in a rewind.
type State uint8

const (
	Clean     State = iota // there is no staging directory
	Partial                // there is one without a patch; the files are in a state that the service may see
	Committed              // the files may be a mixture of both states
	Applied                // the files are at the restore point
)

// Step is what a promotion does next.
type Step uint8

const (
	Serve Step = iota
	Stage
	Apply
	ReportRewound
	ReportAborted
	Remove
)

// Next decides what a promotion does. mayStage: this tenure is the attempt of a rewind, and has not tried yet.
// unreported: the log has not been told what found means.
func Next(found State, mayStage, unreported bool) Step {
	switch {
	case found == Committed:
		return Apply
	case found == Applied && unreported: // the directory is the only evidence until the log has the result
		return ReportRewound
	case found != Clean:
		return Remove
	case mayStage:
		return Stage
	case unreported:
		return ReportAborted
	}
	return Serve
}

// Preparation is what a promotion does before it stages a patch (R3).
type Preparation struct {
	Bookmark bool // set the bookmark that undoes the rewind, and wait until the archive has it on disk
	Compare  bool // find the differences with Compare, because the archive may be behind the replica
	InPlace  bool // wait until the archive has the restore point on disk, and leave the content out of the patch (R10)
}

// Prepare skips the bookmark only if the request in the log has waived the undo.
func Prepare(r cluster.PendingRewind) Preparation {
	return Preparation{Bookmark: !r.NoUndo, Compare: r.NoUndo, InPlace: r.NoUndo && r.InPlace}
}

// staging returns the staging directory of a volume, or 0. taken: something else has its name.
func staging(t *tree.Tree) (id ID, taken bool, err error) {
	id, st, err := lookup(t, replication.RootID, replication.RewindDir)
	if id != 0 && !replication.IsStaging(st.Mode, st.UID) {
		return 0, true, nil
	}
	return id, false, err
}

// lookup returns 0 for a name that does not exist.
func lookup(t *tree.Tree, dir ID, name string) (ID, tree.Stat, error) {
	id, st, err := t.Lookup(dir, name)
	if errors.Is(err, unix.ENOENT) {
		return 0, st, nil
	}
	return id, st, err
}

// inStaging returns the file with this name in the staging directory, or 0.
func inStaging(t *tree.Tree, name string) (ID, error) {
	dir, _, err := staging(t)
	if dir == 0 {
		return 0, err
	}
	id, _, err := lookup(t, dir, name)
	return id, err
}

// Held reports whether a replica has a committed patch that is not fully applied. first is its first volume.
func Held(first *tree.Tree) bool {
	id, _ := inStaging(first, patchName) // a later read of the files reports the same error
	return id != 0
}

// HeldIn is Held for a volume that no server has open. root is the root directory of its files.
func HeldIn(root string) bool {
	return StagedIn(root).Present && unix.Lstat(filepath.Join(root, replication.RewindDir, patchName), new(unix.Stat_t)) == nil
}

// StagedIn examines the first volume of a service, given its root directory. A missing root is an error, because its disk may not be mounted.
func StagedIn(root string) (s delta.Staging) {
	var st unix.Stat_t
	dir := filepath.Join(root, replication.RewindDir)
	if err := unix.Lstat(dir, &st); err == unix.ENOENT {
		_, s.Err = os.Stat(root)
	} else if err != nil {
		s.Err = fmt.Errorf("cannot read %s: %w", dir, err)
	} else if s.Present = replication.IsStaging(st.Mode, st.Uid); s.Present {
		s.Source, s.Err = sourceIn(dir)
	}
	return s
}

// sourceIn returns the restore point of an in-place patch under any of its names, because another replica may be at another step.
func sourceIn(dir string) (*cluster.Position, error) {
	for _, name := range []string{draftName, patchName, doneName} { // in the order of the renames
		f, err := os.Open(filepath.Join(dir, name))
		if errors.Is(err, os.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		h, err := readRecords(bufio.NewReader(f), nil)
		f.Close()
		switch {
		case err == nil && h.inPlace:
			return &h.source, nil
		case name == draftName && !errors.As(err, new(unix.Errno)): // other drafts get their header last
			return nil, nil
		}
		return nil, err
	}
	return nil, nil
}

// Find returns the state of the volumes of a service.
func Find(trees []*tree.Tree) (State, error) {
	found := Clean
	for _, t := range trees {
		if dir, _, err := staging(t); err != nil {
			return Clean, err
		} else if dir != 0 {
			found = Partial
		}
	}
	if found == Clean {
		return Clean, nil
	}
	if id, err := inStaging(trees[0], patchName); id != 0 || err != nil {
		return Committed, err
	}
	if id, err := inStaging(trees[0], doneName); id != 0 || err != nil {
		return Applied, err
	}
	return Partial, nil
}

// ErrNameTaken is the error for a volume in whose root a user has a file with the name of the staging directory.
var ErrNameTaken = fmt.Errorf("the root directory of a volume contains %s, which hanode did not create; rename or delete it", replication.RewindDir)

func checkNameFree(t *tree.Tree) error {
	_, taken, err := staging(t)
	if taken {
		return ErrNameTaken
	}
	return err
}

func parkedName(id ID) string { return fmt.Sprintf("%x", uint64(id)) }

func isDir(mode uint32) bool { return mode&unix.S_IFMT == unix.S_IFDIR }

// listPage is how many entries are read from a directory at once.
const listPage = 4096

// entries returns a whole directory.
func entries(t *tree.Tree, dir ID) ([]tree.Entry, error) {
	var all []tree.Entry
	for cookie := uint64(0); ; {
		page, err := t.ReadDir(dir, cookie, listPage)
		if all = append(all, page...); err != nil || len(page) < listPage {
			return all, err
		}
		cookie = page[len(page)-1].Cookie
	}
}
