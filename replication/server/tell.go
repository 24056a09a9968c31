package server

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/stream"
	"github.com/hanode/hanode/replication/volume"
)

const (
	tellEvery  = 10 * time.Millisecond // at most so often
	tellAlways = time.Second           // at least so often
)

// wantDegrade is the stream's wish to go on without a follower, whatever it waits for: it may not take anything away from a copy that the log calls in sync.
func (w *works) wantDegrade(m cluster.MemberNo, why string) {
	w.mu.Lock()
	w.wants[m] = why
	w.mu.Unlock()
}

// tellLoop tells the daemon of the copies.
func (w *works) tellLoop(ctx context.Context) {
	t := time.NewTicker(tellEvery)
	defer t.Stop()
	defer w.brake.let(time.Time{}, 0)
	defer w.farBrake.let(time.Time{}, 0)
	told := telling{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		st := w.stream.Status()
		told.tell(slices.DeleteFunc(w.replicas(&st), func(c cluster.Copy) bool { return c.Remote && st.Leads }), w.h.event) // nothing is decided by one at another site
		w.slow(time.Now(), &st)
		w.keepAge(time.Now(), st.Reach)
	}
}

// telling is what the daemon was told of the copies: it hears of each change, each second, and while something waits.
type telling struct {
	last time.Time
	of   map[cluster.MemberNo]cluster.Copy
}

func (t *telling) tell(copies []cluster.Copy, event func(message)) {
	always := time.Since(t.last) >= tellAlways
	if always {
		t.last, t.of = time.Now(), map[cluster.MemberNo]cluster.Copy{}
		volume.Threads() // wanted each second, and the servers of files and of memory both come by here
	}
	for _, c := range copies {
		if was, known := t.of[c.Member]; known && !news(was, c) {
			continue
		}
		t.of[c.Member] = c
		event(message{Kind: kindReplica, Replica: &c})
	}
}

// news says whether what the core decides by has changed.
func news(a, b cluster.Copy) bool {
	return a.Connected != b.Connected || a.Good != b.Good || a.Failed != b.Failed || a.State != b.State ||
		(a.WaitingMs == 0) != (b.WaitingMs == 0) || b.WaitingMs > 0 && b.WaitingMs >= a.WaitingMs+50
}

// replicas are the copies as they are told: this one, and on the active each follower.
func (w *works) replicas(st *stream.Status) []cluster.Copy {
	own := cluster.Copy{Member: w.start.Self.Member, Pos: st.Position, Durable: st.Durable, Good: !st.Inconsistent, Connected: true, State: "standby", Failed: st.Failed, Why: st.Apart}
	if st.Promotable && (st.Preserved != nil || st.Reach != nil) {
		own.Failed = "" // the core grants nothing to a failed replica, and this one has only failed to follow
	}
	if st.Leads {
		own.State = "active"
	} else if st.Source != 0 {
		own.State = "following"
	}
	if own.Resync = w.copying.progress(); own.Resync != nil {
		own.State = "resync"
	}
	ownAge(&own, st.Reach)
	out := []cluster.Copy{own}
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	w.lag.note(now, st.Position.Seq, st.Bytes)
	maps.DeleteFunc(w.lag.have, func(m cluster.MemberNo, _ uint64) bool { // no node of the service any more
		return !slices.ContainsFunc(st.Replicas, func(r stream.Replica) bool { return r.Member == m })
	})
	for _, r := range st.Replicas {
		if r.Phase == insync.InSync.String() {
			delete(w.wants, r.Member) // it is back before anybody has left it behind
		}
		x := cluster.Copy{Member: r.Member, Durable: r.Durable, Good: r.Phase == insync.InSync.String() || r.Phase == insync.AtTail.String() || r.Phase == insync.Waiting.String(), Connected: r.Connected, State: r.Phase,
			LagBytes: int64(r.LagBytes), LagOps: int64(r.Lag), Failed: w.wants[r.Member], Why: r.Why, WaitingMs: insync.WaitingMs(r.Stalled)}
		if !x.Connected && x.Why == "" {
			x.Why = w.h.conns.silence(r.Member)
		}
		x.Pos = cluster.Position{Epoch: st.Position.Epoch, Gen: st.Position.Gen, Seq: r.Accepted}
		age, lacks := w.lag.of(now, r.Member, r.Accepted)
		x.LagMs, x.LagBytes = age.Milliseconds(), max(x.LagBytes, int64(lacks.bytes))
		if r.Accepted == 0 { // it is away, or has not said anything yet
			x.LagOps = int64(lacks.seq)
		}
		if r.Remote {
			w.aged(now, &x, &r)
		}
		out = append(out, x)
	}
	return out
}

func timesOf(h *volume.Histogram) Times {
	t := Times{Counts: make([]uint64, len(h.Buckets)), SumUs: h.SumUs.Load()}
	for i := range h.Buckets {
		t.Counts[i] = h.Buckets[i].Load()
	}
	return t
}

// Status is everything that is shown.
func (w *works) Status() Status {
	st := w.stream.Status()
	out := Status{Role: "standby", Epoch: st.Position.Epoch, Pos: st.Position, Durable: st.Durable, Applied: st.Applied, Failed: st.Failed, Alone: st.Alone, Suspended: w.suspended.Load(),
		SentBytes: st.Sent, WireBytes: st.Wire,
		BehindMs: st.Behind.Milliseconds(), HeldBackMs: st.HeldBack.Milliseconds()}
	out.Promotable, out.Preserved, out.Unverified, out.RollbackSteps = st.Promotable, st.Preserved, st.Unverified, st.RollbackSteps
	out.Patch, out.RewindSteps = w.holdsPatch(), w.promotion.steps.Load()
	out.Remounted, out.Distrusted = w.remounted.Load(), st.Distrusted
	if st.NoSpace {
		out.RepairWaits = w.room()
	}
	if d := w.disk.longest(); d >= diskHung {
		out.Failed, out.Promotable = cmp.Or(out.Failed, w.unanswered(d)), false
	}
	switch {
	case w.fenced.Load():
		out.Role = "fenced"
	case st.Leads:
		out.Role = "active"
	}
	out.Verify, out.Slowed = w.checking.progress(), w.brake.rate.Load()
	out.Aside = w.asides.list(w.asideDir())
	if st.Inconsistent {
		out.Inconsistent = "the resync of this replica has not finished"
		if st.Damage != "" {
			out.Inconsistent = "this replica is damaged: " + st.Damage
		}
	}
	for _, r := range w.replicas(&st) {
		if r.Member == w.start.Self.Member {
			out.Own = r
			continue
		}
		if r.Remote {
			out.Remotes = append(out.Remotes, r)
			continue
		}
		out.Replicas = append(out.Replicas, r)
	}
	for i, fs := range w.mounts {
		v := &w.start.Volumes[i]
		x := Volume{Name: v.Name, Path: v.Path, Backing: v.Backing, Mode: v.Mode, Mounted: true, Files: int64(w.trees[i].Count())}
		if s, err := w.trees[i].Statfs(); err == nil {
			x.FreeBytes = int64(s.Bavail) * s.Bsize
			x.UsedBytes = int64(s.Blocks-s.Bfree) * s.Bsize
			if n := int64(s.Ffree); s.Files > 0 {
				x.FreeInodes = &n
			}
		}
		n := fs.Stats()
		x.Ops, x.WriteBytes, x.GateRefused = n.Changes.Load()+n.Writes.Load(), n.WriteBytes.Load(), n.Gate.Load()
		x.AckP50Us, x.AckP99Us = float64(n.Ack.Quantile(0.5))/1e3, float64(n.Ack.Quantile(0.99))/1e3
		x.Acks, x.Syncs = timesOf(&n.Ack), timesOf(&n.Sync)
		x.Divergent, x.NoSyncfs, x.CachedWriters = setsAside(v.Backing), fs.NoSyncfs(), fs.CachedWriters()
		if m := w.images[i]; m != nil {
			x.Layout, x.Image, x.NoSyncfs, x.CachedWriters = v.Layout, m.Usage(), "", false // applications use ext4, not FUSE
		}
		out.Volumes = append(out.Volumes, x)
	}
	return out
}
