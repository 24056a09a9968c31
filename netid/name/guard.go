package name

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// guard is the content of the TXT record. It tells the next active node of the last change, too.
type guard struct {
	term   uint64
	since  time.Time     // when the addresses were changed
	cached time.Duration // how long after that caches may keep an earlier answer
	was    []netip.Addr  // the earlier answers
}

const guardFormat = "term=%d since=%d cached=%d"

// text has one string for the numbers and one for each earlier address.
func (g guard) text() []string {
	out := []string{fmt.Sprintf(guardFormat, g.term, g.since.Unix(), int64(g.cached/time.Second))}
	for _, a := range g.was {
		out = append(out, a.String())
	}
	return out
}

func parseGuard(text []string) (g guard, ok bool) {
	var since int64
	var cached uint32
	if _, err := fmt.Sscanf(strings.Join(text, " "), guardFormat, &g.term, &since, &cached); err != nil {
		return guard{}, false
	}
	g.since, g.cached = time.Unix(since, 0), time.Duration(cached)*time.Second
	for _, word := range text[1:] {
		if a, err := netip.ParseAddr(word); err == nil {
			g.was = append(g.was, a)
		}
	}
	return g, true
}

// entry is what one server says of a name.
type entry struct {
	addresses []netip.Addr
	ttl       time.Duration // the longest
	guard     guard
	guardText []string // as the server has it; nil: there is no guard
}

func (e entry) pointsAt(addrs []netip.Addr) bool {
	return slices.Equal(sortedSet(e.addresses), sortedSet(addrs))
}

func (e entry) is(r Record) bool {
	return e.guardText != nil && e.guard.term == r.Term && e.pointsAt(r.Addresses)
}

// nextGuard is the guard of an update from e to r. Caches keep what e says for its TTL, or, if it
// has no address, for the zone's negative TTL. They may still hold what was there before e.
func (e entry) nextGuard(r Record, now time.Time, negativeTTL time.Duration) guard {
	if e.guardText != nil && e.pointsAt(r.Addresses) && e.ttl <= r.TTL {
		e.guard.term = r.Term
		return e.guard
	}
	g := guard{term: r.Term, since: now.Truncate(time.Second), cached: e.ttl, was: e.addresses}
	if len(e.addresses) == 0 {
		g.cached = negativeTTL
	}
	g.cached += time.Second // since is rounded down
	if left := e.guard.since.Add(e.guard.cached).Sub(g.since); left > 0 && len(e.guard.was) > 0 {
		g.cached, g.was = max(g.cached, left), slices.Concat(g.was, e.guard.was)
	}
	g.was = sortedSet(g.was)
	return g
}

func sortedSet(addrs []netip.Addr) []netip.Addr {
	return slices.Compact(slices.SortedFunc(slices.Values(addrs), netip.Addr.Compare))
}

func addressList(addrs []netip.Addr) string {
	if len(addrs) == 0 {
		return "no address"
	}
	var words []string
	for _, a := range addrs {
		words = append(words, a.String())
	}
	return strings.Join(words, ", ")
}
