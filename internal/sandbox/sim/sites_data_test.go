package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
)

// This file models the asynchronous replication of the shared volume over the WAN, and checks what a move loses.

const (
	wanSilence = 3 * time.Second // without a frame, after which a remote replica is disconnected
	wanStall   = 5 * time.Second // after which a drain stops waiting for the other site
)

var errNotHandedOver = errors.New("the remote replica may be missing the latest writes")

// wanReplica is a node's end of the replication. It is the moves.Replica of the shared service.
type wanReplica struct {
	d         *daemon
	received  wanFrame            // the newest frame from the other site
	confirmed map[string]wanFrame // the newest frame that each remote node has acknowledged
	handOver  *handOver
}

// wanFrame describes a frame, which carries the whole replica.
type wanFrame struct {
	sent int64
	last cluster.Position
}

// handOver is complete if the node named to has every write of a drained tenure.
type handOver struct {
	to       string
	grant    cluster.Epoch
	last     cluster.Position
	complete bool
}

// sharedVolume is a node's replica of the shared service, which is the first one of the spec.
func (h *host) sharedVolume() *volume { return h.volume(1) }

// replicate sends the data of each active node to all nodes of the other site.
func (p *pair) replicate() {
	p.third.after(p.third.between(100*time.Millisecond, time.Second), p.replicate)
	for _, w := range p.sites {
		for _, h := range w.nodes() {
			if d, _ := h.daemon.(*daemon); d != nil && d.wan.Leads() {
				for _, to := range w.otherSite().nodes() {
					d.wan.send(to)
				}
			}
		}
	}
}

func (r *wanReplica) send(to *host) {
	from, p := r.d.h, to.w.place()
	ops, frame := slices.Clip(from.sharedVolume().ops), wanFrame{from.w.t, from.sharedVolume().last()}
	p.travel(from, to, func() {
		v := to.sharedVolume()
		there, _ := to.daemon.(*daemon)
		if lock := to.w.top[v.no]; !to.up || v.leads != 0 || !lock.Ticket.Elsewhere() ||
			frame.sent < there.wan.received.sent || frame.last.Compare(v.last()) < 0 {
			return
		}
		v.ops, v.disk, there.wan.received = ops, len(ops), frame
		p.travel(to, from, func() {
			if frame.sent > r.confirmed[to.name].sent {
				r.confirmed[to.name] = frame
			}
		})
	})
}

func (r *wanReplica) age(f wanFrame) time.Duration { return time.Duration(r.d.h.w.t - f.sent) }

func (r *wanReplica) Leads() bool                 { return !r.d.stopped && r.d.h.sharedVolume().leads != 0 }
func (r *wanReplica) ResyncProgress() int64       { return 0 }
func (r *wanReplica) HandOverLeft() (int64, bool) { return 0, false }

func (r *wanReplica) Near(ctx context.Context, node string, within time.Duration) error {
	for r.age(r.confirmed[node]) > within {
		if err := r.d.Sleep(ctx, within); err != nil {
			return err
		}
	}
	return nil
}

func (r *wanReplica) HandTo(node string) func() (cluster.Position, error) {
	o := &handOver{to: node, grant: r.d.h.sharedVolume().facts.Grant}
	r.handOver = o
	return func() (cluster.Position, error) {
		if r.handOver = nil; !o.complete {
			return o.last, errNotHandedOver
		}
		return o.last, nil
	}
}

// observe voids a handover if the service may write again.
func (r *wanReplica) observe(a decide.Action) {
	o := r.handOver
	switch a := a.(type) {
	case decide.Restore:
		if r.d.h.volume(a.Service).drained = false; o != nil {
			o.complete = false
		}
	case decide.FactsChanged:
		if o != nil && a.Facts.Holder.Member != 0 && a.Facts.Grant != o.grant {
			o.complete = false
		}
	}
}

// drain sometimes lets the WAN link fail at the worst moment: before the last writes of a service that stops.
func (d *daemon) drain(service cluster.ServiceNo, done func()) {
	switch w, p := d.h.w, d.h.w.place(); {
	case !p.data || service != d.h.sharedVolume().no:
		done()
	case p.restless && !w.healed && w.chance(5):
		p.spoil(endsAt(0), endsAt(1), w.between(0, 3*wanStall))
		d.later(time.Second, func() { d.wan.sendLastWrites(done) })
	default:
		d.wan.sendLastWrites(done)
	}
}

// sendLastWrites waits for the target of a handover, or else for the connected replicas if the ticket is leaving.
func (r *wanReplica) sendLastWrites(done func()) {
	h := r.d.h
	v, o, began := h.sharedVolume(), r.handOver, h.w.t
	v.drained = true
	awaited := func(to *host) bool {
		f := r.confirmed[to.name]
		if o != nil {
			return to.name == o.to && f.last != v.last()
		}
		return h.ticket().Phase == ticket.Leaving && r.age(f) < wanSilence && f.last != v.last()
	}
	var poll func()
	poll = func() {
		behind := slices.ContainsFunc(h.w.otherSite().nodes(), awaited)
		if behind && time.Duration(h.w.t-began) < wanStall {
			h.later(100*time.Millisecond, poll)
			return
		}
		if o != nil {
			o.last, o.complete = v.last(), !behind && v.drained && r.Leads() && v.facts.Grant == o.grant
			if o.complete && r.d.freezesAt == afterHandover {
				h.pause(time.Hour)
			}
		}
		h.call(done)
	}
	poll()
}

// describe adds the state of the replica to a node's view.
func (r *wanReplica) describe(k *api.SiteCopy) {
	last := r.d.h.sharedVolume().last()
	k.Position = api.Position{Epoch: uint64(last.Epoch), Generation: uint64(last.Gen), Sequence: last.Seq}
	if k.AgeMs = api.Ms(r.age(r.received)); k.AgeMs.D() > wanSilence {
		k.State = "away"
	}
}

// release is a planned move that has promised to lose nothing.
type release struct {
	word  ticket.Word
	acked acks
}

// ticketChanged counts an accepted command. The heir of a release without loss must have every acknowledged write,
// and I2 then covers those writes at its site too, or wherever the move is resumed. Any other term may begin without them.
func (p *place) ticketChanged(s *state.Service, cmd *state.Command) {
	w, c := p.w, cmd.Ticket.Command
	p.res.Accepted[c.Op]++
	a, from := w.acked(s.No), w.otherSite().place().released
	if c.Word == p.released.word { // the service returns
		from = p.released
	}
	switch {
	case c.Op == ticket.Release && s.Lock.Data && cmd.Decision.Lost == "nothing":
		w.checkHeir(s, w.otherSite().nodeNamed(c.Word.Heir))
		p.released = release{s.Lock.Ticket.Word(), *a}
	case c.Op == ticket.Release && s.Lock.Data && cmd.Reason != acceptsLoss:
		w.fail("a site switchover states a loss that the operator has not accepted: %s", cmd.Decision.Lost)
	case !w.top[s.No].Ticket.Elsewhere() || !s.Lock.Ticket.Holds():
	case c.Op == ticket.Inherit && s.Lock.Data && c.Word == from.word && (w.hosts[c.Node.Node-1].name == c.Word.Heir || cmd.Who == "policy"):
		a.floor, a.ops = from.acked.floor, slices.Clone(from.acked.ops)
	default:
		a.floor, a.ops = s.Lock.Epoch, nil
	}
}

// checkHeir excuses only a write without fsync that a power loss has removed from all replicas in sync.
func (w *world) checkHeir(s *state.Service, heir *host) {
	has := func(h *host, o op) bool {
		ops := h.sharedVolume().ops
		return int(o.pos.Seq) <= len(ops) && ops[o.pos.Seq-1].id == o.id
	}
	a := w.acked(s.No)
	a.ops = slices.DeleteFunc(a.ops, func(o op) bool {
		if has(heir, o) {
			return false
		}
		kept := slices.ContainsFunc(w.nodes(), func(h *host) bool { return s.Lock.InSync.Has(no(h.i)) && has(h, o) })
		if (o.sync || kept) && o.pos.Epoch > a.floor && w.o.Plant == "" {
			w.fail("a site switchover loses an acknowledged write: %s is missing operation %d at %v", heir.name, o.id, o.pos)
		}
		return true
	})
}
