package node

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/verify"
)

// healthEvery is how often the members' health is looked at for alarms.
const healthEvery = 5 * time.Second

// What raises an alarm, and, by half, what ends it. An election takes some eight syncs, one after the other; a spec names times by the wall clock.
const (
	slowFsync = verify.SlowFsync
	clockOff  = verify.MaxClockOffset
	linkDown  = 10 * time.Second
	noDisk    = 128 << 20
)

// watchHealth raises and ends the alarms about the members' health, as this node hears of it.
func (n *Node) watchHealth(ctx context.Context) error {
	downSince := map[string]time.Time{}
	rt.Every(ctx, healthEvery, func() {
		names := map[cluster.MemberNo]string{}
		heard := map[cluster.NodeID]bool{}    // by any member
		direct := map[cluster.MemberNo]bool{} // by this node
		if n.m.On(func(c *decide.Core) {
			for i := range c.State().Members {
				if m := &c.State().Members[i]; !m.Removed {
					names[m.No], direct[m.No] = m.Name, c.Alive(m.No)
					heard[m.ID] = direct[m.No] || c.Age(m.No) < witnessGone
				}
			}
		}) != nil {
			return
		}
		for _, h := range n.m.Health() {
			if name := names[h.Member]; h.Known && name != "" {
				n.judge(name, h, direct[h.Member])
			}
		}
		n.judgeLinks(n.m.Mesh().Links(), heard, downSince)
		n.watchCerts()
		n.forgetMembers(slices.Collect(maps.Values(names)))
	})
	return nil
}

// forgetMembers ends what is said of members that were removed: nothing else would.
func (n *Node) forgetMembers(members []string) {
	for _, a := range n.standing() {
		if a.Ends == alarm.WithMember && !slices.Contains(members, a.Object) {
			n.end(a.Code, a.Object)
		}
	}
}

// judge compares what one member says of itself with the bounds. Unless the member is reached directly, its time
// arrives too late to show that its clock is wrong.
func (n *Node) judge(name string, h membership.Health, direct bool) {
	n.bound(alarm.SlowLog, name, h.FsyncP99 > slowFsync, h.FsyncP99 < slowFsync/2, human.Duration(h.FsyncP99), human.Duration(slowFsync))
	full := verify.LowOnSpace(h.FreeDisk, h.FreeRatio) && h.FreeDisk > 0
	severity := alarm.Warn
	if h.FreeDisk < noDisk {
		severity = alarm.Crit
	}
	n.bound(alarm.DiskSpace.At(severity), name, full, !full, h.FreeDisk>>20, h.FreeRatio)
	off := h.ClockOffset.Abs()
	n.bound(alarm.Clock, name, direct && off > clockOff, off < clockOff/2, n.dir.Identity.Name, human.Duration(h.ClockOffset))
	n.keeps(name, h)
	n.judgeOldDaemon(name, h)
	n.bound(alarm.Unwell, name, h.Degraded, !h.Degraded, h.Note)
}

// keeps says whether a member keeps the profile in force.
func (n *Node) keeps(name string, h membership.Health) {
	var t cluster.Timing
	role := cluster.RoleWitness
	_ = n.m.On(func(c *decide.Core) {
		t = c.State().Timing()
		if m := c.State().Member(h.Member); m != nil {
			role = m.Role
		}
	})
	why := membership.Unfit(t, h.Fitness(name, role))
	n.bound(alarm.ProfileNotKept, name, why != "", why == "", t.Profile, why)
}

// judgeLinks raises an alarm for a path that is down for long although its member is heard: no move follows, but the next failure may find no
// other path.
func (n *Node) judgeLinks(links []link.LinkState, heard map[cluster.NodeID]bool, since map[string]time.Time) {
	seen, look := map[string]bool{}, n.look()
	uneven := unevenLinks(links)
	for _, l := range links {
		object := fmt.Sprintf("%s %s", l.Name, l.Remote)
		if uneven[l.Peer] { // several paths lead to one address
			object += fmt.Sprintf(" from %s", l.Local)
		}
		seen[object] = true
		look.keep(alarm.LinkDown, object)
		if l.Up || !heard[l.Peer] || uneven[l.Peer] && l.Heard < 0 {
			delete(since, object)
			if l.Up {
				n.clear(alarm.LinkDown, object)
			}
			continue
		}
		if _, down := since[object]; !down {
			since[object] = time.Now()
		}
		if age := time.Since(since[object]); age >= linkDown {
			if slices.ContainsFunc(links, func(other link.LinkState) bool { return other.Peer == l.Peer && other.Up }) {
				n.raise(alarm.LinkDown, object, l.Local, l.Remote, l.Name)
			} else {
				n.raise(alarm.LastLinkDown, object, l.Local, l.Remote, l.Name)
			}
		}
	}
	for object := range since {
		if !seen[object] {
			delete(since, object)
		}
	}
	look.clearOthers(alarm.LinkDown)
}

// unevenLinks are the members with another number of addresses than this one. Each address is tried with each then, and some of these paths may never have
// been there: a cable between two nodes does not lead to the witness. One on which nothing was ever heard is missed by nobody.
func unevenLinks(links []link.LinkState) map[cluster.NodeID]bool {
	own, theirs := map[cluster.NodeID]map[netip.AddrPort]bool{}, map[cluster.NodeID]map[netip.AddrPort]bool{}
	for _, l := range links {
		if own[l.Peer] == nil {
			own[l.Peer], theirs[l.Peer] = map[netip.AddrPort]bool{}, map[netip.AddrPort]bool{}
		}
		own[l.Peer][l.Local], theirs[l.Peer][l.Remote] = true, true
	}
	out := map[cluster.NodeID]bool{}
	for id := range own {
		out[id] = len(own[id]) != len(theirs[id])
	}
	return out
}
