package patch

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/tree"
)

var errOtherVolumes = errors.New("a service cannot be rewound past a change of its volumes. Choose a later point, or copy files with hanode rewind restore")

// FromSnapshot returns each volume of a restore point. diff compares it with the present state.
func FromSnapshot(s delta.State, diff delta.Diff, volumes int) ([]Past, error) {
	all := make([]*snapshot, volumes)
	for i := range all {
		all[i] = &snapshot{state: s, volume: uint8(i + 1), inodes: map[ID]*delta.Inode{}, changes: map[ID]Change{}}
	}
	of := func(r delta.Ref) (*snapshot, error) {
		if r.Volume == 0 || int(r.Volume) > volumes {
			return nil, fmt.Errorf("volume number %d was removed after the restore point: %w", r.Volume, errOtherVolumes)
		}
		return all[r.Volume-1], nil
	}
	for _, c := range diff.Entries {
		v, err := of(c.Dir)
		if err != nil {
			return nil, err
		}
		v.changes[c.Dir.ID] = Change{ID: c.Dir.ID}
	}
	for _, c := range diff.Inodes {
		v, err := of(c.Ref)
		if err != nil {
			return nil, err
		}
		v.inodes[c.ID], v.changes[c.ID] = c.Then, Change{ID: c.ID, Whole: c.Whole, Ranges: rangesOf(c.Blocks)}
	}
	out := make([]Past, volumes)
	for i, v := range all {
		if root, changed := v.inodes[replication.RootID]; changed && root == nil {
			return nil, fmt.Errorf("volume number %d was added after the restore point: %w", i+1, errOtherVolumes)
		}
		out[i] = v
	}
	return out, nil
}

func rangesOf(blocks []delta.Extent) (out []Range) {
	for _, e := range blocks {
		out = append(out, Range{e.From * delta.BlockSize, (e.To - e.From) * delta.BlockSize})
	}
	return out
}

// snapshot is one volume of a restore point in an archive.
type snapshot struct {
	state   delta.State
	volume  uint8
	inodes  map[ID]*delta.Inode // those that came with the differences; nil: it did not exist
	changes map[ID]Change
}

func (s *snapshot) Changes() ([]Change, error) {
	return slices.SortedFunc(maps.Values(s.changes), func(a, b Change) int { return cmp.Compare(a.ID, b.ID) }), nil
}

func (s *snapshot) inode(id ID) (*delta.Inode, error) {
	if n, ok := s.inodes[id]; ok {
		return n, nil
	}
	return s.state.Inode(delta.Ref{Volume: s.volume, ID: id})
}

func (s *snapshot) Inode(id ID) (tree.Item, bool, error) {
	n, err := s.inode(id)
	if err != nil || n == nil || n.Open {
		return tree.Item{}, false, err
	}
	item := tree.Item{Entry: tree.Entry{ID: id, Type: n.Type()}, Target: n.Target,
		Stat: tree.Stat{Mode: n.Mode, UID: n.UID, GID: n.GID, Rdev: n.Rdev, Size: n.Size, Atime: n.Atime, Mtime: n.Mtime, Ctime: n.Ctime}}
	for _, x := range n.Xattrs {
		item.Xattrs = replication.AppendXattr(item.Xattrs, x.Name, []byte(x.Value))
	}
	return item, true, nil
}

func (s *snapshot) Entries(dir ID) (map[string]ID, error) {
	out := map[string]ID{}
	return out, delta.Each(s.state, delta.Ref{Volume: s.volume, ID: dir}, func(e delta.Entry) error {
		out[e.Name] = e.ID
		return nil
	})
}

func (s *snapshot) file(id ID) (*delta.Inode, error) {
	n, err := s.inode(id)
	if err == nil && n == nil {
		err = fmt.Errorf("file id %x is missing from the restore point", uint64(id))
	}
	return n, err
}

func (s *snapshot) Extents(id ID) ([]Range, error) {
	if c := s.changes[id]; c.Whole {
		return c.Ranges, nil
	}
	n, err := s.file(id)
	if err != nil {
		return nil, err
	}
	blocks, err := s.state.Extents(n.Content, delta.Extent{To: delta.Blocks(n.Size)})
	return rangesOf(blocks), err
}

func (s *snapshot) ReadAt(id ID, b []byte, off int64) error {
	n, err := s.file(id)
	if err == nil {
		_, err = delta.ReadAt(s.state, n, b, off)
	}
	if err != nil {
		if path, ok := delta.PathOf(s.state, delta.Ref{Volume: s.volume, ID: id}); ok {
			return fmt.Errorf("cannot read %q: %w", strings.Join(path, "/"), err)
		}
	}
	return err
}
