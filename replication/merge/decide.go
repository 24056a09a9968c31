package merge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Verdict is what becomes of a change. Those that begin with Take and Keep are also choices.
type Verdict string

const (
	Open       Verdict = "open"  // a collision that nothing has settled
	Clean      Verdict = "merge" // our side has not touched it
	Same       Verdict = "same"  // our side did the same
	KeepOurs   Verdict = "ours"
	TakeTheirs Verdict = "theirs"
	KeepBoth   Verdict = "both"  // their version gets a name beside ours
	TakeNewer  Verdict = "newer" // a choice only: KeepOurs or TakeTheirs, by the time of the last change
)

// Choices are the operator's.
type Choices struct {
	Policy    Verdict            // for collisions; "": they stay open
	ByPath    map[string]Verdict // goes before the policy, and counts without a collision too
	Databases bool               // files of databases are treated like all others
}

// Past is what earlier merges of the same set have done.
type Past struct {
	Settled map[ID]bool // by Change.Key
	Made    map[ID]ID   // our files that stand for theirs
	Torn    map[ID]bool // our files in which a merge was interrupted
}

// Version is how one side has left the files of a change.
type Version struct {
	Gone        bool
	Size, Time  int64
	SizeUnknown bool
}

// Change is what their side did to one file, or to files that followed each other under a name.
type Change struct {
	Key          ID
	Paths        []string
	Did          string // made, changed, replaced, renamed, removed
	Operations   int
	Collision    string // why it does not come back by itself; "": it does
	Database     bool
	Verdict      Verdict
	Ours, Theirs Version

	files   []ID
	slots   []Slot
	blocked bool // their version cannot take the place of ours
	torn    bool
}

// Plan is what a merge does.
type Plan struct {
	Changes []*Change
	Steps   []Step
	Settled int // changes that earlier merges have settled
}

// fresh marks the id of a file that has yet to be made.
const fresh ID = 1 << 63

type decider struct {
	theirs  *Theirs
	ours    *Ours
	past    Past
	choices Choices
	stands  map[ID]ID     // our files that stand for theirs, with directories that both sides made
	ends    map[ID][]Slot // the names that their side gave to a file
	bases   map[ID][]Slot // the names that it took from a file
	owner   map[ID]*Change
	plan    Plan
}

// Decide plans a merge. It fails if a choice makes no sense.
func Decide(theirs *Theirs, ours *Ours, past Past, choices Choices) (Plan, error) {
	d := &decider{theirs: theirs, ours: ours, past: past, choices: choices,
		stands: map[ID]ID{}, ends: map[ID][]Slot{}, bases: map[ID][]Slot{}, owner: map[ID]*Change{}}
	maps.Copy(d.stands, past.Made)
	all := d.group()
	d.joinDirectories()
	for _, c := range all {
		d.describe(c)
		if past.Settled[c.Key] {
			d.plan.Settled++
			continue
		}
		d.plan.Changes = append(d.plan.Changes, c)
		for _, id := range c.files {
			d.owner[d.ref(id)] = c
		}
	}
	if err := choices.check(all); err != nil {
		return Plan{}, err
	}
	for _, c := range d.plan.Changes {
		d.compare(c)
		d.choose(c)
	}
	for d.blockMisfits() {
	}
	slices.SortStableFunc(d.plan.Changes, func(x, y *Change) int { return strings.Compare(x.Paths[0], y.Paths[0]) })
	d.writeSteps()
	return d.plan, nil
}

func (ch Choices) check(all []*Change) error {
	if !slices.Contains([]Verdict{"", TakeNewer, KeepOurs, TakeTheirs, KeepBoth}, ch.Policy) {
		return fmt.Errorf("unknown policy %q: use newer, ours, theirs or both", ch.Policy)
	}
	unknown := maps.Clone(ch.ByPath)
	for _, c := range all {
		first := ""
		for _, p := range c.Paths {
			if delete(unknown, p); ch.ByPath[p] == "" {
				continue
			}
			if !slices.Contains([]Verdict{KeepOurs, TakeTheirs, KeepBoth}, ch.ByPath[p]) {
				return fmt.Errorf("invalid choice %q for %q: use ours, theirs or both", ch.ByPath[p], p)
			}
			if first = cmp.Or(first, p); ch.ByPath[p] != ch.ByPath[first] {
				return fmt.Errorf("%q and %q are part of the same change: make the same choice for both", first, p)
			}
		}
	}
	if len(unknown) > 0 {
		return fmt.Errorf("the set does not change %q: use the file names that --plan shows", slices.Sorted(maps.Keys(unknown))[0])
	}
	return nil
}

// group makes changes of the files that followed each other under a name.
func (d *decider) group() (all []*Change) {
	t := d.theirs
	for _, s := range slices.SortedFunc(maps.Keys(t.slots), compareSlots) {
		if x := t.slots[s]; x.base != x.end {
			d.bases[x.base], d.ends[x.end] = append(d.bases[x.base], s), append(d.ends[x.end], s)
		}
	}
	seen := map[ID]bool{0: true}
	for _, id := range slices.Sorted(maps.Keys(t.Files)) {
		f := t.Files[id]
		named := !f.Born && (f.Path != "" || d.ours.Files[id] != nil)
		if seen[id] || len(d.bases[id])+len(d.ends[id]) == 0 && !(named && f.hasEdits()) {
			continue
		}
		c := &Change{Key: id, files: []ID{id}}
		seen[id] = true
		for i := 0; i < len(c.files); i++ {
			for _, s := range slices.Concat(d.ends[c.files[i]], d.bases[c.files[i]]) {
				c.slots = append(c.slots, s)
				for _, other := range []ID{t.slots[s].base, t.slots[s].end} {
					if !seen[other] {
						seen[other], c.files = true, append(c.files, other)
					}
				}
			}
		}
		slices.SortFunc(c.slots, compareSlots)
		c.slots = slices.Compact(c.slots)
		all = append(all, c)
	}
	return all
}

func compareSlots(x, y Slot) int {
	return cmp.Or(cmp.Compare(x.Dir, y.Dir), strings.Compare(x.Name, y.Name))
}

// joinDirectories lets our directory stand for theirs where both sides made one of the same name.
func (d *decider) joinDirectories() {
	for again := true; again; {
		again = false
		for id, f := range d.theirs.Files {
			if !f.Born || !f.Dir || d.stands[id] != 0 || len(d.ends[id]) == 0 {
				continue
			}
			there := d.ours.Slots[d.ourSlot(d.ends[id][0])]
			if old := d.theirs.Files[there]; there != 0 && d.ours.Files[there].IsDir() && (old == nil || old.Born) {
				d.stands[id], again = there, true
			}
		}
	}
}

// ref is our file for one of theirs. It is marked fresh if there is none.
func (d *decider) ref(id ID) ID {
	ours := d.stands[id]
	if f := d.theirs.Files[id]; ours == 0 && (f == nil || !f.Born) {
		ours = id
	}
	if id != 0 && d.ours.Files[ours] == nil {
		return id | fresh
	}
	return ours
}

func (d *decider) ourSlot(s Slot) Slot { return Slot{d.ref(s.Dir), s.Name} }

func (d *decider) ourFile(id ID) *OurFile { return d.ours.Files[d.ref(id)] }

// survives says whether a file has a name at the end of their operations.
func (d *decider) survives(id ID) bool {
	f, o := d.theirs.Files[id], d.ourFile(id)
	switch {
	case len(d.ends[id]) > 0 || len(d.bases[id]) == 0:
		return true
	case f.Dir || o != nil && o.IsDir():
		return false
	case o != nil && !d.touched(id):
		return d.keepsName(id)
	}
	return f.Kept && (f.edited || d.keepsName(id)) // it may have hard links
}

// keepsName says whether our file has a name that their operations do not take away.
func (d *decider) keepsName(id ID) bool {
	o, taken := d.ourFile(id), 0
	for _, s := range d.bases[id] {
		if d.ours.Slots[d.ourSlot(s)] == d.ref(id) {
			taken++
		}
	}
	return o != nil && o.Links > taken
}

// touched says whether our side has changed, since the fork, a file that it still has.
func (d *decider) touched(id ID) bool {
	f, o := d.theirs.Files[id], d.ourFile(id)
	switch {
	case d.stands[id] != 0 || o.IsDir() && !f.edited: // a directory is judged by its entries
		return false
	case d.theirs.Partial:
		return true
	case f.AtFork != 0:
		return o.Changed != f.AtFork
	}
	return o.Changed > d.theirs.Quiet
}

// needsReplay says whether our file lacks operations on its content or attributes.
func (d *decider) needsReplay(id ID) bool {
	return d.stands[id] == 0 && d.theirs.Files[id].hasEdits() && d.survives(id)
}

// pathOf is the path of one of our slots. A directory that we lack has the name that they gave it.
func (d *decider) pathOf(s Slot) string {
	path := s.Name
	for range len(d.ours.Files) + len(d.theirs.Files) {
		switch o, ends := d.ours.Files[s.Dir], d.ends[s.Dir&^fresh]; {
		case s.Dir == d.ours.Root:
			return path
		case o != nil:
			s = o.At
		case s.Dir != 0 && len(ends) > 0:
			s = d.ourSlot(ends[0])
		default:
			return ""
		}
		path = s.Name + "/" + path
	}
	return ""
}

// home is the slot in which their version of a file belongs.
func (d *decider) home(id ID) Slot {
	if ends := d.ends[id]; len(ends) > 0 {
		return d.ourSlot(ends[0])
	} else if o := d.ourFile(id); o != nil {
		return o.At
	}
	return d.ours.slotAt(d.theirs.Files[id].Path)
}

// describe fills in what a person is told of a change.
func (d *decider) describe(c *Change) {
	c.Ours.Gone, c.Theirs.Gone = true, true
	seeOurs := func(o *OurFile) {
		if o != nil && (c.Ours.Gone || o.Changed > c.Ours.Time) {
			c.Ours = Version{Size: o.Size, Time: o.Changed}
		}
	}
	born := 0
	for _, id := range c.files {
		f := d.theirs.Files[id]
		c.Operations, c.Theirs.Time = c.Operations+f.Count, max(c.Theirs.Time, f.Last)
		if d.survives(id) {
			c.Theirs.Gone, c.Theirs.Size = false, c.Theirs.Size+f.Size
			c.Theirs.SizeUnknown = c.Theirs.SizeUnknown || !f.Sized
		}
		if seeOurs(d.ourFile(id)); f.Born {
			born++
		}
	}
	for _, s := range c.slots {
		x := d.theirs.slots[s]
		c.Paths = append(c.Paths, cmp.Or(d.pathOf(d.ourSlot(s)), d.theirs.Files[cmp.Or(x.end, x.base)].Path, s.Name))
		seeOurs(d.ours.Files[d.ours.Slots[d.ourSlot(s)]])
	}
	switch {
	case len(c.slots) == 0:
		c.Did, c.Paths = "changed", []string{cmp.Or(d.pathOf(d.home(c.Key)), d.theirs.Files[c.Key].Path, ".")}
		seeOurs(d.ours.Files[d.ours.Slots[d.home(c.Key)]])
	case born == len(c.files):
		c.Did = "made"
	case born > 0:
		c.Did = "replaced"
	case len(c.files) == 1 && len(d.ends[c.Key]) == 0:
		c.Did = "removed"
	default:
		c.Did = "renamed"
	}
	c.Database = slices.ContainsFunc(c.Paths, d.ours.ofDatabase)
}

// compare finds out whether our side is in the way of a change.
func (d *decider) compare(c *Change) {
	same := true
	collide := func(why string) { c.Collision = cmp.Or(c.Collision, why) }
	for _, id := range c.files {
		f, o := d.theirs.Files[id], d.ourFile(id)
		same = same && !d.needsReplay(id) && (o == nil || d.survives(id))
		switch {
		case d.past.Torn[d.ref(id)]:
			c.torn, c.Collision = true, "an earlier merge of this file was interrupted; finish it with --theirs"
		case o == nil && !f.Born && d.survives(id):
			collide("deleted or replaced in the volume")
		case o != nil && d.touched(id):
			collide("also modified in the volume")
		}
	}
	for _, s := range c.slots {
		x, has := d.theirs.slots[s], d.ours.Slots[d.ourSlot(s)]
		same = same && has == d.ref(x.end)
		switch {
		case has == d.ref(x.base) || has == d.ref(x.end) && (x.base == 0 || d.ourFile(x.base) == nil):
		case has == 0:
			collide("deleted or renamed in the volume")
		default:
			collide("another file in the volume has the same name")
		}
	}
	if same && !c.torn {
		c.Verdict, c.Collision = Same, ""
	}
}

// choose gives a change its verdict.
func (d *decider) choose(c *Change) {
	var v Verdict
	for _, p := range c.Paths {
		v = cmp.Or(v, d.choices.ByPath[p])
	}
	switch policy := d.choices.Policy; {
	case c.Verdict == Same:
		return
	case v != "":
	case c.torn && policy != TakeTheirs:
	case c.Database && !d.choices.Databases:
		if c.Collision = cmp.Or(c.Collision, "part of a database"); policy == KeepOurs {
			v = KeepOurs
		}
	case c.Collision == "":
		v = Clean
	case policy != TakeNewer:
		v = policy
	case c.Ours.Gone: // nothing tells when
	case c.Theirs.Time > c.Ours.Time:
		v = TakeTheirs
	default:
		v = KeepOurs
	}
	lacks := func(id ID) bool {
		f := d.theirs.Files[id]
		return d.survives(id) && !f.Born && !f.Kept && (v == KeepBoth || d.ourFile(id) == nil || d.touched(id))
	}
	if (v == TakeTheirs || v == KeepBoth) && slices.ContainsFunc(c.files, lacks) {
		v, c.Collision = Open, "its content was not saved in the set"
	}
	if v == "" || v == TakeTheirs && c.blocked {
		v = Open
	}
	c.Verdict = v
}
