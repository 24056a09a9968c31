package gate

import (
	"context"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
)

// lookEvery is the time between two comparisons of the kernel's state with the wanted one.
const lookEvery = 500 * time.Millisecond

// lookHangs is how long a read-back may take before the last result is no longer trusted.
const lookHangs = 10 * time.Second

// Run attaches the gate to every interface that appears, and puts back what somebody took away, until ctx ends. It
// returns an error only if the kernel does not tell of interfaces (any more).
func (g *Gate) Run(ctx context.Context) error {
	events, err := openLinkEvents()
	if err != nil {
		return err
	}
	defer events.sock.Close()
	stop := context.AfterFunc(ctx, func() { events.sock.Close() })
	defer stop()
	g.lookAtAll()
	looked := time.Now()
	for ctx.Err() == nil {
		devs, ok, err := events.next(looked.Add(lookEvery))
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case !ok:
			g.lookAtAll()
			looked = time.Now()
		case len(devs) > 0:
			g.look(devs, false)
		}
	}
	return nil
}

// Doubt returns why the gate may let packets of a closed service pass, or "" if the last read-back
// found both directions of every interface covered. It never blocks.
func (g *Gate) Doubt() string {
	if why := g.doubt.Load(); why != nil {
		return *why
	}
	if since := cluster.Instant(g.looking.Load()); since != 0 && boottime.Now().Sub(since) > lookHangs {
		return fmt.Sprintf("the kernel has not responded to the gate's periodic check for more than %v", lookHangs)
	}
	return ""
}

func (g *Gate) setDoubt(err error) {
	if err == nil {
		if g.doubt.Swap(nil) != nil {
			g.log.Info("the packet gate covers every interface again")
		}
		return
	}
	why := oneLine(err)
	if old := g.doubt.Swap(&why); old == nil || *old != why {
		g.log.Error("the packet gate is incomplete, so a virtual IP may remain reachable after its lease expires", "err", why)
	}
}

// lookAtAll compares every interface with what is wanted.
func (g *Gate) lookAtAll() {
	g.looking.Store(int64(boottime.Now()))
	defer g.looking.Store(0)
	devs, err := listDevices()
	if err != nil {
		g.setDoubt(fmt.Errorf("cannot list the network interfaces: %w", err))
		return
	}
	g.look(devs, true)
}

func (g *Gate) look(devs []device, all bool) {
	g.attach.Lock()
	defer g.attach.Unlock()
	if g.stopped() {
		return
	}
	mended, err := g.kernel.cover(devs, all)
	g.mended += uint64(mended)
	if err != nil || all {
		g.setDoubt(err)
	}
	if mended > 0 && all && err == nil {
		g.log.Warn("restored the packet gate, which was missing, modified or no longer the first filter", "places", mended)
	}
}

// A gate that needs repairsTolerated repairs within repairWindow is open too often to be relied on.
const (
	repairsTolerated = 3
	repairWindow     = 10 * time.Second
)

// repairs holds the times of the last repairs, oldest first.
type repairs [repairsTolerated]cluster.Instant

func (r *repairs) add() {
	copy(r[:], r[1:])
	r[len(r)-1] = boottime.Now()
}

func (r *repairs) frequent() bool { return r[0] != 0 && boottime.Now().Sub(r[0]) < repairWindow }
