package stream

import (
	"slices"

	"github.com/hanode/hanode/cluster"
)

// Every copy of a service with two sites keeps in its journal what a copy at the site without the
// service may lack. So that site gets records when it returns, and a site that loses the service
// still has its whole tail to set aside. The active knows how far those copies are, and says it
// in each beat. A copy that has not been told keeps what it has.

// farCopies is how far the copies are at the site that does not have the service.
type farCopies struct {
	all  uint64                   // each holds everything up to here durably, as the last active said
	each map[cluster.MemberNo]ack // on the active: what they have said themselves since
}

func (c *farCopies) note(m cluster.MemberNo, has ack) {
	if c.each == nil {
		c.each = map[cluster.MemberNo]ack{}
	}
	c.each[m] = has
}

func (run *copyRun) hasSitesLocked() bool {
	return run.away != nil || slices.ContainsFunc(run.active.Facts().Peers, func(p cluster.Peer) bool { return p.Remote })
}

// keepAfterLocked is the last record that all of those copies have.
func (run *copyRun) keepAfterLocked() uint64 {
	least, found := run.far.all, false
	for _, p := range run.active.Facts().Peers {
		has, said := run.far.each[p.Member]
		if !said {
			has.durable = run.far.all
		}
		if p.Remote && (!found || has.durable < least) {
			least, found = has.durable, true
		}
	}
	return least
}

// keepForSites tells the journal what it is to keep.
func (d *ownDisk) keepForSites() {
	d.mu.Lock()
	after, keeps := d.keepAfterLocked(), d.hasSitesLocked() || len(d.active.Facts().Peers) == 0 // no facts yet
	d.mu.Unlock()
	most := int64(0)
	if keeps && d.cfg.Room != nil {
		most = d.cfg.Room()
	}
	d.cfg.Journal.Keep(after, most)
}
