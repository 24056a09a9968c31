package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/lazyregexp"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/tree"
)

// This file keeps other programs out of the backing directories, and distrusts a replica that they have changed (D26). The
// protection outlasts the volume server, so the next one has nothing to inspect. The daemon removes it.
//
// Once a directory is protected, its Backing in works.start is an alias in /proc/self/fd, which only this process can use.

var (
	aliases      sync.Map // alias: path
	aliasPattern = lazyregexp.New(`/proc/self/fd/\d+`)
)

// withRealPaths replaces the aliases in a text that is stored or shown.
func withRealPaths(text string) string {
	return replaceAliases(text, func(path string) string { return path })
}

func jsonWithRealPaths(b []byte) []byte {
	return []byte(replaceAliases(string(b), func(path string) string {
		quoted, _ := json.Marshal(path) // a string cannot fail
		return string(quoted[1 : len(quoted)-1])
	}))
}

func replaceAliases(text string, escape func(string) string) string {
	if !strings.Contains(text, "/proc/self/fd/") {
		return text
	}
	return aliasPattern.ReplaceAllStringFunc(text, func(alias string) string {
		if path, ok := aliases.Load(alias); ok {
			return escape(path.(string))
		}
		return alias
	})
}

// realPathLog is the destination of the log, which writes whole lines.
type realPathLog struct{ to io.Writer }

func (l realPathLog) Write(line []byte) (int, error) {
	_, err := io.WriteString(l.to, withRealPaths(string(line)))
	return len(line), err
}

// useAlias makes this server reach a protected backing directory through a descriptor.
func (w *works) useAlias(i int) error {
	v := &w.start.Volumes[i]
	f, err := tree.Writable(v.Backing)
	if err == nil {
		aliases.Store(f.Name(), v.Backing)
		w.protected[i], v.Backing = f, f.Name()
	}
	return err
}

// reachBackings gives this server access to the directories that its predecessor has left protected.
func (w *works) reachBackings() error {
	s := &w.start
	if !s.Protect {
		return nil
	}
	s.Volumes, w.protected = slices.Clone(s.Volumes), make([]*os.File, len(s.Volumes))
	for i := range s.Volumes {
		if tree.Protected(s.Volumes[i].Backing) {
			if err := w.useAlias(i); err != nil {
				return err
			}
		}
	}
	return s.restoreHeaders()
}

// restoreHeaders recreates a header that was deleted. It is the oldest file, so a job that deletes by age removes it first.
func (s *Start) restoreHeaders() error {
	st, _ := journal.LoadState(disk.OS{}, s.Volumes[0].Backing, s.Data) // the caller reports a state that cannot be read
	for i, v := range s.Volumes {
		lacks := func(name string) bool {
			_, err := os.Lstat(filepath.Join(v.Backing, name))
			return errors.Is(err, os.ErrNotExist)
		}
		if !slices.Contains(st.Stamped, v.Name) || !slices.Contains(namesOf(st.Volumes), v.Name) || !lacks("header") || lacks("tree") || !lacks("header.deleting") || !lacks("adopting") {
			continue
		}
		if err := s.distrustChanged(&st, i, changedOutside(v.Backing, "its file `header` was deleted")); err != nil {
			return err
		}
		if err := journal.WriteHeader(disk.OS{}, v.Backing, s.header(i)); err != nil {
			return err
		}
	}
	return nil
}

// protectBackings write-protects the directories, and inspects those that have been without protection.
func (w *works) protectBackings(made bool, set volumeSet) (warnings []string, _ error) {
	s := &w.start
	if !s.Protect {
		return nil, nil
	}
	st, err := journal.LoadState(disk.OS{}, s.Volumes[0].Backing, s.Data)
	if err != nil && !errors.Is(err, journal.ErrNoState) {
		return nil, err
	}
	// A directory that was just created has nothing to compare. If made is set, the replica is empty or inconsistent.
	st.Stamped = slices.DeleteFunc(st.Stamped, func(name string) bool {
		return made || slices.Contains(set.added, name) && !slices.Contains(set.found, name)
	})
	for i := range s.Volumes {
		v := &s.Volumes[i]
		intact, err := tree.StayedProtected(v.Backing, w.protected[i] != nil)
		if err == nil && w.protected[i] == nil {
			var failed error
			if failed = tree.Protect(v.Backing); failed == nil {
				failed = w.useAlias(i)
			}
			if failed != nil {
				warnings, err = append(warnings, "other programs can change this replica: "+failed.Error()), tree.Unprotect(v.Backing)
			}
		}
		if err == nil && !intact {
			err = s.inspectFiles(&st, i, w.protected[i] != nil)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot check %s for changes by other programs: %w", v.Backing, err)
		}
	}
	return warnings, nil
}

// stamped returns State.Stamped for a replica that has passed protectBackings. Removed volumes stay listed, because they can return.
func (s *Start) stamped(st *journal.State) []string {
	if !s.Protect {
		return nil
	}
	return slices.Compact(slices.Sorted(slices.Values(append(cluster.VolumeNames(s.Volumes), st.Stamped...))))
}

// inspectFiles distrusts the replica if another program has changed a volume since its stamp, and renews the stamp.
func (s *Start) inspectFiles(st *journal.State, i int, protected bool) error {
	v := &s.Volumes[i]
	found, err := tree.Inspect(context.Background(), v.Backing)
	if err == nil && found.Changes() != "" && slices.Contains(st.Stamped, v.Name) && !slices.Contains(s.Adopted, v.Name) {
		err = s.distrustChanged(st, i, describeChanges(v.Backing, &found))
	}
	if err != nil {
		return err
	}
	return found.Accept(v.Backing, protected)
}

func describeChanges(dir string, found *tree.Inspection) string {
	return cmp.Or(found.Reason, changedOutside(dir, found.Changes()))
}

func changedOutside(dir, what string) string {
	return fmt.Sprintf("another program changed %s while hanode was not using it (%s)", withRealPaths(dir), what)
}

// distrustChanged durably records that a volume was changed from outside, and makes it fit to be opened.
func (s *Start) distrustChanged(st *journal.State, i int, reason string) error {
	dir := s.Volumes[i].Backing
	st.Distrusted = reason
	st.Clean, st.Boot = false, ""
	if err := journal.StoreState(disk.OS{}, s.Volumes[0].Backing, *st); err != nil {
		return err
	}
	return tree.Reclaim(dir, func(highest replication.FileID) replication.FileID {
		// The journal may still create files with the IDs of the next tenure.
		return replication.FirstID(replication.FirstID(max(highest, st.NextID), st.Epoch), st.Epoch)
	})
}

// watchWait is how long the start of a trusted replica waits until all of its directories are watched.
const watchWait = 50 * time.Millisecond

// watchTrees starts to watch for changes that bypass the write protection.
func (w *works) watchTrees(ctx context.Context, distrusted bool) {
	if !w.start.Protect {
		return
	}
	warn := func(err error) {
		w.h.log.Warn("only a scrub will find changes that bypass the write protection of this replica", "why", err)
	}
	var err error
	if w.watcher, err = tree.Watch(w.trees, w.Fence, warn); err != nil {
		warn(err)
		return
	}
	timeout := time.After(watchWait)
	if distrusted { // the job may still be running when the resync begins
		timeout = nil
	}
	select {
	case <-w.watcher.Walked():
	case <-timeout:
	case <-ctx.Done():
	}
}

// keepProtected restores a write protection that another process has unmounted.
func (w *works) keepProtected() {
	for _, f := range w.protected {
		if f == nil {
			continue
		}
		path := withRealPaths(f.Name())
		own, _ := f.Stat()
		if there, _ := os.Stat(path); os.SameFile(own, there) && unix.Access(path, unix.W_OK) == nil {
			w.h.log.Warn("restoring the write protection that another process has removed", "path", path, "err", tree.Protect(path))
		}
	}
}

// Unprotect removes the write protection of backing directories, unless a volume server is still using one of them.
func Unprotect(dirs []string) (err error) {
	dirs = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(dirs))), func(dir string) bool { return !tree.Protected(dir) })
	for _, dir := range dirs {
		if lock, err := take(dir); errors.Is(err, unix.EWOULDBLOCK) {
			return err
		} else if err == nil {
			defer lock.Close()
			defer unix.Flock(int(lock.Fd()), unix.LOCK_UN) // a child process that is just starting shares the descriptor
		}
	}
	for _, dir := range dirs {
		err = errors.Join(err, tree.Unprotect(dir))
	}
	return err
}

// unprotect is for the holder of a replica's lock after its service was removed, because the daemon may still be cleaning up.
func (s *Start) unprotect() (err error) {
	for _, v := range s.Volumes {
		err = errors.Join(err, tree.Unprotect(v.Backing))
	}
	return err
}
