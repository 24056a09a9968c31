package resync

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/smallfile"
)

// A set covers all volumes of a service. This file limits commands to one of them.

// VolumesExcept returns the other volumes that have files in the set.
func (s *Summary) VolumesExcept(volume string) []string {
	return slices.DeleteFunc(slices.Clone(s.Volumes), func(name string) bool { return name == volume })
}

// Qualify returns the argument for Restore that cannot select a file of another volume, unless it names that volume.
func (s *Summary) Qualify(volume, which string) (string, error) {
	if prefix, _, found := strings.Cut(which, ":"); volume == "" || found && slices.Contains(s.Volumes, prefix) {
		return which, nil
	}
	qualified := volume + ":" + which
	err := s.eachFile(func(f AsideFile) {
		if f.Volume == volume && fmt.Sprintf("%x", uint64(f.ID)) == which {
			qualified = which
		}
	})
	return qualified, err
}

// discarding serializes the changes to listings.
var discarding sync.Mutex

// DiscardVolume removes the files of one volume from a set, or those of all volumes if the name is empty. The set and its
// records are deleted with the last volume.
func DiscardVolume(dir, name, volume string) error {
	discarding.Lock()
	defer discarding.Unlock()
	s, err := Summarize(dir, name)
	if err != nil {
		return err
	}
	if volume == "" || len(s.VolumesExcept(volume)) == 0 {
		return Discard(dir, name)
	}
	rest, contents := s.Set, ""
	rest.Kept = 0
	if err := s.eachFile(func(f AsideFile) {
		path := f.content(dir, name)
		var st unix.Stat_t
		if f.Volume != volume {
			if rest.Files = append(rest.Files, f); f.Kept && unix.Stat(path, &st) == nil {
				rest.Kept += min(st.Size, st.Blocks*512)
			}
		} else if contents = filepath.Dir(path); f.Omitted != "" && f.Kind == kindText(unix.S_IFREG) {
			rest.Omitted--
		}
	}); err != nil {
		return err
	}
	listing, err := rest.encode()
	if err != nil {
		return err
	}
	// The listing goes first, so that it never names content that is gone.
	if err := smallfile.Replace(s.listing, listing, 0o600); err != nil {
		return err
	}
	return os.RemoveAll(contents)
}
