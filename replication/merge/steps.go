package merge

import (
	"cmp"
	"maps"
	"slices"
)

// Act is what a step does. Steps come in the order of these values. Files on their way to a name
// wait in a directory of the merge, so that no change has to wait for another one.
type Act uint8

const (
	Make    Act = iota // their file Theirs is made in the waiting place, as File
	Hold               // File gets a name in the waiting place; a directory moves there
	Unname             // the name At goes, if it is still Old
	Place              // File gets the name At, if that is free or still Old; else one beside it
	Beside             // File gets a name beside At
	Drop               // the directory File goes if it is empty; else it returns to At
	Replay             // the operations on Theirs are repeated on File, if it is still as Seen
	Rewrite            // the same, after File has got the content that the set has kept
)

// Step is one thing that is done to the volume.
type Step struct {
	Act    Act
	Key    ID // of its change
	File   ID
	Theirs ID
	Stands bool // Make: the new file stands for theirs from now on
	At     Slot
	Old    ID
	Seen   Stamp // of Old, or of File
}

func (c *Change) comesBack() bool { return c.Verdict == Clean || c.Verdict == TakeTheirs }

// renames are our slots that a change gives another file, or none.
func (d *decider) renames(c *Change) map[Slot]ID {
	out := map[Slot]ID{}
	for _, id := range c.files {
		switch o := d.ourFile(id); {
		case o == nil && len(c.slots) == 0:
			out[d.home(id)] = d.ref(id)
		case o != nil && len(d.bases[id]) > 0 && (o.IsDir() || !d.survives(id)):
			out[o.At] = 0 // wherever our side has moved it
		}
	}
	for _, s := range c.slots {
		out[d.ourSlot(s)] = d.ref(d.theirs.slots[s].end)
	}
	maps.DeleteFunc(out, func(s Slot, id ID) bool { return d.ours.Slots[s] == id })
	return out
}

// copies are their files that KeepBoth puts beside ours.
func (d *decider) copies(c *Change) []ID {
	return slices.DeleteFunc(slices.Clone(c.files), func(id ID) bool {
		o := d.ourFile(id)
		return c.Verdict != KeepBoth || !d.survives(id) || d.stands[id] != 0 || o != nil && o.IsDir()
	})
}

// outcome is the tree as the verdicts leave it.
type outcome struct {
	ours    *Ours
	parent  map[ID]ID // where it is another one than now; 0: the file has lost its name
	entries map[ID]int
	wanted  map[Slot]int
}

func (d *decider) outcome() *outcome {
	o := &outcome{d.ours, map[ID]ID{}, map[ID]int{}, map[Slot]int{}}
	for _, c := range d.plan.Changes {
		if !c.comesBack() {
			continue
		}
		for s, id := range d.renames(c) {
			o.wanted[s]++
			if old := d.ours.Slots[s]; old != 0 {
				o.entries[s.Dir]--
				if _, placed := o.parent[old]; !placed {
					o.parent[old] = 0
				}
			}
			if id != 0 {
				o.entries[s.Dir]++
				o.parent[id] = s.Dir
			}
		}
	}
	var homes []Slot
	var copies []ID
	for _, c := range d.plan.Changes {
		for _, id := range d.copies(c) {
			o.parent[id|fresh], homes, copies = d.ours.Root, append(homes, d.home(id)), append(copies, id|fresh)
		}
	}
	for i, id := range copies { // a copy whose directory is gone stays in the root
		if o.parent[id] = homes[i].Dir; !o.reaches(id) {
			o.parent[id] = d.ours.Root
		}
	}
	return o
}

// reaches says whether a way leads from the root to a directory.
func (o *outcome) reaches(dir ID) bool {
	for n := len(o.ours.Files) + len(o.parent); n >= 0 && dir != 0 && dir != o.ours.Root; n-- {
		up, moved := o.parent[dir]
		if f := o.ours.Files[dir]; !moved && f != nil {
			up = f.At.Dir
		}
		dir = up
	}
	return dir == o.ours.Root
}

// misfit says why the names of a change do not fit into the tree; "": they do.
func (d *decider) misfit(c *Change, o *outcome) string {
	names := d.renames(c)
	for _, id := range c.files {
		if len(d.bases[id]) > 0 && len(d.ends[id]) == 0 && d.survives(id) && !d.keepsName(id) {
			return "modified in the set, but would be left without a name in the volume"
		}
	}
	for _, s := range slices.SortedFunc(maps.Keys(names), compareSlots) {
		old := d.ours.Slots[s]
		switch f := d.ours.Files[old]; {
		case d.owner[old] != nil && d.owner[old] != c, o.wanted[s] > 1 && d.owner[old] != c:
			return "another file from the set uses the same name"
		case f != nil && f.IsDir() && o.parent[old] == 0 && f.Entries+o.entries[old] > 0:
			return "the directory is not empty in the volume"
		case names[s] != 0 && !o.reaches(s.Dir):
			return "its parent directory does not exist in the volume"
		}
	}
	return ""
}

// blockMisfits makes collisions of the changes that do not fit, and says whether there were any.
func (d *decider) blockMisfits() (found bool) {
	o := d.outcome()
	for _, c := range d.plan.Changes {
		if !c.comesBack() {
			continue
		}
		if why := d.misfit(c, o); why != "" {
			c.Collision, c.blocked, found = why, true, true
			d.choose(c)
		}
	}
	return found
}

func (d *decider) writeSteps() {
	o := d.outcome()
	for _, c := range d.plan.Changes {
		add := func(s Step) {
			s.Key = c.Key
			d.plan.Steps = append(d.plan.Steps, s)
		}
		for _, id := range d.copies(c) {
			add(Step{Act: Make, File: id | fresh, Theirs: id, Stands: d.theirs.Files[id].Dir})
			add(Step{Act: Beside, File: id | fresh, At: Slot{o.parent[id|fresh], d.home(id).Name}})
		}
		if c.comesBack() {
			d.nameSteps(c, o, add)
			d.contentSteps(c, add)
		}
	}
	slices.SortStableFunc(d.plan.Steps, func(x, y Step) int { return cmp.Compare(x.Act, y.Act) })
}

func (d *decider) nameSteps(c *Change, o *outcome, add func(Step)) {
	names := d.renames(c)
	for _, s := range slices.SortedFunc(maps.Keys(names), compareSlots) {
		id, step := names[s], Step{At: s, Old: d.ours.Slots[s]}
		coming := d.ours.Files[id]
		isDir := coming != nil && coming.IsDir() || id&fresh != 0 && d.theirs.Files[id&^fresh].Dir
		if old := d.ours.Files[step.Old]; old != nil {
			switch step.Seen = old.Stamp; {
			case old.IsDir() && o.parent[step.Old] == 0:
				add(Step{Act: Hold, File: step.Old})
				add(Step{Act: Drop, File: step.Old, At: s})
			case !old.IsDir() && (id == 0 || isDir):
				step.Act = Unname
				add(step)
			}
		}
		if coming != nil {
			add(Step{Act: Hold, File: id})
		}
		if id != 0 {
			step.Act, step.File = Place, id
			add(step)
		}
	}
}

func (d *decider) contentSteps(c *Change, add func(Step)) {
	for _, id := range c.files {
		o, step := d.ourFile(id), Step{Act: Replay, File: d.ref(id), Theirs: id}
		switch {
		case !d.survives(id):
			continue
		case o == nil:
			add(Step{Act: Make, File: step.File, Theirs: id, Stands: true})
			continue
		case d.touched(id):
			step.Act = Rewrite
		case !d.needsReplay(id):
			continue
		}
		if step.Seen = o.Stamp; !o.IsDir() {
			add(Step{Act: Hold, File: step.File})
		}
		add(step)
	}
}
