package service

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/internal/base/human"
)

const (
	LookAgain = 5 * time.Second  // programs, users, directories, ports, disks
	LookSoon  = time.Second      // what was missing: somebody is about to mend it
	lookStale = 30 * time.Second // a look that takes longer hangs, and so would a takeover
	cutLasts  = 1500 * time.Millisecond
	backLasts = 2 * time.Second // a network that comes and goes is none to move to
	// fullLasts is for how long the active's disk must have been full for the service to go where there is room. By then, a standby
	// whose disk filled up at the same time has reported that.
	fullLasts = LookAgain + 750*time.Millisecond
)

// Needs is what a service lacks on this node. The node looks, whether the service runs here or not, and says here what it has found.
type Needs struct {
	mu      sync.Mutex
	missing string          // programs, users, directories
	looked  cluster.Instant // when that was known last
	due     bool            // it is to be looked at at once: the service has failed here
	wake    chan<- struct{} // of who looks
	cut     string          // why clients do not reach its addresses here
	all     bool            // any of them
	cutAt   cluster.Instant // since when
	wellAt  cluster.Instant // since when they would again
	fast    bool            // the service has the fast detection preset
	taken   string          // which of the ports that it needs another program has here
	full    string          // the disk of a volume that is active here
	fullAt  cluster.Instant // since when

	outdated string // why the database of its readers block is not current here

	doubts        map[string]Doubt // by source; see doubts.go
	doubtsChanged bool             // the core has not been told yet

	checks  map[string]agent.Status // by name
	checked standbyVerdict
	network networkVerdict

	judging        sync.Mutex              // serializes judgeNetwork, and guards the next two fields
	passed         map[string]bool         // the check has succeeded, in any role, and has not reached its failure threshold since
	recentFailures map[string]agent.Status // Since is when the check was last seen failing

	verified, served *cluster.ServiceSpec // see verified.go
	verifyFailed     bool
}

// SetMissing takes note of a look at programs, users, directories and disks that has ended now. missing: what is not as it must be; "": nothing.
func (d *Needs) SetMissing(now cluster.Instant, missing string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.due, d.missing, d.looked = false, missing, now
}

func (d *Needs) setFast(fast bool) {
	d.mu.Lock()
	d.fast = fast
	d.mu.Unlock()
}

// SetTaken takes note of which of its ports another program has here; "": none.
func (d *Needs) SetTaken(why string) {
	d.mu.Lock()
	d.taken = why
	d.mu.Unlock()
}

// SetNetwork takes note of why clients would not reach the service, "" if they would, and says whether anything is to be told. all: at none of its addresses.
func (d *Needs) SetNetwork(now cluster.Instant, all bool, why string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	was := d.cut
	switch {
	case why != "":
		if d.cut == "" {
			d.cutAt = now
		}
		d.cut, d.all, d.wellAt = why, all, 0
	case d.cut != "" && d.wellAt == 0:
		d.wellAt = now
	case d.cut != "" && now.Sub(d.wellAt) >= backLasts:
		d.cut, d.all, d.cutAt = "", false, 0
	}
	return d.cut != "" || was != ""
}

// SetFull takes note of whether the disk of the active is full, and says whether anything is to be told.
func (d *Needs) SetFull(now cluster.Instant, full string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	was := d.full
	if d.full == "" {
		d.fullAt = now
	}
	d.full, d.due = full, d.due || (full == "") != (was == "") // it may be a standby in a moment
	return full != "" || was != ""
}

// ForTakeover is what keeps this node from taking the service over; "": nothing.
func (d *Needs) ForTakeover(now cluster.Instant) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return cmp.Or(d.missingToStart(now), d.network.unfit, d.doubtForTakeover(), d.outdated)
}

// onlyPingFails reports whether a check of the network is the only reason against a takeover.
func (d *Needs) onlyPingFails(now cluster.Instant) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.network.unfit != "" && d.missingToStart(now) == "" && d.doubtForTakeover() == "" && d.outdated == ""
}

// SetOutdated records why readers would get no current data on this node, and reports whether that has changed.
func (d *Needs) SetOutdated(why string) (changed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	changed, d.outdated = d.outdated != why, why
	return changed
}

// Outdated returns the reason that SetOutdated has recorded.
func (d *Needs) Outdated() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.outdated
}

// missingToStart returns why the service could not start or be reached on this node, or "". It requires mu.
func (d *Needs) missingToStart(now cluster.Instant) string {
	switch {
	case d.missing != "":
		return d.missing
	case d.taken != "":
		return d.taken
	case d.checked.failed != "":
		return d.checked.failed
	case d.looked != 0 && now.Sub(d.looked) >= lookStale:
		return fmt.Sprintf("checking its programs, users and directories has been blocked for %s; a file system or directory service is hung", human.Duration(now.Sub(d.looked).Round(time.Second)))
	}
	return d.cut
}

// CutOff is why clients do not reach the service that is active here, if it has lasted; all: at none of its addresses.
func (d *Needs) CutOff(now cluster.Instant) (why string, all bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	lasts := cutLasts
	if d.fast {
		lasts = cluster.FastLinkLost
	}
	if d.cut == "" || d.wellAt != 0 || now.Sub(d.cutAt) < lasts {
		return "", false
	}
	return d.cut, d.all
}

// noRoom is why the programs of the service that is active here cannot write, if it has lasted.
func (d *Needs) noRoom(now cluster.Instant) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.full == "" || now.Sub(d.fullAt) < fullLasts {
		return ""
	}
	return d.full
}

// WakeBy says how the node is told that it has to look at once.
func (d *Needs) WakeBy(wake chan<- struct{}) {
	d.mu.Lock()
	d.wake = wake
	d.mu.Unlock()
}

// lookAtOnce has the node look at once: before this one is a standby, which would be called ready without what the service has failed for.
func (d *Needs) lookAtOnce() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.due = true
	select {
	case d.wake <- struct{}{}:
	default: // it is about to look, or nobody does
	}
}

// IsDue says whether the node is to look again at programs, users, directories and disks.
func (d *Needs) IsDue(now cluster.Instant) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.due || now.Sub(d.looked) >= LookAgain || d.missing != "" && now.Sub(d.looked) >= LookSoon
}
