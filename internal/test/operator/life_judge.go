package operator

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Labels of a divergent set. The manual says that a set with one of the first two is safe to discard.
const (
	neverAcknowledged = "never acknowledged"
	neverFsynced      = "never fsynced"
	mayBeAcknowledged = "possibly acknowledged"
)

// write is one version of a file.
type write struct {
	event
	returned bool     // its system calls have succeeded
	promised bool     // it was fsynced, or had returned before an orderly shutdown
	waived   bool     // the operator has knowingly given it up
	next     []*write // the writes that overwrote it
}

// contents has the files of several volumes.
type contents map[string]files

// has reports whether every block of a write is present, or was overwritten by a program that had seen it.
func (c contents) has(w *write) bool {
	ids := c[w.Volume][w.File]
	return len(ids) > 0 && !slices.ContainsFunc(ids, func(id string) bool { return !w.leadsTo(id, set{}) })
}

func (w *write) leadsTo(id string, visited set) bool {
	if w.ID == id || visited[w.ID] {
		return w.ID == id
	}
	visited[w.ID] = true
	return slices.ContainsFunc(w.next, func(n *write) bool { return n.leadsTo(id, visited) })
}

// split divides writes into those that are present and those that are missing.
func (c contents) split(writes []*write) (present, missing []*write) {
	for _, w := range writes {
		if c.has(w) {
			present = append(present, w)
		} else {
			missing = append(missing, w)
		}
	}
	return present, missing
}

func (c contents) put(volume, file string, ids []string) {
	if c[volume] == nil {
		c[volume] = files{}
	}
	c[volume][file] = ids
}

func describeWrites(all []*write) string {
	one := func(w *write) string {
		return fmt.Sprintf("%s/%s, written on %s at %s", w.Volume, w.File, w.Node, clock(w.At))
	}
	if len(all) == 1 {
		return "1 write (" + one(all[0]) + ")"
	}
	return fmt.Sprintf("%d writes (from %s, to %s)", len(all), one(all[0]), one(all[len(all)-1]))
}

// divergentSet is a set that the product lists.
type divergentSet struct {
	node, name, label string
	listed            set      // the names of the files that its operations have changed
	restored          contents // what "volume divergent restore" has returned
	judged            bool     // it existed at an earlier checkpoint
}

// ledger is the judge of a lifecycle scenario. It does no I/O.
type ledger struct {
	writes      []*write
	byID        map[string]*write
	off         set
	start, last event // the newest start of the service, and its newest sign of life
	overlap     *violation
	rewound     bool // a rewind may have written old files again

	// Since the last checkpoint:
	started     set  // the nodes on which the service has started
	unseenStart bool // an epoch has passed in which it did not get that far
	touched     bool // the operator has adopted, changed or restored the files of a replica
}

func newLedger() *ledger {
	return &ledger{byID: map[string]*write{}, off: set{}, started: set{}}
}

func (j *ledger) add(e event) {
	switch e.Kind {
	case eventOff, eventOn:
		j.off[e.Node] = e.Kind == eventOff
	case eventStart:
		j.unseenStart = j.unseenStart || e.Epoch > j.start.Epoch+1
		j.start, j.started[e.Node] = e, true
	case eventAlive, eventIdle:
		if e.Node == j.start.Node && !j.off[e.Node] {
			j.last = e
		}
	case eventBegin:
		w := &write{event: e}
		j.writes, j.byID[e.ID] = append(j.writes, w), w
		for _, id := range e.Over {
			if old := j.byID[id]; old != nil {
				old.next = append(old.next, w)
			}
		}
	case eventReturned, eventSynced:
		if w := j.byID[e.ID]; !j.off[e.Node] {
			w.returned, w.promised = true, e.Kind == eventSynced
			if w.promised && e.Node != operatorName && j.last.Node == j.start.Node && e.Node != j.last.Node && w.At.After(j.last.At) {
				j.overlap = &violation{splitBrain, fmt.Sprintf("%s was fsynced although %s has served since %s", describeWrites([]*write{w}), j.start.Node, clock(j.start.At))}
			}
		}
	}
}

// owed lists the writes that have to survive.
func (j *ledger) owed() []*write {
	return slices.DeleteFunc(slices.Clone(j.writes), func(w *write) bool { return !w.promised || w.waived })
}

// promiseSince is called before an orderly shutdown, which has to keep unsynced writes too.
func (j *ledger) promiseSince(t time.Time) {
	for _, w := range j.writes {
		w.promised = w.promised || w.returned && w.At.After(t)
	}
}

// verdict judges the writes that the service is missing, and all sets. It returns the first violation, or nil.
func (j *ledger) verdict(missing []*write, sets []*divergentSet) *violation {
	for _, d := range sets {
		if d.label == mayBeAcknowledged {
			_, missing = d.restored.split(missing)
		}
	}
	for _, d := range sets {
		wrong, _ := d.restored.split(missing)
		if len(wrong) == 0 {
			wrong = j.contradicting(d)
		}
		if len(wrong) > 0 {
			return &violation{falseLabel, fmt.Sprintf("set %s on %s is labeled %q, which is false for %s", d.name, d.node, d.label, describeWrites(wrong))}
		}
	}
	if len(missing) > 0 {
		return &violation{writeLost, "neither the service nor a listed divergent set has " + describeWrites(missing) + ", and no discard was confirmed"}
	}
	for _, d := range sets {
		if !d.judged && !j.mayDiverge(d.node) {
			return &violation{needlessSet, fmt.Sprintf("%s has the new set %s, although no other node has been promoted since all replicas were equal", d.node, d.name)}
		}
	}
	return j.overlap
}

// contradicting lists the writes that refute the label of a set, even if the service has them too. Only files that are
// written once count, because all operations on such a file precede its report.
func (j *ledger) contradicting(d *divergentSet) (wrong []*write) {
	for _, w := range j.writes {
		if d.listed[w.File] && strings.HasPrefix(w.File, oncePrefix) && !j.rewound &&
			(d.label == neverAcknowledged && w.returned || d.label == neverFsynced && w.promised) {
			wrong = append(wrong, w)
		}
	}
	return wrong
}

// mayDiverge reports whether a node can have had data that the active node does not have.
func (j *ledger) mayDiverge(node string) bool {
	for other := range j.started {
		if other != node {
			return true
		}
	}
	return j.unseenStart || j.touched
}

// passCheckpoint is called when all replicas agree and the verdict is clean. Whatever the service has is owed again.
func (j *ledger) passCheckpoint(inService contents, sets []*divergentSet) {
	for _, w := range j.writes {
		w.waived = w.waived && !inService.has(w)
	}
	for _, d := range sets {
		d.judged = true
	}
	j.started, j.touched, j.unseenStart = set{}, false, false
}
