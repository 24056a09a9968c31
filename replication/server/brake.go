package server

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/stream"
)

// In mode async nobody waits for a standby, and what it lacks would grow without end where writers are quicker than the way to it. So that max_lag holds, they are slowed while
// the slowest copy that follows needs longer than that for what it lacks, to half of what it takes: it comes nearer, and nobody stands still. The bytes are bounded by half of
// the journal, from which the copy is served. A copy that is away, is compared from end to end or takes nothing slows nobody.
const (
	paceOver = 10 * time.Second // over which a copy's pace is taken; it takes large pieces, and nothing in half of that time is a way that is cut
	paceStep = 100 * time.Millisecond
	burst    = time.Second // a copy that is behind for less says nothing of the way to it
)

// taking is how much a copy takes, from looks at how much it had.
type taking struct {
	at  []time.Time
	had []int64 // bytes of all operations so far
	was int64   // the last pace that was not 0
}

// pace is how many bytes/s it has taken since it lacks something, which is age: all the time there was something to take. 0: nothing, or that is not known yet.
func (t *taking) pace(now time.Time, has int64, age time.Duration) int64 {
	if n := len(t.at); n > 0 && has < t.had[n-1] {
		t.at, t.had = nil, nil
	}
	for len(t.at) > 0 && now.Sub(t.at[0]) > min(age, paceOver) {
		t.at, t.had = t.at[1:], t.had[1:]
	}
	if n := len(t.at); n == 0 || now.Sub(t.at[n-1]) >= paceStep {
		t.at, t.had = append(t.at, now), append(t.had, has)
	}
	took := now.Sub(t.at[0])
	if took < paceStep {
		return t.was
	}
	if p := int64(float64(has-t.had[0]) / took.Seconds()); p > 0 || took > paceOver/2 {
		t.was = p
	}
	return t.was
}

// slowTo is how many bytes/s writers may write for the sake of a copy, 0: as they like. It lacks so many bytes, the first of them for age.
func slowTo(lacks, pace int64, age, maxLag time.Duration, most int64) int64 {
	if pace == 0 || lacks <= most && (age < min(burst, maxLag/10) || float64(lacks)/float64(pace) < maxLag.Seconds()) {
		return 0
	}
	return max(pace/2, 1)
}

// slow looks at the copies, and sets how quick writers may be until the next look.
func (w *works) slow(now time.Time, st *stream.Status) {
	w.mu.Lock()
	rate, far := int64(0), int64(0)
	for i := range st.Replicas {
		r := &st.Replicas[i]
		maxLag, least := w.facts.MaxLag, &rate
		if r.Remote {
			maxLag, least = 0, &far
			if f := farOf(&w.facts, r.Member); f.Slow {
				maxLag = f.MaxLag
			}
		}
		if maxLag == 0 || !r.Connected || r.Phase == "comparing" || r.Phase == "resync" {
			delete(w.paces, r.Member)
			continue
		}
		t := w.paces[r.Member]
		if t == nil {
			t = &taking{}
			w.paces[r.Member] = t
		}
		age, lacks := w.lag.of(now, r.Member, r.Accepted)
		to := slowTo(int64(lacks.bytes), t.pace(now, int64(w.lag.all.bytes-lacks.bytes), age), age, maxLag, cluster.SharedJournalSize(w.start.Volumes)/2)
		if to > 0 && (*least == 0 || to < *least) {
			*least = to
		}
	}
	w.mu.Unlock()
	w.brake.let(now, rate)
	w.farBrake.let(now, far)
}

// brake slows writers.
type brake struct {
	rate atomic.Int64 // bytes/s; 0: nobody is slowed
	mu   sync.Mutex
	free sync.Cond
	last time.Time
	may  int64 // how many bytes may be written now; below 0: that somebody has taken in advance
}

// take waits until so many bytes may be written.
func (b *brake) take(n int) {
	if b.rate.Load() == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.rate.Load() != 0 && b.may <= 0 {
		b.free.Wait()
	}
	b.may -= int64(n)
}

// let allows what a rate has given since the last look.
func (b *brake) let(now time.Time, rate int64) {
	if rate == 0 && b.rate.Load() == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rate.Swap(rate) == 0 || rate == 0 {
		b.may, b.last = 0, now
	} else if more := int64(float64(rate) * now.Sub(b.last).Seconds()); more > 0 { // less than a byte is given with the next look
		b.may, b.last = min(b.may+more, rate/10+1), now
	}
	b.free.Broadcast()
}
