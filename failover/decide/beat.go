package decide

import (
	"time"

	"github.com/hanode/hanode/cluster"
)

// What a frame has room for, counted in reports.
const (
	frameRoom   = 60 // at most
	reportBytes = 15 // of a report, at most
	heardBytes  = 9  // of what is said of another member
	durableRoom = 3  // places that a report takes which tells a position, too

	longEpoch = 1 << 21 // an epoch takes more than three bytes after a fork or a move between sites

	repeated = 5 // beats that tell a report that has changed: each of them may be lost
)

// room is how many reports fit beside what a beat says of the members.
func (b *Beat) room() int { return min(frameRoom, (1160-heardBytes*len(b.Heard))/reportBytes) }

// beat tells all members that this one lives.
func (c *Core) beat() {
	c.noteReadyMembers()
	b := Beat{Inc: c.cfg.Inc, Leader: c.leader, Joins: true, Leaving: c.shutdown.leaving(), Stopping: c.shutdown.stopping, Alone: c.WritesAlone(c.self)}
	for n := range c.peers {
		if p := &c.peers[n]; p.heard != 0 {
			b.Heard = append(b.Heard, Heard{cluster.MemberNo(n), uint32(min(c.now.Sub(p.heard)/time.Millisecond, 1<<31))})
		}
	}
	var parts []*Beat
	whole := b
	if c.cfg.Role == cluster.RoleNode {
		var all bool
		if whole.Reports, all = c.firstReports(b.room()); !all {
			parts = c.parts(b)
		}
	}
	for i := range c.st.Members {
		m := &c.st.Members[i]
		if m.Removed || m.No == c.self {
			continue
		}
		if p := c.peers[m.No].beat; parts != nil && p != nil && p.Joins {
			for _, part := range parts {
				c.do(Send{m.No, part})
			}
			continue
		}
		c.do(Send{m.No, &whole})
	}
}

func (c *Core) report(v *service) Report {
	own := c.ownReport(v)
	r := Report{Service: v.no, Epoch: own.Epoch, Ready: own.Ready, Unhealthy: own.Unhealthy, Serving: own.Serving, NoTicket: own.NoTicket, FenceDoubt: own.FenceDoubt, Replica: own.Replica,
		WasReady: own.WasReady, CheckFailed: own.CheckFailed && own.Serving, Unverified: own.Unverified && !own.Serving,
		VerifyFailed: own.VerifyFailed && !own.Serving, DiskStalled: own.DiskStalled, PingFails: own.PingFails}
	c.durable(v, &r)
	return r
}

func (r *Report) room() int {
	room := 1
	if r.Durable {
		room = durableRoom
	}
	if r.NoTicket || r.FenceDoubt || r.VerifyFailed || r.DiskStalled || r.PingFails || r.Replica != 0 && r.Unhealthy || max(r.Epoch, r.DurEpoch) >= longEpoch {
		room++
	}
	return room
}

// firstReports are those that fit into one frame, and whether these are all.
func (c *Core) firstReports(room int) (out []Report, all bool) {
	for _, v := range c.svcs {
		r := c.report(v)
		if room -= r.room(); room < 0 {
			return out, false
		}
		out = append(out, r)
	}
	return out, true
}

// parts are the frames of one beat where one has no room for all reports: what has changed of late comes in each beat, and of the rest a frame's worth in turn.
func (c *Core) parts(head Beat) []*Beat {
	head.Part = true
	part, room := head, head.room()
	var out []*Beat
	add := func(r Report) {
		if room -= r.room(); room < 0 {
			full := part
			out = append(out, &full)
			part, room = head, head.room()-r.room()
		}
		part.Reports = append(part.Reports, r)
	}
	for _, v := range c.svcs {
		r := c.report(v)
		if r != v.said {
			v.said, v.saying = r, repeated
		}
		if v.saying > 0 {
			v.saying--
			add(r)
		}
	}
	for range c.svcs { // fills the last frame
		c.turnOf = (c.turnOf + 1) % len(c.svcs)
		if r := c.svcs[c.turnOf].said; r.room() <= room {
			add(r)
			continue
		}
		c.turnOf-- // the first one of the next beat
		break
	}
	return append(out, &part)
}

// sayAll makes the next beats tell of all services: somebody has begun to listen.
func (c *Core) sayAll() {
	for _, v := range c.svcs {
		v.said = Report{}
	}
}

// hear keeps what a member says of its services.
func (p *peer) hear(b *Beat) {
	if p.said == nil {
		p.said = map[cluster.ServiceNo]Report{}
	}
	if !b.Part || b.Inc != p.inc {
		clear(p.said)
	}
	for _, r := range b.Reports {
		p.said[r.Service] = r
	}
}
