package stream

import (
	"errors"
	"log/slog"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/insync"
)

// followers are the active's connections to the other copies: what was submitted is sent by them,
// and they bring the acknowledgements.
//
// A follower is sent every record once and in order. What was offered up to now goes by the flusher
// to those that have everything before it; whoever lacks some is served from the journal by a
// goroutine of its own, its feeder. Only one of both writes to a follower at a time (busy, parked),
// and only one goroutine reads it (reading): that of the session, or a writer who waits for the
// word of this follower.
type followers struct {
	*copyRun
	log          *activeLog
	together     bool          // no operation waits for a standby: see send.go
	directWindow uint64        // how many bytes may be in flight for the flusher to write to a follower by itself
	patience     time.Duration // how long it waits for the connection to take them

	// With mu held.
	all      []*follower
	sessions uint64 // that there were
	offered  uint64 // up to where the flusher has sent to whoever had everything before
	batch    batch
	dialAt   map[cluster.MemberNo]dialing
	refused  map[cluster.MemberNo]resting // see again.go

	exactBefore uint64 // State.ExactFrom before the promotion, if that made Config.Suspect part of the data; else 0
}

type dialing struct {
	at   cluster.Instant
	wait time.Duration
}

// resting is what a follower has said when it refused.
type resting struct {
	until cluster.Instant
	why   string
}

const (
	dialEvery  = 250 * time.Millisecond
	dialAtMost = 2 * time.Second

	// Where a volume does not wait for its standby, a standby that does not read must not hold its writers back: the flusher writes only what a socket's
	// buffer takes, and does not wait for long; the rest is sent from the journal.
	smallWindow  = 128 << 10
	shortForWait = 200 * time.Millisecond
)

func newFollowers(run *copyRun, last uint64) *followers {
	fs := &followers{copyRun: run, together: run.cfg.strictest() != insync.Sync, directWindow: uint64(run.cfg.Window), patience: deadConn, offered: last,
		dialAt: map[cluster.MemberNo]dialing{}, refused: map[cluster.MemberNo]resting{}}
	for _, v := range run.cfg.Volumes {
		if v.Mode != insync.Sync {
			fs.directWindow, fs.patience = min(smallWindow, fs.directWindow), shortForWait
		}
	}
	fs.batch.frame = make([]byte, frameHead, frameHead+togetherMost+frameHead)
	fs.batch.begun.L = &run.mu
	return fs
}

// ofMemberLocked finds the connection of a member.
func (fs *followers) ofMemberLocked(m cluster.MemberNo) *follower {
	for i := len(fs.all) - 1; i >= 0; i-- {
		if fs.all[i].run.Member == m {
			return fs.all[i]
		}
	}
	return nil
}

func (fs *followers) bySessionLocked(id uint64) *follower {
	for _, f := range fs.all {
		if f.session == id {
			return f
		}
	}
	return nil
}

// wakeLocked has everybody look again who waits for something here.
func (fs *followers) wakeLocked() {
	fs.batch.begun.Broadcast()
	for _, f := range fs.all {
		f.more.Broadcast()
	}
}

// beginLocked begins a tenure after the operation last.
func (fs *followers) beginLocked(last uint64) { fs.offered = last }

// hangUpLocked ends every session.
func (fs *followers) hangUpLocked() {
	for _, f := range fs.all {
		cut(f.conn)
	}
}

// hangUpBusyLocked ends the sessions in which the flusher is writing.
func (fs *followers) hangUpBusyLocked() {
	for _, f := range fs.all {
		if f.busy {
			f.conn.Close()
		}
	}
}

// letBeginLocked is the core's word that a session may begin as planned.
func (fs *followers) letBeginLocked(session uint64) {
	if f := fs.bySessionLocked(session); f != nil {
		f.goOn = true
		f.more.Broadcast()
	}
}

// dropLocked ends a session, and keeps the reason.
func (fs *followers) dropLocked(session uint64, why string) {
	if f := fs.bySessionLocked(session); f != nil {
		f.why = why
		cut(f.conn)
	}
}

// noteSpareLocked notes which followers nobody waits for any more, as when the active goes on
// alone: the flusher may hang in the connection to one that is dead.
func (fs *followers) noteSpareLocked() {
	for _, f := range fs.all {
		spare := !fs.active.Needed(f.run.Member)
		if was := f.spare.Swap(spare); spare && !was && f.busy {
			f.conn.Close()
		}
	}
}

// dialLocked asks for a connection to every admitted member that has none, less and less often.
func (fs *followers) dialLocked() {
	dial := fs.cfg.Events.Dial
	if dial == nil || !fs.active.Leads() {
		return
	}
	now := fs.cfg.Now()
	for _, r := range fs.active.Facts().Peers {
		if r.Member == fs.cfg.Self.Member {
			continue
		}
		if fs.ofMemberLocked(r.Member) != nil {
			delete(fs.dialAt, r.Member)
			continue
		}
		d := fs.dialAt[r.Member]
		if now < fs.refused[r.Member].until {
			continue
		}
		if d.wait != 0 && now.Sub(d.at) < d.wait {
			continue
		}
		fs.dialAt[r.Member] = dialing{now, min(max(2*d.wait, dialEvery), dialAtMost)}
		fs.queueEvent(func() { dial(r.Member) })
	}
}

// noteRefusal notes that a follower has refused, and until when. It is not waited for any more.
func (fs *followers) noteRefusal(f *follower, err error) {
	var r refusal
	if !errors.As(err, &r) || r.AfterMs <= 0 {
		return
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	m := f.run.Member
	fs.whole.performLocked(fs.active.Refused(fs.cfg.Now(), m, f.session, r.Why))
	if fs.refused[m].why != r.Why {
		fs.cfg.Log.Warn("a replica cannot accept data at the moment", "member", m, "why", r.Why)
	}
	fs.refused[m] = resting{fs.cfg.Now().Add(min(time.Duration(r.AfterMs)*time.Millisecond, askAgain)), r.Why}
}

// levelLocked is that of the log for what happens with each attempt to follow.
func (fs *followers) levelLocked(m cluster.MemberNo) slog.Level {
	if _, again := fs.refused[m]; again {
		return slog.LevelDebug
	}
	return slog.LevelInfo
}

// replicasLocked are the other copies, for Status.
func (fs *followers) replicasLocked(now cluster.Instant) (all []Replica) {
	last := fs.log.last
	for _, r := range fs.active.Replicas(now, nil) {
		if r.Phase >= insync.AtTail {
			delete(fs.refused, r.Member)
		}
		x := Replica{Member: r.Member, Phase: r.Phase.String(), Needed: r.Needed, Remote: fs.active.Facts().Remote(r.Member), Accepted: r.Accepted, Durable: r.Durable, Lag: last - min(last, r.Accepted), Stalled: r.Stalled,
			Why: fs.refused[r.Member].why}
		if f := fs.ofMemberLocked(r.Member); f != nil {
			x.Connected, x.Applied, x.LagBytes = true, f.acked.applied, f.bytesSent-f.acked.consumed
			if f.why != "" {
				x.Why = f.why
			}
			if r.Phase < insync.CatchUp {
				x.Lag = last - min(last, f.fork)
			}
		}
		all = append(all, x)
	}
	return all
}
