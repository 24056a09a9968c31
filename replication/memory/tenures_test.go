package memory_test

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/memory/region"
)

// tenures are two servers between which a service moves, while a seed has Bumps reach everybody in any order, connections break, standbys left behind and leases run out.
// These servers wait for sockets of the kernel, so that this runs in real time, where the files of a service have TestDecidingAndDataTogether.
type tenures struct {
	log
	t        *testing.T
	rng      *rand.Rand
	act, stb *member
	proposed chan proposal
	over     atomic.Bool // nothing has to be acknowledged any more in this tenure

	acked, tried atomic.Uint64
}

type proposal struct {
	member cluster.MemberNo
	epoch  cluster.Epoch
	gen    cluster.Generation
}

const slots = 16 // of the region: checkpoint n writes its number to the first one, and to one of the others

func slotOf(n uint64) int { return int(1 + n%(slots-1)) }

func (w *tenures) start(no cluster.MemberNo, dir string) *member {
	return start(w.t, no, dir, func(c *memory.Config) {
		c.Events.CaughtUp = func(r insync.Run, e cluster.Epoch, g cluster.Generation) {
			w.proposed <- proposal{r.Member, e, g}
		}
	})
}

// whole commits what is proposed until the standby is in sync.
func (w *tenures) whole() {
	w.t.Helper()
	within(w.t, "the standby is in sync", func() bool {
		select {
		case p := <-w.proposed:
			if (p == proposal{w.stb.no, w.epoch, w.gen}) {
				w.inSync = w.inSync.With(p.member)
				w.tell(w.act, w.stb)
			}
		default:
		}
		return w.inSync.Has(w.stb.no)
	})
}

func (w *tenures) pause() { time.Sleep(time.Duration(w.rng.IntN(2000)) * time.Microsecond) }

// bump is the next epoch of the same tenure, of which the page, the active and the standby hear in any order.
func (w *tenures) bump() {
	w.epoch++
	for _, i := range w.rng.Perm(3) {
		switch i {
		case 0:
			w.act.page.Set(w.epoch, 1<<62, page.Active)
		case 1:
			w.tell(w.act)
		case 2:
			w.tell(w.stb)
		}
		w.pause()
	}
}

func (w *tenures) disturb() {
	switch w.rng.IntN(6) {
	case 0:
		w.act.conns[len(w.act.conns)-1].Close()
		w.pause()
		connect(w.t, w.act, w.stb)
	case 1: // a Degrade
		w.gen++
		w.inSync = cluster.SetOf(w.act.no)
		w.tell(w.act, w.stb)
	case 2:
		w.whole()
	default:
		w.bump()
	}
	w.pause()
}

// write makes checkpoints until one is refused.
func (w *tenures) write(r *region.Region) {
	for {
		n := w.tried.Add(1)
		r.Update(func(b []byte) {
			for _, at := range []int{0, slotOf(n)} {
				copy(b[at*4096:], fmt.Sprintf("%20d", n))
			}
		})
		if err := r.Checkpoint(); err != nil {
			if !w.over.Load() {
				w.t.Errorf("checkpoint %d was refused although the lease lasts: %v", n, err)
			}
			return
		}
		w.acked.Store(n)
	}
}

// check looks at what a new active begins with: one of the checkpoints that were made since the last acknowledged one, or that one, and nothing of any other.
func (w *tenures) check(b []byte) {
	w.t.Helper()
	at := func(slot int) (n uint64) {
		fmt.Sscan(string(b[slot*4096:][:20]), &n)
		return n
	}
	last := at(0)
	if last < w.acked.Load() || last > w.tried.Load() {
		w.t.Errorf("member %d has checkpoint %d: %d was acknowledged, and %d made", w.act.no, last, w.acked.Load(), w.tried.Load())
	}
	for n := last; n > 0 && n+slots-1 > last; n-- {
		if got := at(slotOf(n)); got != n {
			w.t.Errorf("member %d has checkpoint %d, and in it %d in the place of %d", w.act.no, last, got, n)
		}
	}
	w.tried.Store(last) // what was made and is not there will never be
	w.acked.Store(last)
}

func (w *tenures) run() {
	w.act, w.stb = w.start(1, tmp(w.t)), w.start(2, tmp(w.t))
	w.lead(w.t, w.act, w.stb)
	connect(w.t, w.act, w.stb)
	for range 4 {
		app, err := region.Dial(w.act.sock)
		if err != nil {
			w.t.Fatal(err)
		}
		if _, err := app.WaitActive(ctx(w.t)); err != nil {
			w.t.Fatal(err)
		}
		r := open(w.t, app, "calls", region.Options{Size: slots * 4096})
		w.check(r.Bytes())
		w.over.Store(false)
		done := make(chan struct{})
		go func() { defer close(done); w.write(r) }()
		for range 6 {
			w.disturb()
		}
		w.whole()
		w.over.Store(true)
		if w.rng.IntN(2) == 0 { // the next deadline comes too late
			w.act.page.Set(w.epoch, boottime.Now(), page.Active)
			w.pause()
			w.act.page.Set(w.epoch, 1<<62, page.Active)
			w.pause()
		}
		w.lead(w.t, w.stb, w.act)
		<-done
		app.Close()
		old := w.act
		old.end(w.t)
		w.act, w.stb = w.stb, w.start(old.no, old.dir)
		w.tell(w.stb)
		connect(w.t, w.act, w.stb)
	}
}

func TestAcknowledgedCheckpointsAreOnTheNextActive(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			(&tenures{t: t, rng: rand.New(rand.NewPCG(seed, 0)), proposed: make(chan proposal, 1000)}).run()
		})
	}
}
