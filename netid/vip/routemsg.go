package vip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster/iproute"
	"github.com/hanode/hanode/netid/nlmsg"
)

// The rtnetlink messages for routes and rules. See rtnetlink(7) and linux/fib_rules.h.

var routeTypes = map[string]byte{"": unix.RTN_UNICAST, "blackhole": unix.RTN_BLACKHOLE, "unreachable": unix.RTN_UNREACHABLE, "prohibit": unix.RTN_PROHIBIT, "throw": unix.RTN_THROW}

var ruleActions = map[string]byte{"": unix.FR_ACT_TO_TBL, "blackhole": unix.FR_ACT_BLACKHOLE, "unreachable": unix.FR_ACT_UNREACHABLE, "prohibit": unix.FR_ACT_PROHIBIT}

func family(v6 bool) byte {
	if v6 {
		return unix.AF_INET6
	}
	return unix.AF_INET
}

// routeRequests returns the requests that add and delete a route through an interface; with 0, the kernel chooses one.
//
// The kernel puts a new IPv4 route in front of one with the same metric, and uses the other again after the deletion. It would merge two
// IPv6 routes into a multipath route, which NLM_F_EXCL prevents. The deletion matches only routes with our protocol number. It does not
// name the interface, so that the guard's copy stays valid when the address moves to an alternate interface.
func routeRequests(r iproute.Route, ifindex int) (add, del []byte) {
	v6 := r.To.Addr().Is6()
	begin := func(typ, flags uint16, scope byte, nexthopFlags uint32) []byte {
		b := append(nlmsg.New(typ, flags|unix.NLM_F_ACK), family(v6), byte(r.To.Bits()), 0, 0, unix.RT_TABLE_UNSPEC, Proto, scope, routeTypes[r.Type])
		b = binary.NativeEndian.AppendUint32(b, nexthopFlags)
		b = nlmsg.Attr(b, unix.RTA_DST, r.To.Addr().AsSlice())
		b = nlmsg.Attr32(nlmsg.Attr32(b, unix.RTA_TABLE, r.Table), unix.RTA_PRIORITY, r.Metric)
		if r.Via.IsValid() {
			b = nlmsg.Attr(b, unix.RTA_GATEWAY, r.Via.AsSlice())
		}
		return b
	}
	flags, scope, nexthopFlags := uint16(unix.NLM_F_CREATE), byte(unix.RT_SCOPE_UNIVERSE), uint32(0)
	if v6 {
		flags |= unix.NLM_F_EXCL
	} else if r.Type == "" && !r.Via.IsValid() {
		scope = unix.RT_SCOPE_LINK
	}
	if r.OnLink {
		nexthopFlags = unix.RTNH_F_ONLINK
	}
	add = begin(unix.RTM_NEWROUTE, flags, scope, nexthopFlags)
	if ifindex != 0 {
		add = nlmsg.Attr32(add, unix.RTA_OIF, uint32(ifindex))
	}
	if r.Src.IsValid() {
		add = nlmsg.Attr(add, unix.RTA_PREFSRC, r.Src.AsSlice())
	}
	if r.MTU != 0 {
		add = nlmsg.Attr(add, unix.RTA_METRICS, nlmsg.Attr32(nil, unix.RTAX_MTU, r.MTU))
	}
	return nlmsg.Finish(add), nlmsg.Finish(begin(unix.RTM_DELROUTE, 0, unix.RT_SCOPE_NOWHERE, 0))
}

// ruleRequests returns the requests that add and delete a rule. Both have our protocol number.
func ruleRequests(r iproute.Rule) (add, del []byte) {
	build := func(typ, flags uint16) []byte {
		b := append(nlmsg.New(typ, flags|unix.NLM_F_ACK), family(r.From.Addr().Is6()), byte(r.To.Bits()), byte(r.From.Bits()), 0, unix.RT_TABLE_UNSPEC, 0, 0, ruleActions[r.Action])
		var invert uint32
		if r.Not {
			invert = unix.FIB_RULE_INVERT
		}
		b = binary.NativeEndian.AppendUint32(b, invert)
		b = nlmsg.Attr(nlmsg.Attr32(b, unix.FRA_PRIORITY, r.Priority), unix.FRA_PROTOCOL, []byte{Proto})
		if r.From.Bits() > 0 {
			b = nlmsg.Attr(b, unix.FRA_SRC, r.From.Addr().AsSlice())
		}
		if r.To.Bits() > 0 {
			b = nlmsg.Attr(b, unix.FRA_DST, r.To.Addr().AsSlice())
		}
		if r.In != "" {
			b = nlmsg.Attr(b, unix.FRA_IIFNAME, []byte(r.In+"\x00"))
		}
		if r.Out != "" {
			b = nlmsg.Attr(b, unix.FRA_OIFNAME, []byte(r.Out+"\x00"))
		}
		if r.Mask != 0 {
			b = nlmsg.Attr32(nlmsg.Attr32(b, unix.FRA_FWMARK, r.Mark), unix.FRA_FWMASK, r.Mask)
		}
		if r.Table != 0 {
			b = nlmsg.Attr32(b, unix.FRA_TABLE, r.Table)
		}
		return nlmsg.Finish(b)
	}
	return build(unix.RTM_NEWRULE, unix.NLM_F_CREATE|unix.NLM_F_EXCL), build(unix.RTM_DELRULE, 0)
}

// withoutAck copies a request for the guard, which does not wait for acknowledgments.
func withoutAck(req []byte) []byte {
	b := slices.Clone(req)
	binary.NativeEndian.PutUint16(b[6:], binary.NativeEndian.Uint16(b[6:])&^unix.NLM_F_ACK)
	clear(b[8:12]) // the sequence number of its last use
	return b
}

// absent reports whether a deletion failed only because the route or rule was not there.
func absent(err error) bool {
	return errors.Is(err, unix.ESRCH) || errors.Is(err, unix.ENOENT) || gone(err)
}

// flushRouting deletes all rules and routes that have our protocol number.
func flushRouting(s *nlmsg.Socket) error {
	var reqs [][]byte
	for _, kind := range []struct {
		get, entry, del uint16
		ours            func(body []byte) bool
	}{{unix.RTM_GETRULE, unix.RTM_NEWRULE, unix.RTM_DELRULE, isOurRule}, {unix.RTM_GETROUTE, unix.RTM_NEWROUTE, unix.RTM_DELROUTE, isOurRoute}} {
		before := len(reqs)
		list := nlmsg.Finish(append(nlmsg.New(kind.get, unix.NLM_F_DUMP), make([]byte, unix.SizeofRtMsg)...))
		err := s.Dump(list, kind.entry, func() { reqs = reqs[:before] }, func(body []byte) {
			if len(body) >= unix.SizeofRtMsg && kind.ours(body) {
				reqs = append(reqs, nlmsg.Finish(append(nlmsg.New(kind.del, unix.NLM_F_ACK), body...)))
			}
		})
		if err != nil && !errors.Is(err, unix.EOPNOTSUPP) { // a kernel without policy routing has no rules
			return fmt.Errorf("cannot list the routes and rules: %w", err)
		}
	}
	return errors.Join(slices.DeleteFunc(s.Do(reqs...), absent)...)
}

func isOurRoute(body []byte) bool { return body[5] == Proto }

func isOurRule(body []byte) (ours bool) {
	nlmsg.Attrs(body[unix.SizeofRtMsg:], func(typ uint16, value []byte) {
		ours = ours || typ == unix.FRA_PROTOCOL && len(value) > 0 && value[0] == Proto
	})
	return ours
}
