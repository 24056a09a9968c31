package server

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/intent"
	"github.com/hanode/hanode/replication/resync"
)

// copying is the resync of the service's trees, with what is shown of it.
type copying struct {
	w *works

	mu   sync.Mutex
	done []resync.Progress // of each volume, in this node's own copying; nil: there is none

	// The speed is measured from the start, from the end of the last scan, or from the last change of resync_rate.
	from  time.Time
	base  []resync.Progress // done at that time
	limit int64             // resync_rate since then

	advancedAt time.Time // when the last byte or inode was processed
}

// stalledAfter is how long a resync can make no progress before its earlier speed predicts nothing, as when its source has died.
const stalledAfter = 5 * time.Second

func (c *copying) volumes() *resync.Volumes {
	log := c.w.h.log
	return &resync.Volumes{Trees: c.w.trees,
		Rate:     func() int64 { return c.w.h.Facts().ResyncRate },
		Busy:     func() bool { return c.w.stream.Status().Waiting > 0 }, // applications go first
		Position: func() uint64 { return c.w.stream.Status().Position.Seq },
		Carried:  c.w.stream.Carried,
		Progress: func(volume int, p resync.Progress) {
			c.mu.Lock()
			defer c.mu.Unlock()
			scanEnded := false
			if volume >= 1 && volume <= len(c.done) {
				scanEnded = p.Walked && !c.done[volume-1].Walked && p.Bytes < p.BytesAll
				if last := c.done[volume-1]; p.Bytes != last.Bytes || p.Inodes != last.Inodes {
					c.advancedAt = time.Now()
				}
				c.done[volume-1] = p
			}
			if scanEnded || c.w.h.Facts().ResyncRate != c.limit {
				c.measureFromNowLocked()
			}
		},
		Ended: func(volume int, r resync.Result) {
			log.Info("resync scan finished", "volume", c.w.start.Volumes[volume-1].Name, "inodes", r.Inodes, "created", r.Created, "changed", r.Changed,
				"compared_bytes", r.Bytes, "written_bytes", r.Written, "received_bytes", r.Received, "took", r.Took)
		}}
}

// compare is the source's side of a verification.
func (c *copying) compare(ctx context.Context, ch io.ReadWriter, volume uint8, rate int64) error {
	return c.volumes().Compare(ctx, ch, volume, rate)
}

// Serve is the source's side.
func (c *copying) Serve(ctx context.Context, peer cluster.MemberNo, ch io.ReadWriter) error {
	return c.volumes().Serve(ctx, peer, ch)
}

// Fetch is the follower's side.
func (c *copying) Fetch(ctx context.Context, _ cluster.MemberNo, ch io.ReadWriter, full bool) error {
	return c.fetch(ctx, c.volumes(), ch, full)
}

// fetchBounded is the follower's side of a bounded resync (stream.BoundedFetcher).
func (c *copying) fetchBounded(ctx context.Context, ch io.ReadWriter, changes *intent.Changes) error {
	v := c.volumes()
	v.Only = changes
	return c.fetch(ctx, v, ch, false)
}

// undo is the follower's side of a resync without a walk (stream.Undoer).
func (c *copying) undo(from, to uint64) (fetch func(context.Context, io.ReadWriter) error, empty bool, err error) {
	v := c.volumes()
	if v.Tails, err = resync.ReadTails(c.w.journal, from, to, len(v.Trees)); err != nil {
		return nil, false, err
	}
	v.Ended = func(volume int, r resync.Result) {
		c.w.h.log.Info("rolled back the divergent operations of this replica", "volume", c.w.start.Volumes[volume-1].Name, "inodes", r.Inodes, "received_bytes", r.Received, "took", r.Took)
	}
	fetch = func(ctx context.Context, ch io.ReadWriter) error { return c.fetch(ctx, v, ch, false) }
	return fetch, !slices.ContainsFunc(v.Tails, resync.Tail.Changes), nil
}

func (c *copying) fetch(ctx context.Context, v *resync.Volumes, ch io.ReadWriter, full bool) error {
	c.begin()
	defer func() {
		c.mu.Lock()
		c.done = nil
		c.mu.Unlock()
	}()
	return v.Fetch(ctx, 0, ch, full)
}

func (c *copying) begin() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.done = make([]resync.Progress, len(c.w.trees))
	c.measureFromNowLocked()
}

func (c *copying) measureFromNowLocked() {
	c.from, c.base, c.limit = time.Now(), slices.Clone(c.done), c.w.h.Facts().ResyncRate
}

// progress is how far this node's copying has come; nil: there is none.
func (c *copying) progress() *cluster.Resync {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.done == nil {
		return nil
	}
	recent := make([]resync.Progress, len(c.done))
	for i, p := range c.done {
		recent[i] = p.Since(c.base[i])
	}
	out, speed := shown(c.from, c.done...), shown(c.from, recent...)
	if out.Rate, out.Left = speed.Rate, speed.Left; time.Since(c.advancedAt) > stalledAfter {
		out.Rate, out.Left = 0, 0
	}
	for _, p := range slices.Backward(c.done[min(1, len(c.done)):]) {
		if p != (resync.Progress{}) {
			break
		}
		out.LaterVolumes, out.Left = out.LaterVolumes+1, 0
	}
	return out
}

// shown leaves out the holes of sparse files, which take no time and would inflate the percentage and the rate.
func shown(from time.Time, volumes ...resync.Progress) *cluster.Resync {
	out := &cluster.Resync{}
	for _, p := range volumes {
		done := max(p.Bytes-p.Holes, 0) // the counters are not read at one instant
		out.DoneBytes += done
		out.TotalBytes += max(p.BytesAll-p.HolesAll, done) // HolesAll is an estimate
		out.Files += p.Inodes
		out.Left += p.Left()
	}
	if s := time.Since(from).Seconds(); s > 0 {
		out.Rate = int64(float64(out.DoneBytes) / s)
	}
	return out
}
