// Package name points a DNS name at the site that serves, by updates (RFC 2136) signed with TSIG.
//
// A TXT record at _hanode.NAME, the guard, holds the term of the site that changed the name last.
// A site reads the guard and gives up if its own term is lower. Its update has the guard that it
// read as a prerequisite, so the name server itself refuses an update that was overtaken.
//
// The package never decides who serves, and no takeover waits for it.
package name

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/miekg/dns"

	"github.com/hanode/hanode/cluster"
)

// Record is a name as one site wants it.
type Record struct {
	cluster.DNSSpec
	Addresses []netip.Addr
	Term      uint64 // of the site's ticket; 0 in a cluster without sites

	dial func(ctx context.Context, network, address string) (net.Conn, error) // nil: net.Dialer
	skew time.Duration                                                        // added to the clock that signs
}

// Problem is the type of all errors of this package.
type Problem struct{ What, Remedy string }

func (p *Problem) Error() string { return p.What + "; " + p.Remedy }

func problem(remedy, format string, args ...any) *Problem {
	return &Problem{fmt.Sprintf(format, args...), remedy}
}

// AsProblem splits an error of this package into what happened and what to do; nil stays nil.
func AsProblem(err error) *Problem {
	p, _ := errors.AsType[*Problem](err)
	return p
}

func (r Record) guardName() string { return "_hanode." + r.Name }

func (r Record) header(name string, kind uint16) dns.RR_Header {
	return dns.RR_Header{Name: dns.Fqdn(name), Rrtype: kind, Class: dns.ClassINET, Ttl: uint32(r.TTL / time.Second)}
}

func (r Record) addressRecords(addrs []netip.Addr) (out []dns.RR) {
	for _, a := range addrs {
		if a.Is4() {
			out = append(out, &dns.A{Hdr: r.header(r.Name, dns.TypeA), A: a.AsSlice()})
		} else {
			out = append(out, &dns.AAAA{Hdr: r.header(r.Name, dns.TypeAAAA), AAAA: a.AsSlice()})
		}
	}
	return out
}

func (r Record) guardRecord(text []string) []dns.RR {
	return []dns.RR{&dns.TXT{Hdr: r.header(r.guardName(), dns.TypeTXT), Txt: text}}
}

// guardedUpdate begins an update that the server takes only while the guard is the one in have.
// The name must be no alias: a server silently ignores addresses beside a CNAME.
func (r Record) guardedUpdate(zone *dns.SOA, have entry) *dns.Msg {
	m := new(dns.Msg).SetUpdate(zone.Hdr.Name)
	m.RRsetNotUsed([]dns.RR{&dns.CNAME{Hdr: r.header(r.Name, dns.TypeCNAME)}})
	if have.guardText == nil {
		m.RRsetNotUsed(r.guardRecord(nil))
	} else {
		m.Used(r.guardRecord(have.guardText))
	}
	return m
}

// Check says whether the server would take an update of the name from this node. It changes
// nothing. A server looks at its policy only for records that an update names, so the update
// deletes records that no zone has.
func (r Record) Check(ctx context.Context) error {
	s, err := r.openPrimary(ctx)
	if err != nil {
		return err
	}
	defer s.close()
	zone, have, err := s.readZone()
	if err != nil {
		return err
	}
	m := r.guardedUpdate(zone, have)
	m.Remove(r.guardRecord([]string{"probe"}))
	for _, a := range slices.Concat(r.Addresses, have.addresses) {
		m.Remove(r.addressRecords([]netip.Addr{netip.PrefixFrom(a, 0).Masked().Addr()}))
	}
	_, err = s.exchange(m)
	return err
}

// set brings the name from have to what the record wants, and returns the guard that stands then.
func (s *session) set(zone *dns.SOA, have entry) (guard, error) {
	r := s.Record
	if have.guard.term > r.Term {
		return guard{}, problem("run hanode site status at both sites, because the other site may be active. If the service was recreated, delete the TXT record "+r.guardName(),
			"a site with a newer ticket (term %d; this site has term %d) has pointed %s to %s", have.guard.term, r.Term, r.Name, addressList(have.addresses))
	}
	if have.is(r) && have.ttl == r.TTL.Truncate(time.Second) {
		return have.guard, nil
	}
	next := have.nextGuard(r, time.Now(), time.Duration(min(zone.Hdr.Ttl, zone.Minttl))*time.Second)
	m := r.guardedUpdate(zone, have)
	m.RemoveRRset(append(r.addressRecords(slices.Concat(have.addresses, r.Addresses)), r.guardRecord(nil)...))
	m.Insert(append(r.addressRecords(r.Addresses), r.guardRecord(next.text())...))
	_, err := s.exchange(m)
	return next, err
}
