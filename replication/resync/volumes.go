package resync

import (
	"context"
	"io"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/intent"
)

// Volumes are the volumes of a service, as a stream resynchronises them: one after the other over one channel (stream.Resyncer).
type Volumes struct {
	Trees    []*Tree         // in the order of their numbers, from 1
	Tails    []Tail          // of each tree, for a Fetch that undoes them; nil: it walks
	Only     *intent.Changes // as in TargetOptions
	Rate     func() int64    // resync_rate, as in SourceOptions
	Busy     func() bool
	Position func() uint64
	Carried  func(context.Context)        // as in SourceOptions; only Compare needs it
	Progress func(volume int, p Progress) // nil: not told
	Ended    func(volume int, r Result)   // nil: not told
}

// Serve is the source's side.
func (v *Volumes) Serve(ctx context.Context, _ cluster.MemberNo, rw io.ReadWriter) error {
	ch := Conn(rw)
	for i, t := range v.Trees {
		if err := Source(ctx, ch, t, SourceOptions{Volume: uint8(i + 1), Rate: v.Rate, Busy: v.Busy, Position: v.Position}); err != nil {
			return err
		}
	}
	return nil
}

// Fetch is the follower's side. Afterwards the trees hold every inode that the walk met, in a state at or after its beginning.
func (v *Volumes) Fetch(ctx context.Context, _ cluster.MemberNo, rw io.ReadWriter, full bool) error {
	ch := Conn(rw)
	for i, t := range v.Trees {
		opt := TargetOptions{Volume: uint8(i + 1), Full: full, Only: v.Only}
		if v.Tails != nil {
			opt.Tail = &v.Tails[i]
		}
		if v.Progress != nil {
			opt.Progress = func(p Progress) { v.Progress(i+1, p) }
		}
		r, err := Run(ctx, ch, t, opt)
		if err != nil {
			return err
		}
		if v.Ended != nil {
			v.Ended(i+1, r)
		}
	}
	return nil
}

// Compare is the source's side of a verification of one volume, which reads at most rate bytes of content per second; 0: resync_rate (stream.Comparer).
func (v *Volumes) Compare(ctx context.Context, rw io.ReadWriter, volume uint8, rate int64) error {
	limit := v.Rate
	if rate != 0 {
		limit = func() int64 { return rate }
	}
	return Source(ctx, Conn(rw), v.Trees[volume-1], SourceOptions{Volume: volume, Rate: limit, Busy: v.Busy, Position: v.Position, Carried: v.Carried})
}

// Verify compares one volume with the source's and changes nothing. applied returns when the operations up to a position are in the tree.
func (v *Volumes) Verify(ctx context.Context, rw io.ReadWriter, volume uint8, applied func(context.Context, uint64) error, progress func(Progress)) (Report, error) {
	return Verify(ctx, Conn(rw), v.Trees[volume-1], VerifyOptions{Volume: volume, Applied: applied, Progress: progress})
}
