// Package disks knows what a node has of volumes on its disks: which backing directories it has made, which directories have been adopted as volumes or are given back, and
// whether what a spec names fits there. It serves nothing: replication/server does.
//
// A backing directory that was made once and is missing is a disk that is not mounted, never an empty volume: whoever made it anew would have the other copies follow nothing.
package disks

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/base/smallfile"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/memory/store"
)

// Kept is what a node remembers of a service's volumes: where they were mounted, and that its backing directories were made once, so that one that is
// missing is a disk that is not mounted, and is not filled anew.
type Kept struct {
	Mounts []string `json:"mounts"`
	Made   []string `json:"made"`
	Off    bool     `json:"off"`   // an operator keeps this copy away from the others
	Files  uint32   `json:"files"` // state.Service.Files as of the last volumes that were served here; 0: none ever were

	Images string `json:"images,omitempty"` // boot of the host in which images of regions were last kept here

	Had      map[string]Place     `json:"had"`      // every volume that was here, by its name, until it is released
	Scrubbed map[string]time.Time `json:"scrubbed"` // when each was last compared with the active's
}

// WhyNotRelease says why this node cannot release a volume that the spec no longer has, and what to do. Both are empty if it can.
// The command asks it, and so do messages that recommend the command.
func (k *Kept) WhyNotRelease(service, volume, self string) (why, do string) {
	at, ok := k.Had[volume]
	if !ok {
		return self + " never had this volume, or has already released it", "specify a node that had the volume with --node NAME"
	}
	if h, err := journal.ReadHeader(disk.OS{}, at.Backing); err == nil && (h.Service != service || h.Volume != volume) {
		return fmt.Sprintf("its backing directory %s now contains the volume %s/%s", at.Backing, h.Service, h.Volume),
			"if you have moved the old backing directory, copy the files from its subdirectory tree"
	}
	return "", ""
}

// Place is where a volume is.
type Place struct {
	Path    string `json:"path"`
	Backing string `json:"backing"`
	Number  uint8  `json:"number"`            // in its service, from 1
	Journal int64  `json:"journal"`           // journal_size
	Adopted bool   `json:"adopted,omitempty"` // and not served yet
	Files   uint32 `json:"files,omitempty"`   // state.Service.Files: volumes with the same one were served together and share a journal
	Disk    string `json:"disk,omitempty"`    // the file system of its backing directory
	Leaving string `json:"leaving,omitempty"` // it is being given back as this directory
	Removed bool   `json:"removed,omitempty"` // the service has continued without it, so the journal has nothing left for it
	Latest  bool   `json:"latest,omitempty"`  // this node was active when it was removed, so no other node is certain to have all its writes
}

// AdoptedNames returns the volumes that were adopted and have not been served yet.
func (k *Kept) AdoptedNames() (names []string) {
	for name, p := range k.Had {
		if p.Adopted {
			names = append(names, name)
		}
	}
	return names
}

// LatestNames returns the removed volumes of which this node has the latest files.
func (k *Kept) LatestNames() (names []string) {
	for name, p := range k.Had {
		if p.Latest {
			names = append(names, name)
		}
	}
	return names
}

// NoteRemoved marks the volumes that shared a journal with those that a volume server has just opened, but are no longer among them.
// holder says that the log names this node as the active one.
func (k *Kept) NoteRemoved(served []cluster.VolumeSpec, holder bool) {
	if len(served) == 0 {
		return
	}
	first, known := k.Had[served[0].Name]
	for name, p := range k.Had {
		if known && !first.Adopted && !p.Adopted && !p.Removed && p.Files == first.Files && !slices.Contains(cluster.VolumeNames(served), name) {
			p.Removed, p.Latest = true, holder
			k.Had[name] = p
		}
	}
}

// mayMake says whether backing directories that are not there may be made empty. files is what the log says now, inSync that it calls this member's copy in sync.
//
// Never where the present volumes of the service were served here before: a disk is not mounted, or lost. Where earlier ones were, which the spec has lost since, they
// were deleted if the file system is there that held them. And where this node never had any, the log calls it in sync only because the data are to begin here: that is so if
// the service never had volumes, and else other nodes may have copies that were to be kept.
func (k *Kept) mayMake(volumes []cluster.VolumeSpec, files uint32, inSync bool) bool {
	for i := range volumes {
		b := volumes[i].Backing
		if _, err := os.Lstat(filepath.Join(b, "header")); err == nil {
			continue
		}
		made := slices.Contains(k.Made, b)
		switch {
		case made && k.Files >= files, inSync && k.Files >= files, inSync && k.Files == 0 && files > 1:
			return false
		case made && k.diskOf(b) != DiskAt(b):
			return false
		}
	}
	return true
}

// Makes says whether a volume server is to make such directories as it starts. Not where all are there: one that is missing a moment later was on a disk that was just
// taken away, and an empty one in its place would count as the copy.
func (k *Kept) Makes(volumes []cluster.VolumeSpec, files uint32, inSync bool) bool {
	return k.mayMake(volumes, files, inSync) && slices.ContainsFunc(volumes, func(v cluster.VolumeSpec) bool {
		_, err := os.Lstat(filepath.Join(v.Backing, "header"))
		return errors.Is(err, os.ErrNotExist)
	})
}

// diskOf is the file system that held a backing directory.
func (k *Kept) diskOf(backing string) string {
	for _, p := range k.Had {
		if p.Backing == backing {
			return p.Disk
		}
	}
	return ""
}

// DiskAt names the file system of a directory, or of what is above it if it is not there.
func DiskAt(dir string) string {
	var st unix.Statfs_t
	for {
		err := unix.Statfs(dir, &st)
		if err == nil {
			return strconv.FormatUint(uint64(uint32(st.Fsid.Val[0]))<<32|uint64(uint32(st.Fsid.Val[1])), 16)
		}
		up := filepath.Dir(dir)
		if !errors.Is(err, unix.ENOENT) || up == dir {
			return "unknown"
		}
		dir = up
	}
}

func Read(file string) (k Kept, err error) {
	b, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(b, &k)
	}
	return k, err
}

func Write(file string, k Kept) error {
	b, err := json.Marshal(k)
	if err != nil {
		return err
	}
	return smallfile.Update(file, b)
}

// MemoryPlaces are where a file system in memory is looked for, in this order: the first one is the larger by default.
var MemoryPlaces = []string{"/dev/shm", "/run"}

// MemoryPlace is the one that is used.
func MemoryPlace() string {
	for _, p := range MemoryPlaces {
		if InMemory(p) == nil {
			return p
		}
	}
	return MemoryPlaces[0]
}

// InMemory wants a file system that a power cut takes, and that no disk slows.
func InMemory(dir string) error {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return fmt.Errorf("statfs %s: %w", dir, err)
	}
	if fs.Type != unix.TMPFS_MAGIC {
		return fmt.Errorf("%s is not a tmpfs", dir)
	}
	return nil
}

// RoomForRegions wants the regions of a spec to fit into memory: each as the image, as what arrives, and with what is kept for the next checkpoint.
func RoomForRegions(regions []cluster.MemorySpec) error {
	place := MemoryPlace()
	if err := InMemory(place); err != nil {
		return err
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(place, &fs); err != nil {
		return err
	}
	var need int64
	for i := range regions {
		need += 2*regions[i].Size + min(regions[i].Size, store.Spare)
	}
	if all := int64(fs.Blocks) * fs.Bsize; need > all {
		return fmt.Errorf("the memory regions and their receive buffers need %s, but %s has only %s", human.Bytes(need), place, human.Bytes(all))
	}
	return nil
}
