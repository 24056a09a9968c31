package server

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/stream"
)

// far is how the members of the facts that are at other sites are sent to. A copy there answers on the terms of its own block.
func far(f *cluster.Facts, self cluster.MemberNo) map[cluster.MemberNo]stream.Line {
	out := map[cluster.MemberNo]stream.Line{}
	for _, p := range f.Peers {
		if p.Far != nil {
			out[p.Member] = stream.Line{MaxRate: p.Far.MaxRate, Compress: p.Far.Compress}
		}
	}
	if f.Source != nil {
		f, self = &f.Source.Facts, f.Source.Self.Member
	}
	out[stream.Host] = stream.Line{Compress: farOf(f, self).Compress}
	return out
}

// here is what the log says of the service's own nodes: regions are not copied to other sites.
func here(f cluster.Facts) cluster.Facts {
	f.Peers = slices.DeleteFunc(slices.Clone(f.Peers), func(p cluster.Peer) bool { return p.Remote })
	return f
}

// farOf is what the spec says of the copy of a member at another site.
func farOf(f *cluster.Facts, m cluster.MemberNo) cluster.Far {
	for _, p := range f.Peers {
		if p.Member == m && p.Far != nil {
			return *p.Far
		}
	}
	return cluster.Far{}
}

// OrderHandTo waits, after a Drain, until a copy at another site holds every operation durably.
// Its argument is that copy's member number, and its result the last position.
const OrderHandTo = "hand-to"

func (w *works) handTo(ctx context.Context, o Order) (json.RawMessage, error) {
	var to cluster.MemberNo
	if err := json.Unmarshal(o.Args, &to); err != nil {
		return nil, err
	}
	pos, err := w.stream.HandTo(ctx, to)
	if err != nil {
		return nil, err
	}
	return json.Marshal(pos)
}

// followed is when a copy at another site was last seen to follow.
type followed struct {
	at    time.Time
	known bool // it has since this server began
	rates rates
}

// aged adds how old a copy at another site is. One that does not follow gets older, whether or not something is written: whoever has to use it cannot know. w.mu is held.
func (w *works) aged(now time.Time, x *cluster.Copy, r *stream.Replica) {
	seen, known := w.follows[r.Member]
	if !known {
		seen.at = now
	}
	if r.Connected && (r.Phase == insync.CatchUp.String() || r.Phase == insync.AtTail.String()) {
		seen.at, seen.known = now, true
	}
	seen.rates.note(now, int64(w.lag.all.bytes), x.LagBytes)
	x.WriteRate, x.LineRate = seen.rates.write, seen.rates.line
	if w.follows == nil {
		w.follows = map[cluster.MemberNo]followed{}
	}
	w.follows[r.Member] = seen
	terms := farOf(&w.facts, r.Member)
	x.Remote, x.MaxLagMs = true, terms.MaxLag.Milliseconds()
	if terms.Slow {
		x.SlowsTo = w.farBrake.rate.Load()
	}
	x.LagMs = max(x.LagMs, now.Sub(seen.at).Milliseconds())
	if x.AgeMs = x.LagMs; !seen.known {
		x.AgeMs = -1
	}
}

// ownAge adds to this copy, if it is at another site, what it knows itself.
func ownAge(own *cluster.Copy, r *stream.Reach) {
	if r == nil {
		return
	}
	own.Remote, own.AgeMs, own.LagOps, own.LagBytes = true, -1, int64(r.Lacks), int64(r.Bytes)
	if age, ok := r.Age(boottime()); ok {
		own.AgeMs = age.Milliseconds()
	}
}

// TooOld words which copies at other sites are older than they may be; "": none is.
func TooOld(remotes []cluster.Copy, name func(cluster.MemberNo) string) string {
	for _, r := range remotes {
		if r.MaxLagMs == 0 || r.LagMs <= r.MaxLagMs && r.SlowsTo == 0 {
			continue
		}
		lag := human.Duration(time.Duration(r.LagMs) * time.Millisecond)
		how := fmt.Sprintf("is %s behind (%d operations, %s)", lag, r.LagOps, human.Bytes(r.LagBytes))
		switch {
		case r.State == insync.Resync.String():
			how = fmt.Sprintf("has been catching up or resyncing for %s (until it finishes, a failover can at best use its earlier state)", lag)
		case !r.Connected:
			how = fmt.Sprintf("has been disconnected for %s (%d operations, %s behind)", lag, r.LagOps, human.Bytes(r.LagBytes))
		}
		if r.Why != "" {
			how += ": " + r.Why
		}
		how += SlowLine(&r)
		if r.SlowsTo > 0 {
			how += fmt.Sprintf("; writes are throttled to %s/s, half of the replication rate", human.Bytes(r.SlowsTo))
		}
		return fmt.Sprintf("%s %s; max_lag is %s", name(r.Member), how, cluster.FormatDuration(time.Duration(r.MaxLagMs)*time.Millisecond))
	}
	return ""
}

// complete is kept beside a copy at another site, so that it knows its age also after a restart without its source.
type complete struct {
	Wall int64           `json:"wall"` // ms: up to then everything that was acknowledged is in the copy, durably
	At   cluster.Instant `json:"at"`   // ... by the clock of this boot
	Boot string          `json:"boot"`
}

const (
	completeFile  = "complete"
	completeEvery = 10 * time.Second
)

// keepAge notes from time to time how old the copy is.
func (w *works) keepAge(now time.Time, r *stream.Reach) {
	if r != nil && r.At == 0 && w.kept.At != 0 {
		w.forgetAge()
	}
	if r == nil || r.At == 0 || r.At <= w.kept.At || now.Sub(w.keptAt) < completeEvery {
		return
	}
	w.keptAt = now
	if w.journal.Sync() != nil {
		return // the stream finds out what it means
	}
	c := complete{Wall: now.Add(-boottime().Sub(r.At)).UnixMilli(), At: r.At, Boot: w.start.Boot}
	b, err := json.Marshal(c)
	if err != nil {
		return
	}
	name := filepath.Join(w.start.Volumes[0].Backing, completeFile)
	if err = os.WriteFile(name+".new", b, 0o600); err == nil {
		err = os.Rename(name+".new", name)
	}
	if err != nil {
		w.h.log.Info("cannot store the replication lag of this replica; it will be unknown after a restart", "why", err)
		return
	}
	w.kept = c
}

// forgetAge keeps a later run from reporting a replication lag that no longer describes the replica.
func (w *works) forgetAge() {
	if err := os.RemoveAll(filepath.Join(w.start.Volumes[0].Backing, completeFile)); err != nil {
		w.h.log.Warn("cannot delete the outdated replication lag of this replica", "why", err)
		return
	}
	w.kept = complete{}
}

// keptAge is up to when the copy is complete, as it was noted before this run; 0: that is not known.
func (s *Start) keptAge() cluster.Instant {
	b, err := os.ReadFile(filepath.Join(s.Volumes[0].Backing, completeFile))
	var c complete
	if err != nil || json.Unmarshal(b, &c) != nil || c.At == 0 {
		return 0
	}
	if c.Boot == s.Boot {
		return c.At
	}
	if at := boottime().Add(-time.Since(time.UnixMilli(c.Wall))); at < 0 {
		return at
	}
	return 0 // it was noted before this boot, so the wall clock is wrong
}
