package native

import (
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
)

const (
	sampleValid  = 5 * time.Second // an older sample says nothing about the replica
	outdatedFor  = time.Second     // before readers leave, so that a failover of the database does not move them
	currentFor   = 3 * time.Second // before readers come to a standby, so that one at the limit does not attract them
	pendingEvery = 100 * time.Millisecond
)

// Freshness is how current the data is that queries see on one node. It is a value, and After does not modify it.
type Freshness struct {
	Answers bool // the database has answered the last query, and its data is usable

	at              cluster.Instant
	primary, inSync bool
	pending         []sample // the received positions that are not replayed yet, oldest first
}

// After adds a sample of the node's database. inSync bounds what a standby has not received, so only its replay is timed here.
func (f Freshness) After(now cluster.Instant, s Sample, inSync bool) Freshness {
	pending := f.pending
	for len(pending) > 0 && (pending[0].position <= s.Applied || pending[0].position > s.Position) {
		pending = pending[1:]
	}
	if n := len(pending); s.Position > s.Applied && (n == 0 || n < maxSamples && pending[n-1].position < s.Position && now.Sub(pending[n-1].at) >= pendingEvery) {
		pending = append(slices.Clip(pending), sample{now, s.Position})
	}
	return Freshness{Answers: true, at: now, primary: s.Primary, inSync: inSync, pending: pending}
}

// KeepsUp reports whether the database has replayed everything that it had received before the last sample.
func (f Freshness) KeepsUp() bool {
	return f.Answers && (len(f.pending) == 0 || f.pending[0].at == f.at)
}

// whyOutdated completes the sentence "the replica ...", or returns "" if readers may use it.
func (f Freshness) whyOutdated(now cluster.Instant, maxLag time.Duration) string {
	switch {
	case !f.Answers || now.Sub(f.at) > sampleValid:
		return "is not available"
	case f.primary:
	case !f.inSync:
		return "is not in sync"
	case len(f.pending) > 0 && f.at.Sub(f.pending[0].at) > maxLag:
		return fmt.Sprintf("is more than max_lag = %s behind with its replay", maxLag)
	}
	return ""
}

// ReadVerdict adds delays to whyOutdated, so that readers do not move back and forth.
type ReadVerdict struct {
	Why   string
	since cluster.Instant // when the other result began; 0: it has not
}

// Update takes the current state of the replica. serving means that the readers are on this node.
func (v *ReadVerdict) Update(now cluster.Instant, f Freshness, maxLag time.Duration, serving bool) {
	why, delay := f.whyOutdated(now, maxLag), time.Duration(0)
	if why != "" && serving {
		delay = outdatedFor
	} else if why == "" && !serving && !f.primary {
		delay = currentFor
	}
	if v.since == 0 {
		v.since = now
	}
	if (why == "") == (v.Why == "") || now.Sub(v.since) >= delay {
		v.Why, v.since = why, 0
	} else if why == "" {
		v.Why = fmt.Sprintf("has been current for less than %s", currentFor)
	}
}
