package model

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/patch"
)

// The model of a rewind (R1 to R7, and R10). Promotions act by patch.Next, and the log by state.RewindRecord.
//
// There are two replicas, and only the first has the archive. The volume has two files, which a rewind changes one at a time.
// The lease is taken as correct: a tenure ends before the next begins, at any instant.

// Operations in a journal.
const (
	opStage  = 's'
	opPin    = 'p' // not an operation: the promotion applies and syncs the directory and the header of the draft
	opCommit = 'c'
	opFirst  = '1'
	opSecond = '2'
	opDone   = 'd'
	opRemove = 'r'
)

// files is a tree: how far its staging directory is, and whether each file is at the restore point.
type files struct {
	dir     patch.State
	rewound [2]bool
}

func (f files) after(ops string) files {
	for _, op := range ops {
		switch op {
		case opFirst, opSecond:
			f.rewound[op-opFirst] = true
		case opStage:
			f.dir = patch.Partial
		case opCommit:
			f.dir = patch.Committed
		case opDone:
			f.dir = patch.Applied
		case opRemove:
			f.dir = patch.Clean
		}
	}
	return f
}

type rewindReplica struct {
	journal          string
	durable, applied int
	files            files
	dirty            bool // after a power failure it follows only by a resync
}

type rewindWorld struct {
	replicas [2]rewindReplica
	record   state.RewindRecord
	epoch    cluster.Epoch
	holder   int
	both     bool // the other replica is in sync
	cuts     int
	attempts int

	paused  bool // the archive has missed the change of the second file, and records nothing
	partial bool // the patch lacks that file

	inPlace        bool // the patch refers to the archive
	saved, expired bool // the restore point is on disk; it is gone

	// The tenure.
	leads, serving, tried, reported bool
	todo                            string               // operations of the step that it is in
	result, stale                   cluster.RewindResult // on their way to the log, from this tenure and an earlier one
	broken                          string
}

// rewindRules is the protocol, or the protocol with one mistake.
type rewindRules struct {
	anySuccessor bool // mode async, a site failover or force; otherwise sync-on-fsync, which includes all behaviors of sync
	grants       cluster.Epoch
	cuts         int

	next     func(found patch.State, mayStage, unreported bool) patch.Step
	noUndo   bool // what the operator has requested
	inPlace  bool
	retains  func(delta.Retention) delta.Verdict
	unsaved  bool // the commit does not wait until the restore point is on disk
	unpinned bool // or until the staging directory is
	skips    bool // a node without the restore point skips the writes
	prepare  func(cluster.PendingRewind) patch.Preparation
	barrier  string // operations that are durable before they are applied
	granted  func(r *state.RewindRecord, e cluster.Epoch, to cluster.MemberNo, forced bool)
	report   func(*state.RewindRecord, *cluster.RewindResult) bool
	cancels  bool // only the tenure that has staged a patch applies it
	noSync   bool // a result is reported before the in-sync replica has the patch

	ignoresErrors bool // an unreadable replica counts as one without a rewind
}

func correctRewind(anySuccessor bool) rewindRules {
	return rewindRules{anySuccessor: anySuccessor, grants: 2, cuts: 1, next: patch.Next, prepare: patch.Prepare, barrier: string([]byte{opCommit, opDone}),
		retains: delta.Retention.Decide, granted: (*state.RewindRecord).Granted, report: (*state.RewindRecord).Report}
}

// successors calls to for every event that can happen next.
func (c *rewindRules) successors(w rewindWorld, to func(event string, next rewindWorld)) {
	try := func(event string, change func(*rewindWorld) bool) {
		if next := w; change(&next) {
			to(event, next)
		}
	}
	for i := range w.replicas {
		name := string('a' + rune(i))
		try("grant to "+name, func(w *rewindWorld) bool { return c.grant(w, i) })
		try(name+" applies an operation", func(w *rewindWorld) bool { return c.apply(&w.replicas[i]) })
		for kept := w.replicas[i].durable; kept <= len(w.replicas[i].journal) && w.cuts < c.cuts; kept++ {
			for ahead := 0; ahead == 0 || ahead < 8 && w.replicas[i].applied > kept; ahead++ {
				try(name+" loses power", func(w *rewindWorld) bool { w.cut(i, kept, ahead); return true })
			}
		}
	}
	try("the archive pauses", func(w *rewindWorld) bool { w.paused = true; return w.epoch == 0 })
	try("the restore point expires", func(w *rewindWorld) bool { return c.expire(w, nil) })
	try("it expires while the replica is unreadable", func(w *rewindWorld) bool { return c.expire(w, os.ErrNotExist) })
	try("the promotion continues", c.promote)
	try("the standby accepts an operation", func(w *rewindWorld) bool {
		active, standby := &w.replicas[w.holder], &w.replicas[1-w.holder]
		ok := w.leads && !standby.dirty && len(standby.journal) < len(active.journal) && strings.HasPrefix(active.journal, standby.journal)
		if ok {
			standby.journal = active.journal[:len(standby.journal)+1]
		}
		return ok
	})
	try("the standby is resynced and in sync", func(w *rewindWorld) bool {
		active := w.replicas[w.holder]
		active.durable, active.dirty = len(active.journal), false
		w.replicas[1-w.holder] = active
		ok := w.leads && !w.both
		w.both = true
		return ok
	})
	try("degrade", func(w *rewindWorld) bool { w.both = false; return w.leads })
	try("the log gets the result", func(w *rewindWorld) bool { return c.deliver(w, w.result) })
	try("the log gets an old result", func(w *rewindWorld) bool { return c.deliver(w, w.stale) })
}

// expire applies keep to a restore point that is overdue, during a rewind that may have stalled. The promotion has it open while it stages.
func (c *rewindRules) expire(w *rewindWorld, unreadable error) bool {
	own, seen := &w.replicas[0], delta.Staging{Err: unreadable}
	if unreadable == nil && own.files.dir != patch.Clean {
		seen.Source = new(cluster.Position)
	} else if c.ignoresErrors {
		seen.Err = nil
	}
	r := delta.Retention{Files: make([]delta.File, 1), Bookmark: delta.NoFile, Open: delta.NoFile, Source: seen.OldestFile(delta.Timeline{{}})}
	if w.holder == 0 && w.tried && (w.todo != "" || own.applied < len(own.journal)) {
		r.Open = 0
	}
	w.expired = true
	return w.inPlace && c.retains(r).Delete > 0
}

func (c *rewindRules) grant(w *rewindWorld, to int) bool {
	if w.epoch >= c.grants || to != w.holder && !w.both && !c.anySuccessor || w.both && w.replicas[to].dirty && !c.anySuccessor {
		return false
	}
	w.endTenure()
	for c.apply(&w.replicas[to]) { // as stream.Lead does
	}
	w.epoch++
	w.holder, w.both, w.leads = to, false, true
	if w.record.Pending().Number != 0 {
		c.granted(&w.record, w.epoch, cluster.MemberNo(to+1), false)
	}
	return true
}

func (w *rewindWorld) endTenure() {
	if w.result.Outcome != "" {
		w.stale = w.result
	}
	w.leads, w.serving, w.tried, w.reported, w.todo, w.result = false, false, false, false, "", cluster.RewindResult{}
}

func (c *rewindRules) apply(r *rewindReplica) bool {
	if r.applied == len(r.journal) {
		return false
	}
	op := r.journal[r.applied : r.applied+1]
	if strings.Contains(c.barrier, op) {
		r.durable = len(r.journal)
	}
	r.files = r.files.after(op)
	r.applied++
	return true
}

// cut is a power failure. The journal keeps a prefix and is replayed. Each part of the tree may also keep what the lost operations did to it.
func (w *rewindWorld) cut(i, kept, ahead int) {
	r := &w.replicas[i]
	now := files{}.after(r.journal[:kept])
	if r.applied > kept {
		if ahead&1 != 0 {
			now.dir = r.files.dir
		}
		for f := range now.rewound {
			if ahead&(2<<f) != 0 {
				now.rewound[f] = r.files.rewound[f]
			}
		}
	}
	*r = rewindReplica{journal: r.journal[:kept], durable: kept, applied: kept, files: now, dirty: true}
	w.cuts++
	w.expired = w.expired || i == 0 && w.inPlace && !w.saved
	if i == w.holder {
		w.endTenure()
	} else if w.leads {
		w.both = false
	}
}

// promote takes one step of the promotion.
func (c *rewindRules) promote(w *rewindWorld) bool {
	own := &w.replicas[w.holder]
	pending := w.record.Pending()
	switch {
	case !w.leads || w.serving || own.applied < len(own.journal):
		return false
	case strings.HasPrefix(w.todo, string(opPin)):
		if w.todo = w.todo[1:]; !c.unpinned {
			own.durable = len(own.journal)
		}
		return true
	case w.todo != "":
		own.journal, w.todo = own.journal+w.todo[:1], w.todo[1:]
		return true
	case w.result.Outcome != "" && !w.reported:
		w.reported = true
		return pending.Attempt != w.result.Attempt
	}
	result := cluster.RewindResult{Number: 1, Attempt: w.record.Attempt, Grant: pending.Grant, Outcome: cluster.Rewound}
	unreported := !w.reported && (pending.Attempt != 0 || own.files.dir == patch.Applied)
	found := own.files.dir
	if c.cancels && found == patch.Committed && !w.tried {
		found = patch.Partial
	}
	switch step := c.next(found, pending.MayStage() && !w.tried, unreported); step {
	case patch.Stage:
		how, paused := c.prepare(pending), w.paused
		w.tried, w.paused = true, false // the archive plays no further part
		if how.Bookmark && paused {
			if c.noUndo {
				w.broken = "a rewind without undo waits for the archive"
			}
			break
		}
		if !how.Bookmark && !c.noUndo {
			w.broken = "the previous state is given up without a waiver"
		}
		w.todo, w.partial = string([]byte{opStage, opCommit}), paused && !how.Compare
		if w.inPlace, w.saved = how.InPlace, how.InPlace && !c.unsaved; w.inPlace {
			w.todo = string([]byte{opStage, opPin, opCommit})
		}
		if w.attempts++; w.attempts > 1 || w.holder != 0 {
			w.broken = "a rewind was staged twice, or on another node"
		}
	case patch.Apply:
		if w.inPlace && w.holder == 0 && w.expired {
			w.broken = "no archive can finish the rewind"
		} else if w.inPlace && w.holder != 0 {
			w.todo = string(opDone)
			return c.skips
		}
		if w.todo = string([]byte{opFirst, opSecond, opDone}); w.partial {
			w.todo = string([]byte{opFirst, opDone})
		}
	case patch.Remove:
		w.todo = string(opRemove)
	case patch.ReportRewound, patch.ReportAborted:
		if step == patch.ReportAborted {
			result.Outcome = cluster.NotRewound
		}
		w.result = result
		return c.noSync || c.sync(w)
	case patch.Serve:
		w.serving, w.broken = true, c.checkStart(w)
	}
	return true
}

// sync makes the journal durable, on the in-sync standby too. It cannot complete before that has everything.
// Syncs at other moments need no event, because a power failure may keep any longer prefix.
func (c *rewindRules) sync(w *rewindWorld) bool {
	own, other := &w.replicas[w.holder], &w.replicas[1-w.holder]
	if own.durable = len(own.journal); c.anySuccessor || !w.both {
		return true
	}
	other.durable = len(other.journal)
	return other.journal == own.journal
}

func (c *rewindRules) checkStart(w *rewindWorld) string {
	rewound := w.replicas[w.holder].files.rewound
	switch {
	case rewound[0] != rewound[1]:
		return "the service starts on a mixture"
	case w.record.Running():
		return "the service starts before the log has a result"
	case !c.anySuccessor && rewound[0] != (w.record.Result.Outcome == cluster.Rewound):
		return "the log has the wrong result"
	}
	return ""
}

func (c *rewindRules) deliver(w *rewindWorld, result cluster.RewindResult) bool {
	if result.Outcome == "" || !c.report(&w.record, &result) {
		return false
	}
	if result.Outcome == cluster.NotRewound && w.leads && w.replicas[w.holder].files.dir >= patch.Committed {
		w.broken = "the log has the wrong result"
	}
	return true
}

// explore searches breadth-first. It returns a shortest counterexample, and the outcomes with which the service has started.
func (c *rewindRules) explore() (states int, broken string, trace []string, outcomes map[cluster.RewindOutcome]bool) {
	first := rewindWorld{both: true, record: state.RewindRecord{Request: state.RewindRequest{Number: 1, Node: 1, NoUndo: c.noUndo, InPlace: c.inPlace}}}
	outcomes = map[cluster.RewindOutcome]bool{}
	states, broken, trace = search(first, c.successors, func(w *rewindWorld) string {
		if w.serving && w.broken == "" {
			outcomes[w.record.Result.Outcome] = true
		}
		return w.broken
	})
	return states, broken, trace, outcomes
}

func TestARewindNeverShowsAMixture(t *testing.T) {
	type bounds struct {
		anySuccessor bool
		grants       cluster.Epoch
		cuts         int
		noUndo       bool
	}
	all := []bounds{{false, 2, 1, false}, {true, 2, 1, false}, {false, 2, 1, true}}
	if os.Getenv("HANODE_MODEL") == "deep" {
		all = []bounds{{false, 3, 2, false}, {true, 3, 1, false}, {true, 4, 0, false}, {true, 3, 1, true}}
	}
	for _, b := range all {
		t.Run(fmt.Sprintf("%+v", b), func(t *testing.T) {
			c := correctRewind(b.anySuccessor)
			c.grants, c.cuts, c.noUndo = b.grants, b.cuts, b.noUndo
			states, broken, trace, outcomes := c.explore()
			if t.Logf("%d states", states); broken != "" {
				t.Fatalf("%s:\n%s", broken, strings.Join(trace, "\n"))
			}
			if !outcomes[cluster.Rewound] || !outcomes[cluster.NotRewound] {
				t.Errorf("the service has started only after %v", outcomes)
			}
		})
	}
}

// rewindInPlace has three grants, so that the service can return to the node with the archive.
func (c *rewindRules) rewindInPlace() { c.noUndo, c.inPlace, c.grants = true, true, 3 }

func TestARewindInPlaceCanAlwaysBeFinished(t *testing.T) {
	c := correctRewind(false)
	c.rewindInPlace()
	states, broken, trace, outcomes := c.explore()
	if t.Logf("%d states", states); broken != "" || !outcomes[cluster.Rewound] {
		t.Fatalf("%s (%v):\n%s", broken, outcomes, strings.Join(trace, "\n"))
	}
}

func TestMistakesInARewindAreFound(t *testing.T) {
	instead := func(found patch.State, step patch.Step) func(*rewindRules) {
		return func(c *rewindRules) {
			c.next = func(f patch.State, mayStage, unreported bool) patch.Step {
				if f == found {
					return step
				}
				return patch.Next(f, mayStage, unreported)
			}
		}
	}
	for _, x := range []struct {
		name, want string
		plant      func(*rewindRules)
	}{
		{"R1: a promotion ignores a patch", "before the log has a result", instead(patch.Committed, patch.Serve)},
		{"R1: a successor cancels a committed patch", "mixture", func(c *rewindRules) { c.cancels = true }},
		{"R2: every grant is an attempt", "staged twice", func(c *rewindRules) {
			c.granted = func(r *state.RewindRecord, e cluster.Epoch, to cluster.MemberNo, forced bool) {
				r.Attempt = 0
				r.Granted(e, to, forced)
			}
		}},
		{"R2: any node makes the attempt", "on another node", func(c *rewindRules) {
			c.granted = func(r *state.RewindRecord, e cluster.Epoch, _ cluster.MemberNo, forced bool) { r.Granted(e, 1, forced) }
		}},
		{"R3: the bookmark is always skipped", "without a waiver", func(c *rewindRules) {
			c.prepare = func(cluster.PendingRewind) patch.Preparation { return patch.Preparation{Compare: true} }
		}},
		{"R3: a paused archive says what differs", "mixture", func(c *rewindRules) {
			c.noUndo, c.prepare = true, func(cluster.PendingRewind) patch.Preparation { return patch.Preparation{} }
		}},
		{"R4: no barrier at the commit", "mixture|wrong result", func(c *rewindRules) { c.barrier = string(opDone) }},
		{"R4: no barrier at the finish", "mixture|wrong result", func(c *rewindRules) { c.barrier = string(opCommit) }},
		{"R10: the restore point is only in memory", "no archive", func(c *rewindRules) { c.rewindInPlace(); c.unsaved = true }},
		{"R10: the staging directory is not durable", "no archive", func(c *rewindRules) { c.rewindInPlace(); c.unpinned = true }},
		{"R10: an unreadable replica has no rewind", "no archive", func(c *rewindRules) { c.rewindInPlace(); c.ignoresErrors = true }},
		{"R10: a node without the point finishes", "mixture|wrong result", func(c *rewindRules) { c.rewindInPlace(); c.skips = true }},
		{"R10: restore points expire during a rewind", "no archive", func(c *rewindRules) {
			c.rewindInPlace()
			c.retains = func(r delta.Retention) delta.Verdict { r.Source = delta.NoFile; return r.Decide() }
		}},
		{"R7: the evidence is removed first", "wrong result", instead(patch.Applied, patch.Remove)},
		{"R7: a result is reported before a sync", "wrong result", func(c *rewindRules) { c.noSync = true }},
		{"R7: an earlier tenure's result counts", "wrong result", func(c *rewindRules) {
			c.anySuccessor, c.grants, c.cuts = true, 3, 0
			c.report = func(r *state.RewindRecord, result *cluster.RewindResult) bool {
				result.Grant = r.Grant
				return r.Report(result)
			}
		}},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := correctRewind(false)
			x.plant(&c)
			states, broken, trace, _ := c.explore()
			t.Logf("%d states: %s: %s", states, broken, strings.Join(trace, "; "))
			if broken == "" || !slices.ContainsFunc(strings.Split(x.want, "|"), func(want string) bool { return strings.Contains(broken, want) }) {
				t.Errorf("found %q, want %q", broken, x.want)
			}
		})
	}
}
