package data

import (
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/daemon/disks"
)

// Farewell takes away what protected the mount points of volumes, when the cluster has let the member of this state directory go. Their files stay.
func Farewell(stateDir string, log *slog.Logger) {
	files, _ := filepath.Glob(filepath.Join(notes(stateDir), "*.json"))
	for _, f := range files {
		k, err := disks.Read(f)
		if err != nil {
			continue
		}
		paths := slices.Clone(k.Mounts)
		for _, p := range k.Had {
			paths = append(paths, p.Path)
		}
		slices.Sort(paths)
		dead := slices.DeleteFunc(slices.Clone(paths), func(p string) bool { return !isDisconnected(p) })
		if err := Unmount(dead); err != nil && log != nil { // of a volume server that was killed at the end; a living one may be another member's
			log.Warn("cannot remove a stale mount", "err", err)
		}
		for _, p := range slices.Compact(paths) {
			if err := disks.LetGo(p); err != nil && log != nil {
				log.Warn("cannot clear the immutable flag of a mount point", "path", p, "do", "chattr -i "+p, "err", err)
			}
		}
	}
}

// Leftover is a directory with data that outlasts a member's state directory.
type Leftover struct {
	Service string
	Volume  string // "" for an archive
	Dir     string
}

// Leftovers lists the backing directories that have not been released, and the archives.
func Leftovers(stateDir string) (out []Leftover) {
	files, _ := filepath.Glob(filepath.Join(notes(stateDir), "*.json"))
	for _, f := range files {
		k, _ := disks.Read(f)
		for _, volume := range slices.Sorted(maps.Keys(k.Had)) { // a missing directory may be on a disk that is not mounted
			out = append(out, Leftover{Service: strings.TrimSuffix(filepath.Base(f), ".json"), Volume: volume, Dir: k.Had[volume].Backing})
		}
	}
	files, _ = filepath.Glob(filepath.Join(rewindRoot(stateDir), "*", "dir"))
	for _, f := range files {
		dir, _ := os.ReadFile(f)
		if _, err := os.Stat(string(dir)); err == nil {
			out = append(out, Leftover{Service: filepath.Base(filepath.Dir(f)), Dir: string(dir)})
		}
	}
	return out
}

// isDisconnected reports whether the server of the FUSE mount at path has exited. Unlike stat, statfs is never answered from the
// kernel's cache. It fails with ECONNABORTED if the server exits during the call.
func isDisconnected(path string) bool {
	err := unix.Statfs(path, new(unix.Statfs_t))
	return errors.Is(err, unix.ENOTCONN) || errors.Is(err, unix.ECONNABORTED)
}
