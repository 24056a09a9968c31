package insync

import (
	"time"

	"github.com/hanode/hanode/cluster"
)

const (
	// carryOutTries is how often a copy tries again to carry out its journal before it is compared from end to end with what the active has now: some 4 s.
	carryOutTries = 5
	carryOutMost  = 2 * time.Second

	compareFirst = time.Second
	compareMost  = 15 * time.Second
	longCompare  = 10 * time.Minute
	restShare    = 4 // a comparison that takes long is repeated after so many times as long, up to longCompare: it reads both disks
)

// Tries says when a copy that cannot be brought forward is tried again, and in which way. What has failed once may well succeed, as when others had filled the disk;
// what has failed again and again needs another way.
type Tries struct {
	carried, compared int // attempts that have failed, in a row
	until             cluster.Instant
	why               string
	odd               bool // something else than a lack of room was among them
}

// NotCarriedOut notes that an operation of the journal could not be done, and says when it is to be tried again.
func (t *Tries) NotCarriedOut(why string, room bool) time.Duration {
	t.carried, t.why, t.odd = t.carried+1, why, t.odd || !room
	return doubled(carryOutMost/16, t.carried, carryOutMost)
}

// NotCompared notes that a comparison, which took so long, has ended without success.
func (t *Tries) NotCompared(now cluster.Instant, took time.Duration, why string) {
	t.compared, t.why = t.compared+1, why
	t.until = now.Add(max(doubled(compareFirst, t.compared, compareMost), min(restShare*took, longCompare)))
}

func doubled(first time.Duration, n int, most time.Duration) time.Duration {
	for ; n > 1 && first < most; n-- {
		first *= 2
	}
	return min(first, most)
}

// GivenUp says whether the journal is not worth another try: the copy is to be compared.
func (t *Tries) GivenUp() bool { return t.carried >= carryOutTries }

// Distrusted says whether such a comparison may take no file for equal that only looks so.
func (t *Tries) Distrusted() bool { return t.GivenUp() && t.odd }

// Rest is how long no comparison is to begin.
func (t *Tries) Rest(now cluster.Instant) time.Duration { return max(0, t.until.Sub(now)) }

// Why is what the last attempt has ended with; "": the copy comes forward.
func (t *Tries) Why() string { return t.why }

// CarriedOut: the journal was carried out up to its end, or a comparison takes its place.
func (t *Tries) CarriedOut() {
	if t.carried, t.odd = 0, false; t.compared == 0 {
		t.why = ""
	}
}

// Resume ends the rest: the cause of the last failure has been dealt with.
func (t *Tries) Resume() { t.until = 0 }

// Begun: the copy follows without a comparison.
func (t *Tries) Begun() { t.compared, t.until, t.why = 0, 0, "" }

// Whole: the copy follows.
func (t *Tries) Whole() { *t = Tries{} }
