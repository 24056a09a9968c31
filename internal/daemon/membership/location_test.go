package membership

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster/state"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func contains(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got %v, want %q", got, want)
	}
}

func TestALocationKeepsEachPublicAddressWithItsLink(t *testing.T) {
	l, err := ParseLocation("10.0.0.1", []string{"10.0.1.1:7500", "10.0.2.1"}, []string{"", "192.0.2.1", "10.0.2.1"})
	must(t, err)
	contains(t, l, "10.0.0.1:7400, 10.0.1.1:7500 (public address 192.0.2.1:7500), 10.0.2.1:7500")
	contains(t, l.Flags(), "[--advertise 10.0.0.1:7400 --link 10.0.1.1:7500 --link 10.0.2.1:7500 --reached-at= --reached-at=192.0.2.1:7500]")
	contains(t, l.FromOutside(), "[192.0.2.1:7500 10.0.0.1:7400 ")
	contains(t, l.With(l.Addrs[1:]).ReachedAt, "[192.0.2.1:7500]")
	if addrs, public, err := l.Parsed(); err != nil || !LocationOfAddrs(addrs, public).Equal(l) {
		t.Errorf("parsed: %v, %v, %v", addrs, public, err)
	}
}

func TestAnInvalidAddressIsRefused(t *testing.T) {
	for want, args := range map[string][]string{ // --advertise, --link, and each --reached-at
		`--advertise "db01"`: {"db01", "10.0.1.1"},
		"--link 224.0.0.1":   {"10.0.0.1", "224.0.0.1"},
		`--reached-at "nat"`: {"10.0.0.1", "10.0.1.1", "nat"},
		"both be IPv4":       {"10.0.0.1", "10.0.1.1", "2001:db8::1"},
		"3 times for 2":      {"10.0.0.1", "10.0.1.1", "", "", ""},
	} {
		_, err := ParseLocation(args[0], args[1:2], args[2:])
		contains(t, err, want)
	}
	for _, stored := range []Location{{Addrs: []string{"db01"}}, {ReachedAt: []string{"db01"}}} {
		_, _, err := stored.Parsed()
		contains(t, err, `address "db01"`)
	}
}

func TestASiteIsNamedByItsFounderOrItsCluster(t *testing.T) {
	for site, want := range map[string]string{"": "shop", "default": "shop", "paris": "paris"} {
		contains(t, SiteOf(&state.State{Name: "shop", Members: []state.Member{{Site: site}, {Site: "lyon"}}}), want)
	}
}
