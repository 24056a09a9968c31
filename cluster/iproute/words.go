package iproute

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

var errMixed = errors.New("it mixes IPv4 and IPv6 addresses")

// words reads a route or rule from left to right, and keeps the first error.
type words struct {
	left []string
	seen []string
	err  error
}

func split(text string) *words { return &words{left: strings.Fields(text)} }

func (w *words) more() bool { return len(w.left) > 0 && w.err == nil }

func (w *words) fail(format string, args ...any) {
	if w.err == nil {
		w.err = fmt.Errorf(format, args...)
	}
}

// next returns "" at the end.
func (w *words) next() (word string) {
	if len(w.left) > 0 {
		word, w.left = w.left[0], w.left[1:]
	}
	return word
}

func (w *words) key(aliases map[string]string) string {
	key := w.next()
	if key = cmp.Or(aliases[key], key); slices.Contains(w.seen, key) {
		w.fail("%s is given twice", key)
	}
	w.seen = append(w.seen, key)
	return key
}

func (w *words) value(key string) string {
	v := w.next()
	if v == "" {
		w.fail("%s has no value", key)
	}
	return v
}

func (w *words) number(key string, least, most uint64) uint32 {
	text := w.value(key)
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n < least || n > most {
		w.fail("%s %.40q is not a number from %d to %d", key, text, least, most)
	}
	return uint32(n)
}

// table accepts no other name than main, because each node has its own list of names.
func (w *words) table(key string) uint32 {
	const local = 255
	if len(w.left) > 0 && w.left[0] == "main" {
		w.next()
		return MainTable
	}
	n := w.number(key, 1, 1<<32-1)
	if n == local {
		w.fail("table %d is the kernel's table of local addresses", local)
	}
	return n
}

var deviceRE = lazyregexp.New(`^[!-.0-9;-~]{1,15}$`)

func (w *words) device(key string) string {
	name := w.value(key)
	if !deviceRE.MatchString(name) {
		w.fail("%.40q is not a valid interface name", name)
	}
	return name
}

func (w *words) address(text string) netip.Addr {
	a, err := netip.ParseAddr(text)
	if err != nil || a.Zone() != "" || a.Is4In6() || a.IsUnspecified() || a.IsMulticast() {
		w.fail("%.60q is not a unicast address", text)
	}
	return a
}

// prefix accepts a network, or a single address.
func (w *words) prefix(text string) netip.Prefix {
	p, err := netip.ParsePrefix(text)
	if a, bad := netip.ParseAddr(text); bad == nil && a.Zone() == "" {
		p, err = netip.PrefixFrom(a, a.BitLen()), nil
	}
	if err != nil || p.Addr().Is4In6() {
		w.fail("%.60q is not an address or a network", text)
	} else if p != p.Masked() {
		w.fail("%v has host bits set (the network is %v)", p, p.Masked())
	}
	return p
}

func everything(v6 bool) netip.Prefix {
	if v6 {
		return netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	}
	return netip.PrefixFrom(netip.IPv4Unspecified(), 0)
}
