package patch

import (
	"math/rand/v2"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/tree"
)

// treeState shows trees as a restore point. A content number is the file id and the volume.
type treeState struct {
	delta.State
	trees []*tree.Tree
}

func (s treeState) Inode(r delta.Ref) (*delta.Inode, error) {
	if int(r.Volume) > len(s.trees) {
		return nil, nil
	}
	item, err := s.trees[r.Volume-1].Inode(r.ID)
	if err != nil {
		return nil, nil
	}
	st := item.Stat
	xattrs, err := delta.ParseXattrs(item.Xattrs)
	return &delta.Inode{Mode: st.Mode, UID: st.UID, GID: st.GID, Rdev: st.Rdev, Size: st.Size, Atime: st.Atime, Mtime: st.Mtime,
		Target: item.Target, Xattrs: xattrs, Content: uint64(r.ID)<<1 | uint64(r.Volume-1), Open: st.Nlink == 0}, err
}

func (s treeState) List(dir delta.Ref, _ uint64, _ int) (out []delta.Entry, err error) {
	all, err := entries(s.trees[dir.Volume-1], dir.ID)
	for _, e := range all {
		out = append(out, delta.Entry{Name: e.Name, ID: e.ID})
	}
	return out, err
}

func (s treeState) Read(first delta.Block, buf []byte) error {
	clear(buf[copy(buf, content(s.trees[first.Content&1], ID(first.Content>>1))[first.No*delta.BlockSize:]):])
	return nil
}

func (s treeState) Extents(content uint64, within delta.Extent) (out []delta.Extent, err error) {
	for no, buf := within.From, make([]byte, delta.BlockSize); no < within.To; no++ {
		if s.Read(delta.Block{Content: content, No: no}, buf); !delta.IsZero(buf) {
			out = append(out, delta.Extent{From: no, To: no + 1})
		}
	}
	return delta.Merge(out), nil
}

func TestCompareFindsEveryDifferenceWithoutAnArchiveOfThePresent(t *testing.T) {
	eachSeed(t, func(t *testing.T, disk string, rng *rand.Rand) {
		now := newReplica(t, disk, nil)
		defer now.close()
		now.work(rng, 10+rng.IntN(100))
		then := newReplica(t, disk, now.ops)
		defer then.close()
		then.work(rng, 20*rng.IntN(2))
		now.work(rng, 1+rng.IntN(100))
		if _, err := Compare(t.Context(), treeState{trees: then.trees}, now.trees[:1], func() {}); err != errOtherVolumes {
			t.Errorf("with a removed volume: %v", err)
		}
		past, err := Compare(t.Context(), treeState{trees: then.trees}, now.trees, func() {})
		must(t, err)
		must(t, now.promote(attempt, past))
		expect(t, now, then.text(), cluster.Rewound)
	})
}
