package name

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/hanode/hanode/internal/base/human"
)

const (
	answerWithin = 3 * time.Second   // for a connection, and for each answer on it
	maxClockOff  = 300 * time.Second // the fudge of RFC 8945
)

// session is one TCP connection to a name server, about one record.
type session struct {
	Record
	server string
	key    *tsigKey // nil: nothing is signed
	conn   net.Conn
	close  func()
}

// openPrimary reads the key anew each time, so that it can be replaced while hanode runs. Queries
// are signed too: a server may choose its view by the key.
func (r Record) openPrimary(ctx context.Context) (*session, error) {
	key, err := readKey(r.Key)
	if err != nil {
		return nil, err
	}
	return r.open(ctx, r.Server, &key)
}

func (r Record) open(ctx context.Context, server string, key *tsigKey) (*session, error) {
	dial := r.dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: answerWithin}).DialContext
	}
	conn, err := dial(ctx, "tcp", server)
	if err != nil {
		return nil, unreachable(server, err)
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	return &session{Record: r, server: server, key: key, conn: conn, close: func() { stop(); conn.Close() }}, nil
}

func unreachable(server string, err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err // without the local port, which differs at each attempt
	}
	return problem("check that the name server is running and that this node can reach it over TCP", "the name server %s is not responding: %v", server, err)
}

// exchange returns the answer to a message, or says why the server did not take it.
func (s *session) exchange(m *dns.Msg) (*dns.Msg, error) {
	client, now := dns.Client{Net: "tcp", Timeout: answerWithin}, time.Now().Add(s.skew)
	if s.key != nil {
		client.TsigSecret = map[string]string{s.key.name: s.key.secret}
		m.SetTsig(s.key.name, s.key.algorithm, uint16(maxClockOff/time.Second), now.Unix())
	}
	answer, _, err := client.ExchangeWithConn(m, &dns.Conn{Conn: s.conn})
	if answer == nil {
		return nil, unreachable(s.server, err)
	}
	signature := answer.IsTsig()
	switch {
	case s.key != nil && signature != nil && signature.Error != 0:
		return nil, s.badSignature(signature, now)
	case m.Opcode == dns.OpcodeUpdate && answer.Rcode != dns.RcodeSuccess:
		return nil, s.refusedUpdate(answer.Rcode)
	case m.Opcode == dns.OpcodeQuery && (!answer.Authoritative || answer.Rcode != dns.RcodeSuccess && answer.Rcode != dns.RcodeNameError):
		return nil, problem("specify an authoritative server for the zone, not a resolver, and allow queries from this node", "%s is not authoritative for the zone of %s (%s)", s.server, s.Name, dns.RcodeToString[answer.Rcode])
	case err != nil || s.key != nil && signature == nil:
		return nil, problem("check that nothing between this node and the server modifies DNS messages", "the response from %s is corrupt or is not signed with the key", s.server)
	}
	return answer, nil
}

func (s *session) badSignature(signature *dns.TSIG, now time.Time) error {
	const sameKey = "use the same key name, algorithm and secret on the server and on every node"
	switch signature.Error {
	case dns.RcodeBadTime:
		apart := "too far"
		if theirs, err := strconv.ParseInt(signature.OtherData, 16, 64); err == nil {
			apart = human.Duration(now.Sub(time.Unix(theirs, 0)).Abs().Round(10 * time.Second))
		}
		return problem("enable time synchronization on both machines: timedatectl set-ntp true", "the clocks of this node and %s are %s apart; TSIG allows at most %s", s.server, apart, human.Duration(maxClockOff))
	case dns.RcodeBadKey:
		return problem(sameKey, "%s does not recognize the key %s from %s", s.server, s.keyName(), s.Key)
	}
	return problem(sameKey, "the secret that %s has for the key %s does not match the one in %s", s.server, s.keyName(), s.Key)
}

func (s *session) keyName() string { return strings.TrimSuffix(s.key.name, ".") }

func (s *session) refusedUpdate(rcode int) error {
	switch rcode {
	case dns.RcodeRefused:
		grant := "grant " + s.keyName() + " name "
		return problem("specify the zone's primary server and allow the update there; in BIND: update-policy { "+grant+s.Name+" A AAAA; "+grant+s.guardName()+" TXT; };",
			"the key %s is not allowed to update %s and %s on %s", s.keyName(), s.Name, s.guardName(), s.server)
	case dns.RcodeYXRrset:
		return problem("delete that record, or choose another name", "%s is a CNAME, or %s has a TXT record that hanode did not create", s.Name, s.guardName())
	case dns.RcodeNXRrset:
		return problem("if the problem persists, remove all TXT records at that name except hanode's", "%s was modified by another client during the update", s.guardName())
	}
	return problem("check the server's log; the server must be the zone's primary and must be able to write its journal", "%s rejected the update of %s with %s", s.server, s.Name, dns.RcodeToString[rcode])
}

// query returns the records of the name itself, without those to which an alias leads.
func (s *session) query(name string, kinds ...uint16) (out []dns.RR, err error) {
	for _, kind := range kinds {
		m := new(dns.Msg).SetQuestion(dns.Fqdn(name), kind)
		m.RecursionDesired = false
		answer, err := s.exchange(m)
		if err != nil {
			return nil, err
		}
		for _, rr := range answer.Answer {
			if strings.EqualFold(rr.Header().Name, dns.Fqdn(name)) {
				out = append(out, rr)
			}
		}
	}
	return out, nil
}

// readZone finds the zone in which the name lies, and reads the name.
func (s *session) readZone() (*dns.SOA, entry, error) {
	for _, label := range dns.Split(s.Name) {
		records, err := s.query(s.Name[label:], dns.TypeSOA)
		if err != nil {
			return nil, entry{}, err
		}
		for _, rr := range records {
			if zone, ok := rr.(*dns.SOA); ok {
				have, err := s.readEntry()
				return zone, have, err
			}
		}
	}
	return nil, entry{}, problem("specify the primary server of the name's zone", "%s has no zone for %s", s.server, s.Name)
}

// readEntry reads the guard first: a change of the addresses after that fails the prerequisite.
func (s *session) readEntry() (e entry, err error) {
	texts, err := s.query(s.guardName(), dns.TypeTXT)
	if err != nil {
		return e, err
	}
	for _, rr := range texts {
		if txt, ok := rr.(*dns.TXT); ok {
			if g, ours := parseGuard(txt.Txt); ours { // a wildcard may answer with any text
				e.guard, e.guardText = g, txt.Txt
			}
		}
	}
	e.addresses, e.ttl, err = s.readAddresses(s.Name)
	return e, err
}

func (s *session) readAddresses(name string) (addrs []netip.Addr, ttl time.Duration, err error) {
	records, err := s.query(name, dns.TypeA, dns.TypeAAAA)
	for _, rr := range records {
		var ip net.IP
		switch rr := rr.(type) {
		case *dns.A:
			ip = rr.A.To4()
		case *dns.AAAA:
			ip = rr.AAAA
		}
		if a, ok := netip.AddrFromSlice(ip); ok {
			addrs, ttl = append(addrs, a), max(ttl, time.Duration(rr.Header().Ttl)*time.Second)
		}
	}
	return addrs, ttl, err
}
