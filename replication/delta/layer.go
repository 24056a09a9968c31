package delta

import (
	"maps"
	"slices"

	"github.com/hanode/hanode/replication"
)

// Slot says where a layer keeps the data of a block. The layer's owner defines its meaning.
type Slot uint64

// Zeros is the slot of a block that contains only zeros.
const Zeros Slot = 0

// Layer is a delta over another state. Its reads may run concurrently, except for List.
type Layer struct {
	base   State
	load   func(Slot, []byte) error
	inodes map[Ref]*Inode
	dirs   map[Ref]*listing
	names  map[Ref][]Name
	blocks map[uint64]map[int64]Slot
}

// listing is the entries of one directory that a layer overrides.
type listing struct {
	ids    map[string]replication.FileID
	order  []Entry // without ids
	sorted bool
}

// NewLayer returns an empty layer. load reads the block in a slot.
func NewLayer(base State, load func(Slot, []byte) error) *Layer {
	return &Layer{base: base, load: load, inodes: map[Ref]*Inode{}, dirs: map[Ref]*listing{}, names: map[Ref][]Name{}, blocks: map[uint64]map[int64]Slot{}}
}

// PutInode overrides an inode. nil hides it.
func (l *Layer) PutInode(r Ref, n *Inode) { l.inodes[r] = n }

// HasInode reports whether the layer overrides an inode.
func (l *Layer) HasInode(r Ref) bool {
	_, ok := l.inodes[r]
	return ok
}

// PutEntry overrides a directory entry. 0 hides it.
func (l *Layer) PutEntry(n Name, id replication.FileID) {
	d := l.dirs[n.Dir]
	if d == nil {
		d = &listing{ids: map[string]replication.FileID{}}
		l.dirs[n.Dir] = d
	}
	old, had := d.ids[n.Name]
	if !had {
		d.order, d.sorted = append(d.order, Entry{Name: n.Name, Cookie: CookieOf(n.Name)}), false
	}
	if r := n.Dir.With(old); old != 0 {
		if l.names[r] = slices.DeleteFunc(l.names[r], func(o Name) bool { return o == n }); len(l.names[r]) == 0 {
			delete(l.names, r)
		}
	}
	d.ids[n.Name] = id
	if r := n.Dir.With(id); id != 0 {
		l.names[r] = append(l.names[r], n)
	}
}

// HasEntry reports whether the layer overrides a directory entry.
func (l *Layer) HasEntry(n Name) bool {
	_, ok := l.entry(n)
	return ok
}

func (l *Layer) entry(n Name) (id replication.FileID, ok bool) {
	if d := l.dirs[n.Dir]; d != nil {
		id, ok = d.ids[n.Name]
	}
	return id, ok
}

// PutSlot overrides a block.
func (l *Layer) PutSlot(b Block, s Slot) {
	slots := l.blocks[b.Content]
	if slots == nil {
		slots = map[int64]Slot{}
		l.blocks[b.Content] = slots
	}
	slots[b.No] = s
}

// Slot returns the slot of a block, if the layer overrides it.
func (l *Layer) Slot(b Block) (Slot, bool) {
	s, ok := l.blocks[b.Content][b.No]
	return s, ok
}

// Slots returns the overridden blocks of one content. The caller must not modify the map.
func (l *Layer) Slots(content uint64) map[int64]Slot { return l.blocks[content] }

// DropContent removes the overridden blocks of one content.
func (l *Layer) DropContent(content uint64) { delete(l.blocks, content) }

// Contents lists the contents of which the layer overrides blocks.
func (l *Layer) Contents() []uint64 { return slices.Sorted(maps.Keys(l.blocks)) }

// Inodes returns the overridden inodes. The caller must not modify the map.
func (l *Layer) Inodes() map[Ref]*Inode { return l.inodes }

// Entries iterates over the overridden directory entries.
func (l *Layer) Entries(yield func(Name, replication.FileID) bool) {
	for dir, d := range l.dirs {
		for name, id := range d.ids {
			if !yield(Name{dir, name}, id) {
				return
			}
		}
	}
}

func (l *Layer) Inode(r Ref) (*Inode, error) {
	if n, ok := l.inodes[r]; ok {
		return n, nil
	}
	return l.base.Inode(r)
}

func (l *Layer) Entry(n Name) (replication.FileID, error) {
	if id, ok := l.entry(n); ok {
		return id, nil
	}
	return l.base.Entry(n)
}

func (l *Layer) List(dir Ref, after uint64, limit int) ([]Entry, error) {
	d := l.dirs[dir]
	if d == nil {
		return l.base.List(dir, after, limit)
	}
	var out []Entry
	for from := after; len(out) < limit; {
		page, err := l.base.List(dir, from, limit)
		if err != nil {
			return nil, err
		}
		for _, e := range page {
			if _, hidden := d.ids[e.Name]; !hidden {
				out = append(out, e)
			}
			from = e.Cookie
		}
		if len(page) < limit {
			break
		}
	}
	if !d.sorted {
		slices.SortFunc(d.order, compareEntries)
		d.sorted = true
	}
	start, _ := slices.BinarySearchFunc(d.order, Entry{Cookie: after + 1}, compareEntries)
	for i, added := start, 0; i < len(d.order) && added < limit; i++ {
		e := d.order[i]
		if e.ID = d.ids[e.Name]; e.ID != 0 {
			out, added = append(out, e), added+1
		}
	}
	slices.SortFunc(out, compareEntries)
	return out[:min(len(out), limit)], nil
}

func (l *Layer) Names(r Ref) ([]Name, error) {
	names, err := l.base.Names(r)
	return append(slices.DeleteFunc(names, l.HasEntry), l.names[r]...), err
}

func (l *Layer) Read(first Block, buf []byte) error {
	slots := l.blocks[first.Content]
	count := int64(len(buf) / BlockSize)
	for i := int64(0); i < count; {
		var err error
		end := i + 1
		switch slot, ok := slots[first.No+i]; {
		case ok && slot == Zeros:
			clear(buf[i*BlockSize : end*BlockSize])
		case ok:
			err = l.load(slot, buf[i*BlockSize:end*BlockSize])
		default:
			for ; end < count; end++ {
				if _, ok := slots[first.No+end]; ok {
					break
				}
			}
			err = l.base.Read(Block{first.Content, first.No + i}, buf[i*BlockSize:end*BlockSize])
		}
		if err != nil {
			return err
		}
		i = end
	}
	return nil
}

func (l *Layer) Extents(content uint64, within Extent) ([]Extent, error) {
	out, err := l.base.Extents(content, within)
	slots := l.blocks[content]
	if within.To-within.From < int64(len(slots)) {
		for no := within.From; no < within.To; no++ {
			if slots[no] != Zeros {
				out = append(out, Extent{no, no + 1})
			}
		}
		return Merge(out), err
	}
	for no, slot := range slots {
		if slot != Zeros && no >= within.From && no < within.To {
			out = append(out, Extent{no, no + 1})
		}
	}
	return Merge(out), err
}

// Diff compares the layer ("then") with its base ("now").
func (l *Layer) Diff() (d Diff, err error) {
	for r, then := range l.inodes {
		c := InodeChange{Ref: r, Then: then}
		if c.Now, err = l.base.Inode(r); err != nil {
			return d, err
		}
		if then != nil && then.Type() == TypeRegular {
			size := Blocks(then.Size)
			if c.Whole = c.Now == nil || c.Now.Content != then.Content; c.Whole {
				if c.Blocks, err = l.Extents(then.Content, Extent{0, size}); err != nil {
					return d, err
				}
			} else {
				for no := range l.blocks[then.Content] {
					if no < size {
						c.Blocks = append(c.Blocks, Extent{no, no + 1})
					}
				}
				c.Blocks = Merge(c.Blocks)
			}
		}
		if then != nil || c.Now != nil {
			d.Inodes = append(d.Inodes, c)
		}
	}
	for name, then := range l.Entries {
		now, err := l.base.Entry(name)
		if err != nil {
			return d, err
		}
		if now != then {
			d.Entries = append(d.Entries, EntryChange{name, then, now})
		}
	}
	return d, nil
}
