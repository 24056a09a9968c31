package memory

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/memory/image"
	"github.com/hanode/hanode/replication/memory/wire"
)

// Status is what a server does at this moment.
type Status struct {
	Role    string
	Epoch   cluster.Epoch
	Regions []Region
	Peers   []cluster.Copy    // the other members, seen from the active: all, behind, refused, away. A standby knows of none
	Needed  cluster.MemberSet // checkpoints wait for them
	Pending int               // checkpoints and records that wait
}

// Region is one region as this member holds it.
type Region struct {
	Name    string     `json:"name"`
	Mode    string     `json:"mode"`   // sync, timed, async
	Number  uint64     `json:"number"` // of the newest image; 0: there is none
	Size    int64      `json:"size"`
	Max     int64      `json:"max"`
	AgeMs   int64      `json:"age_ms"`  // since that image was complete here
	Records uint64     `json:"records"` // of its message log, after that image
	Owner   int        `json:"owner"`   // process that has it open; 0: none
	LateMs  int64      `json:"late_ms"` // timed: how long that process has made no checkpoint that is held, where that is too long
	Image   image.Head `json:"-"`
}

// Newest is the place of the newest image: it stands for the position of a service without volumes.
func Newest(regions []Region) (p cluster.Position) {
	for i := range regions {
		h := &regions[i].Image
		if at := (cluster.Position{Epoch: h.Epoch, Gen: h.Gen, Seq: h.Number}); h.Number > 0 && at.Compare(p) > 0 {
			p = at
		}
	}
	return p
}

// tooLong is from when on a timed region's checkpoints are missed. Libraries make them also when nothing has changed.
func tooLong(every time.Duration) time.Duration { return max(5*every, 2*time.Second) }

var roleText = map[uint16]string{wire.Standby: "standby", wire.Active: "active", wire.Fenced: "fenced"}

// Status tells what is held, and how the other members stand. It does not wait for a region whose checkpoint hangs in the connection to one of them, which is what
// it has to tell of: what it says of that region is as of the last time.
func (s *Server) Status() Status {
	var st Status
	end := time.Now().Add(20 * time.Millisecond)
	for _, r := range s.list {
		st.Regions = append(st.Regions, s.look(r, end))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	st.Role, st.Epoch, st.Pending = roleText[s.role], s.epoch(), len(s.flights)
	if !s.act.Leads() {
		return st
	}
	for _, r := range s.act.Replicas(boottime.Now(), nil) {
		if r.Phase == insync.InSync {
			delete(s.wants, r.Member) // it is back before anybody has left it behind
		}
		c := cluster.Copy{Member: r.Member, State: "away"}
		if p := s.peers[r.Member]; p != nil {
			c = p.status(s.wants[r.Member])
		}
		if r.Needed {
			st.Needed = st.Needed.With(r.Member)
			c.WaitingMs = insync.WaitingMs(r.Stalled)
		}
		st.Peers = append(st.Peers, c)
	}
	return st
}

func (s *Server) look(r *region, end time.Time) Region {
	for !r.mu.TryLock() {
		if time.Now().After(end) {
			s.mu.Lock()
			defer s.mu.Unlock()
			return r.seen
		}
		time.Sleep(50 * time.Microsecond)
	}
	defer r.mu.Unlock()
	g := Region{Name: r.spec.Name, Mode: r.spec.Checkpoint, Max: int64(r.spec.Size)}
	if r.img != nil {
		g.Image = r.img.Head()
		g.Records = r.img.Log().Last() - min(g.Image.LogSeq, r.img.Log().Last())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if g.Image.Number > 0 {
		g.Number, g.Size, g.AgeMs = g.Image.Number, int64(g.Image.Size), time.Since(r.since).Milliseconds()
	}
	if r.owner != nil {
		g.Owner = r.owner.peer.PID
		if d := time.Since(r.begun); s.role == wire.Active && r.spec.Checkpoint == "timed" && d > tooLong(r.spec.Every) {
			g.LateMs = d.Milliseconds()
		}
	}
	r.seen = g
	return g
}

// status is called with s.mu held.
func (p *peer) status(refused string) cluster.Copy {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := cluster.Copy{Member: p.member, Connected: true, State: "all", LagBytes: int64(p.bytes), Failed: refused}
	if !p.following {
		c.State = "behind"
	}
	for _, st := range p.state {
		if !st.synced {
			c.State = "behind"
			c.LagBytes += int64(st.dirty.count()) * image.Block
		}
		if st.refused != "" {
			c.Failed = st.refused
		}
	}
	if c.Failed != "" {
		c.State = "refused"
	}
	c.Good = c.State == "all"
	return c
}
