package server

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// crashSite joins a crashWorld to another one. Each has its own log, authority and member numbers.
// The mu of the site that has the service is taken before the other's.
type crashSite struct {
	own, other *crashWorld
	line       *crashLine
	guests     [3]cluster.Peer // the other site's nodes here, by their numbers there
	guestPKI   [3]string
	away       bool
	told       cluster.Facts // by the other site
}

// crashLine is the line between the sites.
type crashLine struct {
	down    atomic.Bool
	bytes   atomic.Int64 // both ways, with TLS
	breakAt atomic.Int64 // the connection that carries this byte breaks
}

func (l *crashLine) passes(n int) bool {
	all, at := l.bytes.Add(int64(n)), l.breakAt.Load()
	return !l.down.Load() && (all < at || all-int64(n) >= at)
}

// newSites makes two sites of two nodes. The first has the service, and has not granted it yet.
func newSites(t *testing.T, seed uint64) (first, second *crashWorld, line *crashLine) {
	first, second, line = newCrashWorld(t, seed, "sync"), newCrashWorld(t, seed+1, "sync"), new(crashLine)
	second.board, second.path = first.board, first.path
	for _, s := range []*crashSite{{own: second, other: first, line: line, away: true}, {own: first, other: second, line: line}} {
		for _, n := range s.other.nodes[1:] {
			g := &s.guests[n.no]
			*g = cluster.Peer{Run: cluster.Run{Member: 64 - n.no, Inc: 7}, Name: n.name, Remote: true, Far: &cluster.Far{}}
			s.guestPKI[n.no], g.ID = member(t, s.own.signs, n.name)
		}
		s.own.mu.Lock()
		s.own.site = s
		s.own.mu.Unlock()
	}
	t.Cleanup(func() { line.down.Store(true) })
	return first, second, line
}

func (s *crashSite) addFacts(f *cluster.Facts) {
	if s != nil {
		f.Peers, f.Away = append(f.Peers, s.guests[1:]...), s.away
	}
}

// factsFor is what a node's daemon tells. mu is held.
func (w *crashWorld) factsFor(n *crashNode) cluster.Facts {
	f := w.facts()
	if f.Away {
		host := w.site.other
		f.Source = &cluster.Source{Cluster: host.ca, PKI: host.site.guestPKI[n.no], No: 1, Self: host.site.guests[n.no].Run, Facts: w.site.told}
	}
	return f
}

func (s *crashSite) tellGuests() {
	if s == nil || s.away {
		return
	}
	s.other.mu.Lock()
	defer s.other.mu.Unlock()
	s.other.site.told = s.own.facts()
	s.other.spread()
}

func (w *crashWorld) callHost(n *crashNode) {
	w.mu.Lock()
	w.conns++
	s, guest, holder, id := w.site, n.srv, w.site.told.Holder.Member, w.conns
	w.mu.Unlock()
	if guest == nil || holder == 0 || s.line.down.Load() {
		return
	}
	s.other.mu.Lock()
	host := s.other.nodes[holder].srv
	s.other.mu.Unlock()
	if host == nil || !n.call.CompareAndSwap(0, id) {
		return
	}
	d, near := tcpPair(w.t)
	far, a := tcpPair(w.t)
	d.SetReadBuffer(128 << 10) // bounds what was counted and is lost when the line breaks
	near.SetWriteBuffer(128 << 10)
	k := &cable{passes: s.line.passes}
	go k.carry(near, far)
	go k.carry(far, near)
	if guest.Give(Conn{ID: id, Peer: holder, ToHost: true}, d) != nil {
		n.call.CompareAndSwap(id, 0)
	}
	host.Give(Conn{Incoming: true}, a)
}

// take moves the service to a node of this site, in the next term.
func (w *crashWorld) take(n *crashNode) {
	w.t.Helper()
	w.takeTicket(n)
	w.promote(n, false)
}

// takeTicket is take without the promotion.
func (w *crashWorld) takeTicket(n *crashNode) {
	old := w.site.other
	old.mu.Lock()
	term := uint64(old.svc.Epoch)>>40 + 1
	old.site.away, old.site.told, old.svc.Holder, old.svc.InSync = true, cluster.Facts{}, lock.Holder{}, 0
	old.spread()
	old.mu.Unlock()
	w.mu.Lock()
	w.site.away, w.known = false, old.known
	w.svc = lock.Service{Data: true, Eligible: w.svc.Eligible, InSync: cluster.SetOf(n.no)}
	w.svc.Grant(&w.grp, lock.Grant{To: lock.Holder{Node: n.no, Inc: 1}, TTL: time.Second, Promises: []lock.Promise{{Node: 1, Inc: 1}, {Node: 2, Inc: 1}}}) // notes its boot
	w.svc.Epoch, w.svc.Gen = cluster.Epoch(term<<40), cluster.Generation(term<<40)
	w.mu.Unlock()
}

// handOver is a planned move from this site's active to a node of the other site.
func (w *crashWorld) handOver(active, to *crashNode) {
	w.t.Helper()
	guest := w.site.guests[to.no].Member
	within(w.t, "the target follows", func() bool {
		for _, r := range w.statusOf(active).Remotes {
			if r.Member == guest {
				return r.Connected && r.Good
			}
		}
		return false
	})
	if err := active.srv.Drain(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
	if _, err := active.srv.Order(w.t.Context(), Order{What: OrderHandTo, Args: fmt.Appendf(nil, "%d", guest)}); err != nil {
		w.t.Fatal(err)
	}
	if want, have := w.statusOf(active).Pos.Seq, w.site.other.statusOf(to).Durable; have < want {
		w.t.Fatalf("handed over with %d of %d operations durable", have, want)
	}
	w.kill(active)
	w.dismiss()
	w.site.other.take(to)
	w.start(active)
}

func (w *crashWorld) statusOf(n *crashNode) Status {
	w.t.Helper()
	st, err := n.srv.Status(w.t.Context())
	if err != nil {
		w.t.Fatalf("%s: %v\n%s", n.name, err, &n.log)
	}
	return st
}

// awaitGuests waits until both nodes of the other site follow the active itself, and have applied
// all that it has. Nobody writes.
func (w *crashWorld) awaitGuests(active *crashNode) {
	w.t.Helper()
	other := w.site.other
	for _, n := range other.nodes[1:] {
		no := w.site.guests[n.no].Member
		ok := false
		for end := boottime().Add(sitesWait); !ok; pause() {
			want, have := w.statusOf(active), other.statusOf(n)
			for _, r := range want.Remotes {
				ok = ok || r.Member == no && r.Connected && r.Good && have.Pos == want.Pos && have.Applied == want.Pos.Seq
			}
			if boottime() > end {
				w.t.Fatalf("guest %s does not follow: %+v\n%s\nthe active: %+v\n%s", n.name, have, &n.log, want, &active.log)
			}
		}
	}
}
