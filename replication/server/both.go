package server

import (
	"context"
	"errors"
	"net"
	"sync"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
)

// part says which half of a service's data an event is about.
type part int

const (
	partVolumes part = iota
	partMemory
	parts
)

// engineFor is the data path of a service: its volumes, its regions, or both.
func engineFor(h *host, s Start) (engine, error) {
	if s.Memory == nil {
		return newWorks(h, s)
	}
	if len(s.Volumes) == 0 {
		return newRegions(h, s), nil
	}
	w, err := newWorks(h, s)
	if err != nil {
		return nil, err
	}
	b := &both{works: w, regions: newRegions(h, s), caught: map[cluster.MemberNo][parts]cluster.CaughtUp{}, copies: map[cluster.MemberNo][parts]cluster.Copy{}}
	b.regions.fileSeq = func() uint64 { return w.stream.Last() }
	b.regions.filesHeld = func() uint64 { return w.stream.Inherited() }
	h.both = b
	return b, nil
}

// both is a service with volumes and regions. The daemon knows one copy of its data on each node: it is as good as the worse half, and in sync only if both
// are. Files come first: an image is used only with the files that it goes with (rule D9).
type both struct {
	*works
	regions *regions

	mu     sync.Mutex
	caught map[cluster.MemberNo][parts]cluster.CaughtUp
	copies map[cluster.MemberNo][parts]cluster.Copy
}

func (b *both) Open(ctx context.Context) (Ready, error) {
	ready, err := b.works.Open(ctx)
	if err != nil {
		return ready, err
	}
	if _, err := b.regions.Open(ctx); err != nil {
		return ready, errors.Join(err, b.works.Close(ctx))
	}
	return ready, nil
}

func (b *both) SetFacts(f cluster.Facts) {
	b.works.SetFacts(f)
	b.regions.SetFacts(f)
}

// Lead makes no volume writable where the regions refuse.
func (b *both) Lead(ctx context.Context, e cluster.Epoch) (Led, error) {
	if err := b.regions.mayLead(ctx, e); err != nil {
		return Led{}, err
	}
	led, err := b.works.Lead(ctx, e)
	if err != nil {
		return led, err
	}
	images, err := b.regions.Lead(ctx, e)
	if err != nil {
		b.works.tenure.Store(nil)
	}
	led.Regions, led.Left, led.TookUs = images.Regions, images.Left, led.TookUs+images.TookUs
	return led, err
}

// Drain begins with the regions: an application that waits for its files makes no checkpoint.
func (b *both) Drain(ctx context.Context) error {
	return errors.Join(b.regions.Drain(ctx), b.works.Drain(ctx))
}

func (b *both) Fence(why string) {
	b.regions.Fence(why)
	b.works.Fence(why)
}

func (b *both) Abort() {
	b.regions.Abort()
	b.works.Abort()
}

func (b *both) Close(ctx context.Context) error {
	return errors.Join(b.regions.Close(ctx), b.works.Close(ctx))
}

func (b *both) AddConn(p cluster.MemberNo, c net.Conn, ch link.Channel) {
	if ch == link.Memory {
		b.regions.AddConn(p, c, ch)
		return
	}
	b.works.AddConn(p, c, ch)
}

func (b *both) Status() Status {
	st, m := b.works.Status(), b.regions.Status()
	st.Regions = m.Regions
	st.Promotable = st.Promotable && m.Inconsistent == ""
	if st.Inconsistent == "" {
		st.Inconsistent = m.Inconsistent
	}
	for i := range st.Replicas {
		for _, r := range m.Replicas {
			if r.Member == st.Replicas[i].Member {
				st.Replicas[i] = worse(st.Replicas[i], r)
			}
		}
	}
	return st
}

// merge makes one event of what the halves say; one without a kind says nothing new.
func (b *both) merge(m message) message {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch m.Kind {
	case kindCaughtUp:
		all := b.caught[m.Caught.Member]
		all[m.part] = *m.Caught
		b.caught[m.Caught.Member] = all
		c := *m.Caught
		c.Part = all[partVolumes] != all[partMemory]
		m.Caught = &c
	case kindReplica:
		all := b.copies[m.Replica.Member]
		all[m.part] = *m.Replica
		b.copies[m.Replica.Member] = all
		if all[partVolumes].Member == 0 {
			return message{} // its files say more: they come within a second
		}
		if all[partMemory].Member != 0 {
			r := worse(all[partVolumes], all[partMemory])
			m.Replica = &r
		}
	}
	return m
}

// worse is a copy as its halves stand, with the position of the files.
func worse(files, images cluster.Copy) cluster.Copy {
	r := files
	r.Good, r.Connected = r.Good && images.Good, r.Connected && images.Connected
	r.WaitingMs, r.LagBytes = max(r.WaitingMs, images.WaitingMs), r.LagBytes+images.LagBytes
	if r.Failed == "" {
		r.Failed = images.Failed
	}
	if files.Good && !images.Good {
		r.State = images.State
	}
	return r
}
