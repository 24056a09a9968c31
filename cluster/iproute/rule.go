package iproute

import (
	"errors"
	"net/netip"
	"strconv"
	"strings"
)

// Rule is one policy routing rule.
type Rule struct {
	Priority   uint32
	Not        bool
	From, To   netip.Prefix // both are valid; a length of 0 matches any address
	In, Out    string       // interfaces
	Mark, Mask uint32       // a Mask of 0 matches any packet
	Action     string       // "" looks up Table; otherwise blackhole, unreachable or prohibit
	Table      uint32
}

// RuleSyntax summarizes what ParseRule accepts.
const RuleSyntax = "priority NUMBER [not] [from PREFIX] [to PREFIX] [iif INTERFACE] [oif INTERFACE] [fwmark MARK[/MASK]] table NUMBER|blackhole|unreachable|prohibit"

// mainPriority is the priority of the kernel's rule for the main table. Priority 0 belongs to the local table.
const mainPriority = 32766

var ruleAliases = map[string]string{"pref": "priority", "preference": "priority", "lookup": "table"}

// ParseRule parses the arguments of "ip rule add". A rule without an address is an IPv4 rule.
func ParseRule(text string) (Rule, error) {
	var r Rule
	w, actions := split(text), 0
	selector := func(key string) (p netip.Prefix) {
		if v := w.value(key); v != "all" {
			p = w.prefix(v)
		}
		return p
	}
	for w.more() {
		switch key := w.key(ruleAliases); key {
		case "priority":
			if r.Priority = w.number(key, 1, 1<<32-1); r.Priority == mainPriority {
				w.fail("priority %d belongs to the rule for the main table", mainPriority)
			}
		case "not":
			r.Not = true
		case "from":
			r.From = selector(key)
		case "to":
			r.To = selector(key)
		case "iif":
			r.In = w.device(key)
		case "oif":
			r.Out = w.device(key)
		case "fwmark":
			r.Mark, r.Mask = w.mark(key)
		case "table":
			r.Table = w.table(key)
			actions++
		case "blackhole", "unreachable", "prohibit":
			r.Action = key
			actions++
		default:
			w.fail("%.40q is not supported", key)
		}
	}
	v6 := r.From.Addr().Is6() || r.To.Addr().Is6()
	for _, p := range []*netip.Prefix{&r.From, &r.To} {
		if !p.IsValid() {
			*p = everything(v6)
		}
	}
	switch {
	case w.err != nil:
		return r, w.err
	case r.From.Addr().Is6() != r.To.Addr().Is6():
		return r, errMixed
	case r.Priority == 0:
		return r, errors.New("priority is missing")
	case actions != 1:
		return r, errors.New("a rule needs exactly one of table, blackhole, unreachable and prohibit")
	}
	return r, nil
}

// Collides reports whether two rules cannot be managed independently on one node. With different owners, the same priority is enough, because
// a request to delete a rule also matches more specific rules.
func (r Rule) Collides(other Rule, sameOwner bool) bool {
	return r == other || !sameOwner && r.Priority == other.Priority && r.From.Addr().Is6() == other.From.Addr().Is6()
}

func (w *words) mark(key string) (mark, mask uint32) {
	text := w.value(key)
	value, bits, masked := strings.Cut(text, "/")
	if !masked {
		bits = "0xffffffff"
	}
	v, errValue := strconv.ParseUint(value, 0, 32)
	m, errMask := strconv.ParseUint(bits, 0, 32)
	if errValue != nil || errMask != nil || m == 0 {
		w.fail("%.40q is not a valid firewall mark", text)
	}
	return uint32(v), uint32(m)
}
