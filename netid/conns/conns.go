// Package conns makes clients notice a takeover that would hang otherwise. Whoever waits on an established connection hears nothing when
// the host at its other end dies: an idle client for ever, one that writes until its retransmissions meet the new active, which can take minutes.
//
// The active lists its connections on the VIPs (List) and tells the other nodes of the service what has changed (Tell, Book). After a takeover
// the new active sends each client an acknowledgement with a sequence number from nowhere (Tickle). A client answers such a thing with
// an acknowledgement of its own (RFC 9293 section 3.10.7.4, RFC 5961); the new active's kernel has no such connection and answers that with a reset, whose
// sequence number the client has just given: the client's read or write ends with ECONNRESET. The method is that of Samba's CTDB.
//
// It never decides anything and nothing decides by it: what was told is advice, may be old, and may be missing. A connection that is not known
// is one that hangs as it would without this package. A client that has gone, or has made a new connection from the same port, takes no harm: the first
// answers with a reset that nobody heeds, the second with an acknowledgement that its connection knows.
//
// It does not reach clients behind a firewall that drops what does not fit into a connection that it follows (ct state invalid).
//
// Callers must open the gate, take the address and announce it before they call Tickle, and shut the gate before they call Destroy.
package conns

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/hanode/hanode/cluster"
)

// Most is how many connections of one service are told; those beyond are not known to the others.
const Most = 1 << 14

// Conn is a TCP connection of a client with a VIP.
type Conn struct{ VIP, Client netip.AddrPort }

func (c Conn) compare(d Conn) int {
	if n := c.VIP.Compare(d.VIP); n != 0 {
		return n
	}
	return c.Client.Compare(d.Client)
}

// Set is connections in their order, each once. Nobody changes one that others have.
type Set []Conn

func (s Set) sorted() Set {
	slices.SortFunc(s, Conn.compare)
	return slices.Compact(s)
}

// On returns those on some of the addresses.
func (s Set) On(vips []netip.Addr) Set {
	var out Set
	for _, c := range s {
		if slices.Contains(vips, c.VIP.Addr()) {
			out = append(out, c)
		}
	}
	return out
}

// Without returns those that are not in other.
func (s Set) Without(other Set) Set {
	_, fresh := difference(other, s)
	return fresh
}

// difference tells what is no longer there and what is new.
func difference(before, now Set) (gone, fresh Set) {
	for len(before) > 0 && len(now) > 0 {
		switch n := before[0].compare(now[0]); {
		case n < 0:
			gone, before = append(gone, before[0]), before[1:]
		case n > 0:
			fresh, now = append(fresh, now[0]), now[1:]
		default:
			before, now = before[1:], now[1:]
		}
	}
	return append(gone, before...), append(fresh, now...)
}

// Held is what the active of a service has.
type Held struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
	Conns   Set
}

// Book is what a node knows of the connections of services: its own where it is active, else what the active told. Its zero value is
// empty. Its methods are safe for concurrent use.
type Book struct {
	mu    sync.Mutex
	pages map[cluster.ServiceNo]*entry
}

type entry struct {
	epoch cluster.Epoch
	conns map[Conn]struct{}
}

// Own notes what this node itself has as the active.
func (b *Book) Own(h Held) {
	e := &entry{epoch: h.Epoch, conns: make(map[Conn]struct{}, len(h.Conns))}
	for _, c := range h.Conns {
		e.conns[c] = struct{}{}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if old := b.pages[h.Service]; old == nil || old.epoch <= h.Epoch {
		b.set(h.Service, e)
	}
}

func (b *Book) set(no cluster.ServiceNo, e *entry) {
	if b.pages == nil {
		b.pages = map[cluster.ServiceNo]*entry{}
	}
	b.pages[no] = e
}

// Apply notes what another node told. News of an older epoch than the known one is refused: its teller is no longer the active.
func (b *Book) Apply(u Update) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.pages[u.Service]
	if e != nil && u.Epoch < e.epoch {
		return fmt.Errorf("stale connection list for service %d: it has epoch %d, but the current epoch is %d", u.Service, u.Epoch, e.epoch)
	}
	if e == nil || u.Whole || u.Epoch > e.epoch {
		e = &entry{epoch: u.Epoch, conns: map[Conn]struct{}{}}
		b.set(u.Service, e)
	}
	for _, c := range u.Gone {
		delete(e.conns, c)
	}
	for _, c := range u.Fresh {
		if len(e.conns) < Most {
			e.conns[c] = struct{}{}
		}
	}
	return nil
}

// Known returns what is known of a service.
func (b *Book) Known(no cluster.ServiceNo) Set {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.pages[no]
	if e == nil {
		return nil
	}
	out := make(Set, 0, len(e.conns))
	for c := range e.conns {
		out = append(out, c)
	}
	return out.sorted()
}

// Count is how many connections of a service are known.
func (b *Book) Count(no cluster.ServiceNo) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.pages[no]; e != nil {
		return len(e.conns)
	}
	return 0
}

// Forget ends what is known of services that keep does not name.
func (b *Book) Forget(keep func(cluster.ServiceNo) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for no := range b.pages {
		if !keep(no) {
			delete(b.pages, no)
		}
	}
}
