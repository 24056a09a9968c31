package server

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/test/tier"
)

// connect gives both an end of a connection, as their daemons do. It leads through this process: what a killed process has handed to its kernel would arrive
// all the same, and what a dead node has sent does not.
func (w *crashWorld) connect(from, to *crashNode, ch link.Channel) {
	d, near := tcpPair(w.t)
	far, a := tcpPair(w.t)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conns++
	if from.srv == nil || to.srv == nil {
		for _, c := range []*net.TCPConn{d, near, far, a} {
			c.Close()
		}
		return
	}
	k := &cable{way: w.way, ends: [2]*net.TCPConn{near, far}, nodes: [2]*crashNode{from, to}}
	w.cables = append(w.cables, k)
	go k.carry(near, far)
	go k.carry(far, near)
	from.srv.Give(Conn{ID: w.conns, Channel: ch, Peer: to.no}, d)
	to.srv.Give(Conn{Incoming: true}, a)
}

// cable carries what two nodes say to each other until one of them is dead.
type cable struct {
	way    int64 // bytes/s; 0: what it can
	ends   [2]*net.TCPConn
	nodes  [2]*crashNode
	cut    atomic.Bool
	passes func(bytes int) bool // nil: everything does
}

func (k *cable) carry(from, to *net.TCPConn) {
	defer from.Close()
	defer to.Close()
	b := make([]byte, 64<<10)
	for {
		n, err := from.Read(b)
		if err != nil || k.cut.Load() || k.passes != nil && !k.passes(n) {
			return
		}
		if k.way > 0 {
			time.Sleep(time.Duration(n) * time.Second / time.Duration(k.way))
		}
		if _, err := to.Write(b[:n]); err != nil {
			return
		}
	}
}

// grantTo grants the service to a node, and returns the epoch.
func (w *crashWorld) grantTo(n *crashNode) cluster.Epoch {
	w.mu.Lock()
	defer w.mu.Unlock()
	promises := []lock.Promise{{Node: 1, Inc: 1}, {Node: 2, Inc: 1}, {Node: 3, Inc: 1}}
	grant := lock.Grant{Epoch: w.svc.Epoch, To: lock.Holder{Node: n.no, Inc: 1}, TTL: time.Second, Promises: promises}
	r := w.svc.Grant(&w.grp, grant)
	if r == lock.NotInSync && w.mayForce {
		r = w.svc.Force(&w.grp, lock.ForceGrant{Grant: grant})
	}
	if r != lock.Accepted {
		w.t.Fatalf("no grant to %s: %v", n.name, r)
	}
	w.grant = w.svc.Epoch
	n.page.Set(w.grant, boottime().Add(longLease), page.Active)
	w.spread()
	return w.grant
}

// bump has the active go on in the next epoch, as its daemon does it: the page first, then the facts. The log of the standby's node is ahead of the active's, or behind.
func (w *crashWorld) bump(active, standby *crashNode, ahead bool) {
	w.t.Helper()
	w.mu.Lock()
	if r := w.svc.Bump(lock.Bump{Epoch: w.svc.Epoch, Holder: w.svc.Holder, TTL: time.Second}); r != lock.Accepted {
		w.mu.Unlock()
		w.t.Fatalf("no Bump: %v", r)
	}
	e := w.svc.Epoch
	w.mu.Unlock()
	tell := func(n *crashNode) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if n == active {
			n.page.Set(e, boottime().Add(longLease), page.Active)
		}
		n.srv.SetFacts(w.facts())
		w.changed()
	}
	first, second := active, standby
	if ahead {
		first, second = standby, active
	}
	tell(first)
	time.Sleep(time.Duration(w.r.IntN(5000)) * time.Microsecond)
	tell(second)
}

// isolate lets the lease of an active run out while its server, its clients and its connections live, and promotes the other.
func (w *crashWorld) isolate(active, standby *crashNode) {
	w.t.Helper()
	w.mu.Lock()
	active.page.Set(w.svc.Epoch, boottime(), page.Active)
	srv := active.srv
	active.srv = nil      // it hears nothing of the log any more
	if w.r.IntN(2) == 0 { // the daemon writes the next deadline too late, sees that it did, and ends the tenure
		time.Sleep(time.Duration(w.r.IntN(2000)) * time.Microsecond)
		active.page.Set(w.svc.Epoch, boottime().Add(longLease), page.Active)
		time.Sleep(time.Duration(w.r.IntN(500)) * time.Microsecond)
		active.page.Set(w.svc.Epoch, 0, page.Fenced)
	}
	w.mu.Unlock()
	w.dismiss()
	w.promote(standby, false)
	if err := srv.Fence(w.t.Context(), "another epoch was granted"); err != nil {
		w.t.Errorf("fence %s: %v", active.name, err)
	}
	srv.Wait()
	w.unmountLeft(active)
	w.start(active)
}

// newCrashWorld has two running standbys. A test that configures its servers first uses newStoppedWorld.
func newCrashWorld(t *testing.T, seed uint64, mode string) *crashWorld {
	w := newStoppedWorld(t, seed, mode)
	w.start(w.nodes[1])
	w.start(w.nodes[2])
	return w
}

// mostlyWaits runs a test in parallel unless time bounds are enforced. The test must not lock a replica in this
// process, because a child that another test is starting would keep the lock for a moment.
func mostlyWaits(t *testing.T) {
	if !tier.IsTiming() {
		t.Parallel()
	}
}
