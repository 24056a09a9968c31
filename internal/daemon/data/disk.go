package data

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication/tree"
)

// roomToGoOn is the least that a standby must have free on the disk of each volume: a disk that would be full in a moment is none to take over with.
const roomToGoOn = 16 << 20

// spaceLasts is how long a standby stays unready after it last found its disk full. If space is freed on all nodes at once, the active node
// has noticed that by then, and does not move the service.
const spaceLasts = 4 * time.Second

// Unkeepable says why this node could not go on with the volumes of a service as its active; "": it could, or they have not been served here yet, and who serves
// them says what is in the way. What is mounted over them the volume server sees at once.
func (v *Copy) Unkeepable() string {
	v.mu.Lock()
	served := !v.lastAt.IsZero() // also while the next volume server starts, as after a move
	v.mu.Unlock()
	if !served {
		return ""
	}
	var found []string
	anyFull := false
	for _, vol := range v.Spec().Volumes {
		if why, full := unfitDisk(vol.Backing); why != "" {
			found, anyFull = append(found, fmt.Sprintf("volume %q: %s", vol.Name, why)), anyFull || full
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if anyFull {
		v.lastFull = time.Now()
	} else if len(found) == 0 && time.Since(v.lastFull) < spaceLasts {
		return "the disk of its replica was full a moment ago"
	}
	return strings.Join(found, "; ")
}

// unfitDisk looks at the directory that holds a copy.
func unfitDisk(backing string) (why string, full bool) {
	// Stat would still succeed on a file system that has shut down.
	header, err := os.Open(filepath.Join(backing, "header"))
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Sprintf("its replica in %s is missing: either the disk is not mounted or the directory was deleted", backing), false
	} else if err != nil {
		return "its replica cannot be read: " + err.Error(), false
	}
	header.Close()
	var fs unix.Statfs_t
	if err := unix.Statfs(backing, &fs); err != nil {
		return fmt.Sprintf("statfs %s: %v", backing, err), false
	}
	switch free := int64(fs.Bavail) * fs.Bsize; {
	case fs.Flags&unix.ST_RDONLY != 0 && tree.ReadOnly(backing):
		return fmt.Sprintf("the file system of %s is read-only", backing), false
	case tree.HasSnapshot(backing): // a repair may have filled the disk, and a promotion frees that space
	case free < roomToGoOn:
		return fmt.Sprintf("the disk holding %s is full: %s free", backing, human.Bytes(free)), true
	case fs.Files != 0 && fs.Ffree == 0:
		return fmt.Sprintf("the disk holding %s is full: no free inodes", backing), true
	}
	return "", false
}

func (v *Copy) backings() (out []string) {
	for _, d := range v.Spec().Volumes {
		out = append(out, d.Backing)
	}
	return out
}
