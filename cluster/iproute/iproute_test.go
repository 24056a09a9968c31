package iproute

import (
	"net/netip"
	"strings"
	"testing"
)

func TestRoutes(t *testing.T) {
	p, a := netip.MustParsePrefix, netip.MustParseAddr
	for text, want := range map[string]Route{
		"default via 10.0.0.1":                      {To: p("0.0.0.0/0"), Via: a("10.0.0.1"), Table: MainTable},
		" default\tvia fe80::1 table 70000 ":        {To: p("::/0"), Via: a("fe80::1"), Table: 70000, Metric: 1},
		"10.0.0.7 dev eth1 src 10.0.0.2 mtu 1400":   {To: p("10.0.0.7/32"), Dev: "eth1", Src: a("10.0.0.2"), MTU: 1400, Table: MainTable},
		"blackhole fd00::/8 metric 9 table main":    {Type: "blackhole", To: p("fd00::/8"), Table: MainTable, Metric: 9},
		"10.0.0.0/8 onlink via 192.0.2.1 metric 20": {To: p("10.0.0.0/8"), Via: a("192.0.2.1"), OnLink: true, Table: MainTable, Metric: 20},
	} {
		if got, err := ParseRoute(text); err != nil || got != want {
			t.Errorf("%q: got %+v, %v", text, got, err)
		}
	}
	for text, want := range map[string]string{
		"": "destination is missing", "blackhole": "destination is missing", "10.0.0.1/8": "host bits", "example.org": "not an address",
		"default via": "no value", "default via 0.0.0.0": "not a unicast", "default via fe80::1%eth0": "not a unicast", "::/0 via 10.0.0.1": "mixes",
		"default table 255": "local addresses", "default table isp": "not a number", "default metric -1": "not a number", "default dev a/b": "interface name",
		"default dev a dev b": "twice", "default onlink": "requires via", "prohibit default dev eth0": "cannot have", "default nexthop via 10.0.0.1": "not supported",
	} {
		if _, err := ParseRoute(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestRules(t *testing.T) {
	p := netip.MustParsePrefix
	any4, any6 := p("0.0.0.0/0"), p("::/0")
	for text, want := range map[string]Rule{
		"pref 5 from all lookup main":                    {Priority: 5, From: any4, To: any4, Table: MainTable},
		"priority 6 not to fd00::1 oif eth0 prohibit":    {Priority: 6, Not: true, From: any6, To: p("fd00::1/128"), Out: "eth0", Action: "prohibit"},
		"from ::/0 fwmark 0x10/0xff table 7 priority 7":  {Priority: 7, From: any6, To: any6, Mark: 16, Mask: 255, Table: 7},
		"priority 8 iif eth1 fwmark 3 table 4000000000 ": {Priority: 8, From: any4, To: any4, In: "eth1", Mark: 3, Mask: 1<<32 - 1, Table: 4000000000},
	} {
		if got, err := ParseRule(text); err != nil || got != want {
			t.Errorf("%q: got %+v, %v", text, got, err)
		}
	}
	for text, want := range map[string]string{
		"table 5": "priority is missing", "priority 0 table 5": "not a number", "priority 32766 table 5": "main table", "priority 5": "exactly one",
		"priority 5 table 5 blackhole": "exactly one", "priority 5 pref 6 table 5": "twice", "priority 5 from ::1 to 10.0.0.1 table 5": "mixes",
		"priority 5 fwmark 1/0 table 5": "firewall mark", "priority 5 goto 9": "not supported",
	} {
		if _, err := ParseRule(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
