package operator

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Kinds of violations.
const (
	splitBrain     = "split-brain"      // two nodes acknowledged writes at the same time
	writeLost      = "write-lost"       // the service started without writes that no stated loss covers
	inconsistent   = "inconsistent"     // the service started on a state that never existed
	lastReplica    = "last-replica"     // the product destroyed or removed the last replica of a write
	noTakeover     = "no-takeover"      // the announced standby did not take over
	noSiteFailover = "no-site-failover" // a usable remote replica could not be promoted
	noWayForward   = "no-way-forward"   // the service stays down next to complete data
	wrongPoint     = "wrong-point"      // a restore, a backup or a rewind did not produce its restore point
	wrongForecast  = "wrong-forecast"   // simulate did not predict what happened
	notProtected   = "not-protected"    // all faults have ended, but the remedies do not restore every replica
	falseLabel     = "false-label"      // a divergent set is labeled as safe to discard, but is not
	needlessSet    = "needless-set"     // a replica that cannot have diverged has a divergent set
	staleReplica   = "stale-replica"    // a replica is reported as up to date, but is missing writes
	stuckExit      = "stuck-exit"       // a daemon that no fault hinders did not exit after SIGTERM
	crash          = "crash"            // a program of the product panicked
)

type violation struct{ kind, detail string }

type set map[string]bool

// run is one process of the service that has acknowledged at least one write.
type run struct {
	node  string
	found set
	acks  []ack
}

func (r *run) first() ack { return r.acks[0] }
func (r *run) last() ack  { return r.acks[len(r.acks)-1] }

// statedLoss permits runs that begin between from and until to lack writes.
type statedLoss struct {
	text        string
	from, until time.Time     // until is zero while the statement is open
	after       time.Time     // only writes that were acknowledged later may be missing; zero: any
	operations  int           // at most so many; 0: any number
	maxLoss     time.Duration // an automatic site failover: it covers the last maxLoss before a change of site
}

// judge knows every acknowledged write and every stated loss. It does no I/O.
type judge struct {
	siteOf  func(node string) string
	runs    []*run // in the order of their first writes
	acked   map[string]ack
	gone    set // destroyed by a fault or by a confirmed discard
	losses  []*statedLoss
	rewinds []*rewind
}

func newJudge(siteOf func(string) string) *judge {
	return &judge{siteOf: siteOf, acked: map[string]ack{}, gone: set{}}
}

func (j *judge) add(a ack) {
	j.acked[a.name()] = a
	if i := slices.IndexFunc(j.runs, func(r *run) bool { return r.first().Run == a.Run }); i >= 0 {
		j.runs[i].acks = append(j.runs[i].acks, a)
		return
	}
	r := &run{node: a.Node, found: set{}, acks: []ack{a}}
	for _, name := range a.Found {
		r.found[name] = true
	}
	j.runs = append(j.runs, r)
	slices.SortStableFunc(j.runs, func(a, b *run) int { return a.first().Began.Compare(b.first().Began) })
}

func (j *judge) current() *run { return j.runs[len(j.runs)-1] }

// history is every acknowledged write that a run has found or made.
func (j *judge) history(r *run) []ack {
	all := slices.Clone(r.acks)
	for name := range r.found {
		if a, ok := j.acked[name]; ok {
			all = append(all, a)
		}
	}
	return all
}

// owed is what the next run has to find, unless a loss is stated.
func (j *judge) owed() []ack {
	r := j.current()
	return slices.DeleteFunc(j.history(r), func(a ack) bool { return j.gone[a.name()] || j.discarded(a, r.first().Began) })
}

// kept is what has to exist on some disk. It includes writes that were left behind by a stated loss, but not those that a rewind has discarded.
func (j *judge) kept() (all []ack) {
	for name, a := range j.acked {
		if !j.gone[name] && !j.discarded(a, time.Time{}) {
			all = append(all, a)
		}
	}
	return all
}

func missingFrom(have set, want []ack) (missing []ack) {
	for _, a := range want {
		if !have[a.name()] {
			missing = append(missing, a)
		}
	}
	slices.SortFunc(missing, func(a, b ack) int { return a.At.Compare(b.At) })
	return missing
}

func describe(writes []ack) string {
	first, last := writes[0], writes[len(writes)-1]
	return fmt.Sprintf("%d acknowledged writes (%s at %s to %s at %s)", len(writes), first.name(), clock(first.At), last.name(), clock(last.At))
}

func clock(t time.Time) string { return t.Format("15:04:05.000") }

// verdict returns the first violation, or nil.
func (j *judge) verdict() *violation {
	for i, r := range j.runs {
		for _, old := range j.runs[:i] {
			if old.node != r.node && old.last().Began.After(r.first().At) {
				return &violation{splitBrain, fmt.Sprintf("%s acknowledged a write that it began at %s, but %s has served since %s",
					old.node, clock(old.last().Began), r.node, clock(r.first().At))}
			}
		}
		if why := j.damage(r); why != "" {
			return &violation{inconsistent, fmt.Sprintf("the service started on %s at %s: %s", r.node, clock(r.first().At), why)}
		}
		if i > 0 && !slices.ContainsFunc(j.rewinds, func(w *rewind) bool { return j.startsAt(r, w) && w.pendingAfter(j.runs[i-1]) }) {
			if why := j.uncovered(j.runs[i-1], r); why != "" {
				return &violation{writeLost, fmt.Sprintf("the service started on %s at %s without %s", r.node, clock(r.first().At), why)}
			}
		}
	}
	return nil
}

// damage checks that a run which has found a write has also found everything that preceded it.
func (j *judge) damage(r *run) string {
	for _, old := range j.runs {
		for n := len(old.acks); n > 0; n-- {
			if newest := old.acks[n-1]; r.found[newest.name()] {
				before := slices.DeleteFunc(j.history(old), func(a ack) bool { return a.Run == newest.Run && a.N > newest.N })
				if holes := missingFrom(r.found, before); len(holes) > 0 {
					return fmt.Sprintf("it has %s, but not %s before it", newest.name(), describe(holes))
				}
				break
			}
		}
	}
	return r.first().Damage
}

// uncovered describes the writes that were lost between two runs, unless a stated loss or a fault accounts for them.
func (j *judge) uncovered(old, next *run) string {
	lost := missingFrom(next.found, j.history(old))
	if len(lost) == 0 {
		return ""
	}
	var stated []string
	for _, l := range j.losses {
		if next.first().At.Before(l.from) || !l.until.IsZero() && next.first().At.After(l.until) {
			continue
		}
		after := l.after
		if l.maxLoss > 0 {
			if j.siteOf(old.node) == j.siteOf(next.node) {
				continue
			}
			after = old.last().At.Add(-l.maxLoss)
		}
		recent := !slices.ContainsFunc(lost, func(a ack) bool { return !j.writtenAt(a, next.first().Began).After(after) })
		if recent && (l.operations == 0 || len(lost) <= l.operations) {
			return ""
		}
		if l.maxLoss == 0 {
			stated = append(stated, l.text)
		}
	}
	if len(stated) > 0 {
		return describe(lost) + "; the stated loss is smaller: " + strings.Join(stated, "; ")
	}
	if lost = slices.DeleteFunc(lost, func(a ack) bool { return j.gone[a.name()] }); len(lost) == 0 {
		return ""
	}
	return describe(lost) + "; no loss was stated"
}
