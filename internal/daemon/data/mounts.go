package data

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/mounts"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/recorder"
	"github.com/hanode/hanode/replication/server"
)

// leadsTo says whether a path leads to the mount of that number, and not to what somebody has mounted over it: unmounting takes the uppermost. What serves the
// mount is not asked, as it may be dead.
func leadsTo(path string, mount int) bool {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	b, err := os.ReadFile(fmt.Sprintf("/proc/self/fdinfo/%d", fd))
	return err == nil && bytes.Contains(b, fmt.Appendf(nil, "\nmnt_id:\t%d\n", mount))
}

// Unmount takes away what dead volume servers have left mounted at these places (rule V0).
func Unmount(paths []string) error {
	all, err := mounts.List()
	if err != nil {
		return err
	}
	var errs []error
	for _, m := range all {
		if !isVolume(m) || !slices.Contains(paths, m.Point) {
			continue
		}
		errs = append(errs, image.RemoveStale(m.Point))
		if !leadsTo(m.Point, m.ID) {
			continue
		}
		if err := unix.Unmount(m.Point, unix.MNT_DETACH|unix.MNT_FORCE); err != nil && err != unix.EINVAL {
			errs = append(errs, fmt.Errorf("cannot remove the stale mount that an earlier volume server left on %s: %w", m.Point, err))
		}
	}
	return errors.Join(errs...)
}

// CleanMounts takes away what the volume servers of an earlier run have left mounted: they are dead by now.
func CleanMounts(stateDir string, log *slog.Logger) error {
	files, err := filepath.Glob(filepath.Join(notes(stateDir), "*.json"))
	if err != nil {
		return err
	}
	errs := []error{recorder.RemoveMounts(stateDir)}
	for _, f := range files {
		var k disks.Kept
		b, err := os.ReadFile(f)
		if err == nil {
			err = json.Unmarshal(b, &k)
		}
		if err != nil {
			log.Warn("cannot read the list of mounts from the previous run", "file", f, "err", err)
			continue
		}
		errs = append(errs, Unmount(k.Mounts))
		if err := server.Unprotect(k.Made); err != nil {
			log.Warn("a backing directory remains read-only", "err", err)
		}
	}
	return errors.Join(errs...)
}
