package sim

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
)

// exitingDaemon models what node.Run and member.Shutdown do around the core, and a service whose volume is an image:
// its latest acknowledged write is in a cache, which only a drain writes to the volume.
type exitingDaemon struct {
	*shutdownModel
	h *host

	terminated bool
	moving     bool
	cached     uint64           // the write in the cache; 0: none
	prepares   []decide.Prepare // not begun yet
	tenure     int              // changes when a tenure ends
	running    bool             // the service's processes
	stoppedAt  int64
}

func (d *exitingDaemon) volume() *volume { return d.h.volume(modelService) }

func (d *exitingDaemon) serving() bool { return d.h.gate(modelService).open }

// await polls a condition, as the daemon does.
func (d *exitingDaemon) await(ok func() bool, then func()) {
	if ok() {
		then()
	} else {
		d.h.later(20*time.Millisecond, func() { d.await(ok, then) })
	}
}

func (d *exitingDaemon) terminate() {
	if d.terminated || !d.h.up {
		return
	}
	d.terminated = true
	d.w.log(d.h, "receives SIGTERM")
	d.h.call(func() {
		began := d.w.t
		d.h.step(decide.ShuttingDown{})
		if d.moving = d.serving(); d.moving {
			d.h.step(&decide.Order{Service: modelService, ID: 1, What: "switchover", By: "policy"})
		}
		d.await(func() bool { return !d.moving || d.since(began) > d.stopTime+5*time.Second }, func() {
			d.h.later(d.w.between(0, 30*time.Millisecond), d.exit)
		})
	})
}

func (d *exitingDaemon) exit() {
	h, began := d.h, d.w.t
	h.step(decide.ShuttingDown{HandedOver: true})
	d.await(func() bool {
		if d.since(began) > min(d.exitWithin, h.core.ExitWithin()) {
			d.w.fail("S1: %s has not exited after %v", h.name, d.since(began))
		}
		return h.core.MayExit() || d.plant == "witness-exits-at-once" && h.role == cluster.RoleWitness
	}, func() { d.down(h) })
}

func (d *exitingDaemon) stop()        { d.endTenure() }
func (d *exitingDaemon) noteChanges() { d.volume().drained = true } // the model makes all writes

func (d *exitingDaemon) endTenure() {
	if d.cached != 0 && d.healthy {
		d.w.fail("S2: the tenure on %s has ended without a flush", d.h.name)
	}
	d.cached, d.running = 0, false
	d.tenure++
}

func (d *exitingDaemon) observe(a decide.Action) {
	switch a := a.(type) {
	case decide.Extend:
		if tenure := d.tenure; a.First {
			d.running = true
			d.await(func() bool { return d.volume().open() || d.tenure != tenure }, func() {
				if d.tenure == tenure && d.running {
					d.checkGrants(d.h)
					d.write()
				}
			})
		}
	case decide.Restore:
		d.write()
	case decide.Prepare:
		d.prepares = append(d.prepares, a)
	case decide.Close:
		d.endTenure()
	case decide.OrderDone:
		d.moving = d.moving && a.ID != 1
	}
}

func (d *exitingDaemon) write() {
	if d.running = true; d.cached == 0 && d.volume().open() {
		d.w.lastOp++
		d.cached, d.owed = d.w.lastOp, append(d.owed, d.w.lastOp)
	}
}

// drain stops the processes, writes the cache to the volume, and waits for the in-sync replicas.
func (d *exitingDaemon) drain(_ cluster.ServiceNo, done func()) {
	p, tenure, v := d.prepares[0], d.tenure, d.volume()
	if d.prepares = d.prepares[1:]; d.running {
		d.running, d.stoppedAt = false, d.w.t+int64(d.stopTime)
	}
	ended := func() bool { return d.tenure != tenure || !d.serving() }
	d.await(func() bool { return ended() || d.w.t >= d.stoppedAt && v.open() }, func() {
		switch {
		case ended(), d.fault == "hung flush", d.plant == "flush-is-not-answered":
			return
		case d.fault == "failed flush" && d.plant == "error-is-ignored":
			done()
			return
		case d.fault == "failed flush":
			d.h.step(decide.Drained{Service: p.Service, Epoch: p.Epoch, Try: p.Try, Err: errLocal})
			return
		}
		d.w.lastOp++
		for _, id := range []uint64{d.cached, d.w.lastOp} {
			v.ops = append(v.ops, op{id: id, sync: p.Sync && d.plant != "flush-does-not-sync",
				pos: cluster.Position{Epoch: v.leads, Gen: v.facts.Gen, Seq: v.last().Seq + 1}})
		}
		d.await(func() bool { return ended() || v.acked == len(v.ops) }, func() {
			if ended() {
				return
			}
			d.cached = 0
			if done(); d.plant == "writes-after-the-flush" && !d.healthy {
				d.write()
			}
		})
	})
}
