package model

import (
	"testing"
	"time"

	"github.com/hanode/hanode/replication"
)

// The model of write protection and stamps (D26) for one replica, over the real replication.Stamp. The file system commits all of its
// metadata at once. A job runs at least a second after the previous event. The model checks that a server never trusts a changed
// replica, and never distrusts an unchanged one. A job can bypass the protection while the server runs. The server then does not crash before
// its next check, which is a documented limit.

type stampDisk struct {
	at, ctime                                       int64
	running, vouched, changed, distrusted, rejected bool
}

func (d *stampDisk) stamp() *replication.Stamp {
	return &replication.Stamp{At: d.at, Running: d.running}
}

func (d *stampDisk) renew(now int64, running bool) {
	s := d.stamp().Renewed(now, running)
	d.at, d.running = s.At, s.Running
}

type stampState struct {
	cached, durable stampDisk
	now             int64
	protected       bool
	unchecked       bool // the kernel has queued the event of a job
	step            int  // of the server's start
}

const stampServing = 4

func (s *stampState) start(fault string) {
	switch d := &s.cached; {
	case s.step == 0 && s.protected && d.vouched && (!d.rejected || fault == "the protection outranks a rejection"):
		s.step = stampServing - 1
	case s.step == 0:
		d.vouched = d.vouched && fault == "an old inspection counts"
	case s.step == 1:
		s.protected = true
	case s.step == 2:
		d.distrusted = d.distrusted || d.rejected || d.ctime > d.stamp().Limit(0, true)
	default:
		d.renew(s.now, true)
		d.vouched, d.rejected = true, false
		s.durable = *d
	}
	s.step++
}

func (s stampState) successors(fault string) (out []stampState) {
	when := func(enabled bool, do func(*stampState, *stampDisk)) {
		if n := s; enabled {
			do(&n, &n.cached)
			out = append(out, n)
		}
	}
	serving := s.step == stampServing
	when(!serving, func(n *stampState, _ *stampDisk) { n.start(fault) })
	for _, pause := range []time.Duration{30 * time.Millisecond, time.Second} {
		when(serving, func(n *stampState, d *stampDisk) { // write
			if n.now += int64(pause); d.stamp().Due(n.now) && fault != "a write does not renew" {
				d.renew(n.now, true)
			}
			d.ctime = n.now
		})
	}
	when(serving, func(n *stampState, d *stampDisk) { d.ctime, d.changed, n.unchecked = n.now, true, true }) // a job bypasses the protection
	if s.unchecked {
		when(true, func(n *stampState, d *stampDisk) { // the periodic check, or the one before a promotion or an exit
			if d.rejected, n.unchecked, n.step = true, false, 0; fault != "a rejection is not synced" {
				n.durable = *d
			}
		})
		when(true, func(n *stampState, d *stampDisk) { n.durable = *d })
		return out
	}
	when(serving, func(n *stampState, d *stampDisk) { d.renew(n.now, false); n.step = 0 })          // exit
	when(true, func(n *stampState, _ *stampDisk) { n.step = 0 })                                    // kill
	when(true, func(n *stampState, d *stampDisk) { n.durable = *d })                                // commit
	when(true, func(n *stampState, d *stampDisk) { *d, n.step, n.protected = n.durable, 0, false }) // power failure
	when(s.step == 0 && s.protected, func(n *stampState, d *stampDisk) {                            // the daemon stops
		if n.protected = false; d.running && (d.vouched || fault == "unprotecting always renews") {
			d.renew(n.now, false)
		}
	})
	when(!s.protected, func(n *stampState, d *stampDisk) { // job
		n.now += int64(time.Second)
		d.ctime, d.changed = n.now, true
	})
	return out
}

func TestStampsFindExactlyTheOutsideChanges(t *testing.T) {
	for _, fault := range []string{"", "an old inspection counts", "a write does not renew", "unprotecting always renews", "the protection outranks a rejection",
		"a rejection is not synced"} {
		seen, level, violated := map[stampState]bool{}, []stampState{{}}, false
		for range 18 {
			var next []stampState
			for _, s := range level {
				violated = violated || s.step == stampServing && !s.unchecked && s.cached.changed != s.cached.distrusted
				for _, n := range s.successors(fault) {
					if !seen[n] && !violated {
						seen[n], next = true, append(next, n)
					}
				}
			}
			level = next
		}
		if violated != (fault != "") {
			t.Errorf("fault %q: violation: %v, after %d states", fault, violated, len(seen))
		}
	}
}
