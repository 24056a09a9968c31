package name

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
)

const (
	firstRetry   = 250 * time.Millisecond // doubles up to retryEvery
	retryEvery   = 5 * time.Second
	compareEvery = time.Minute // while all is well
)

// State is what is known of a name.
type State struct {
	Name        string
	Addresses   []netip.Addr // that it is to have
	Since       time.Time    // when the primary got them; zero: it is not known to have them
	Was         []netip.Addr // that caches may still say; none: that the name has no address
	CachedUntil time.Time    // zero: no cache has another answer
	Problem     *Problem     // nil: every server gives the addresses
}

// Sentence words the state as it is at now, in now's time zone.
func (s State) Sentence(now time.Time) string {
	text, detail := s.Describe(now)
	if detail == "" {
		return text
	}
	return text + "; " + detail
}

// Describe returns the two parts of Sentence: the state of the name, and a detail that may be empty.
func (s State) Describe(now time.Time) (text, detail string) {
	clock := func(t time.Time) string {
		if t = t.In(now.Location()); t.Format(time.DateOnly) != now.Format(time.DateOnly) {
			return t.Format(time.DateTime)
		}
		return t.Format(time.TimeOnly)
	}
	text = fmt.Sprintf("%s has resolved to %s since %s", s.Name, addressList(s.Addresses), clock(s.Since))
	if s.Since.IsZero() {
		text = fmt.Sprintf("%s may not resolve to %s", s.Name, addressList(s.Addresses))
	}
	switch {
	case s.Problem != nil:
		return text, s.Problem.What
	case s.CachedUntil.After(now):
		return text, fmt.Sprintf("caches may return %s until %s", addressList(s.Was), clock(s.CachedUntil))
	}
	return text, ""
}

// Keep points the name at the record's addresses until ctx ends, and reports after each attempt.
// It repairs what somebody else has changed, unless that was a site with a later term.
func (r Record) Keep(ctx context.Context, report func(State)) {
	k := keeper{Record: r}
	for retry := firstRetry; ; {
		state := k.attempt(ctx)
		if ctx.Err() != nil {
			return
		}
		report(state)
		wait := retry
		if retry = min(2*retry, retryEvery); state.Problem == nil {
			wait, retry = compareEvery, firstRetry
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

// keeper remembers when a change had reached the last server: until then caches got old answers.
type keeper struct {
	Record
	spreading bool // a change has not been seen at every server yet
	spread    time.Time
}

func (k *keeper) attempt(ctx context.Context) State {
	state := State{Name: k.Name, Addresses: k.Addresses}
	g, servers, err := k.updatePrimary(ctx)
	if err != nil {
		state.Problem = AsProblem(err)
		return state
	}
	state.Since = g.since
	state.Was = slices.DeleteFunc(slices.Clone(g.was), func(a netip.Addr) bool { return slices.Contains(k.Addresses, a) })
	if state.Problem = k.readBack(ctx, servers); state.Problem != nil {
		k.spreading = k.spreading || k.spread.IsZero()
		return state
	}
	if k.spreading {
		k.spreading, k.spread = false, time.Now()
	} else if k.spread.IsZero() {
		k.spread = g.since // an earlier tenure made the change
	}
	if len(state.Was) > 0 || len(g.was) == 0 {
		state.CachedUntil = k.spread.Add(g.cached)
	}
	return state
}

// updatePrimary also returns the servers to read back from, each as a list of its addresses.
func (k *keeper) updatePrimary(ctx context.Context) (guard, [][]string, error) {
	s, err := k.openPrimary(ctx)
	if err != nil {
		return guard{}, nil, err
	}
	defer s.close()
	zone, have, err := s.readZone()
	if err != nil {
		return guard{}, nil, err
	}
	k.spreading = k.spreading || !have.pointsAt(k.Addresses)
	g, err := s.set(zone, have)
	if err != nil {
		return guard{}, nil, err
	}
	servers, err := s.serversOf(zone)
	return g, servers, err
}

func (s *session) serversOf(zone *dns.SOA) (servers [][]string, err error) {
	if len(s.ReadBack) > 0 {
		return slices.Collect(slices.Chunk(s.ReadBack, 1)), nil
	}
	records, err := s.query(zone.Hdr.Name, dns.TypeNS)
	for _, rr := range records {
		ns, ok := rr.(*dns.NS)
		if !ok {
			continue
		}
		var places []string
		addrs, _, _ := s.readAddresses(ns.Ns)
		for _, a := range addrs {
			places = append(places, netip.AddrPortFrom(a, 53).String())
		}
		if places == nil { // the primary does not know it: the node's resolver is asked
			places = []string{net.JoinHostPort(ns.Ns, "53")}
		}
		servers = append(servers, places)
	}
	return servers, err
}

// readBack asks all servers at once, as a client would: without the key.
func (r Record) readBack(ctx context.Context, servers [][]string) *Problem {
	behind := make([]string, len(servers))
	var asking sync.WaitGroup
	for i, places := range servers {
		asking.Go(func() { behind[i] = r.whyBehind(ctx, places) })
	}
	asking.Wait()
	if behind = slices.DeleteFunc(behind, func(why string) bool { return why == "" }); len(behind) == 0 {
		return nil
	}
	slices.Sort(behind)
	return &Problem{strings.Join(behind, "; "), "check that each server receives NOTIFY messages and zone transfers; if this node cannot reach every server, list the reachable ones in read_back"}
}

// whyBehind asks one server at the first of its addresses that answers; "": it has the change.
func (r Record) whyBehind(ctx context.Context, places []string) (why string) {
	for _, place := range places {
		var have entry
		s, err := r.open(ctx, place, nil)
		if err == nil {
			have.addresses, _, err = s.readAddresses(r.Name)
			s.close()
		}
		switch {
		case err != nil:
			why = AsProblem(err).What
		case have.pointsAt(r.Addresses):
			return ""
		default:
			return fmt.Sprintf("%s still returns %s", place, addressList(have.addresses))
		}
	}
	return why
}
