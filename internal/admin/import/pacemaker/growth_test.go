package pacemaker

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// The allocated bytes stand for the work, because they do not depend on the machine's load. Four times the input costs 4 times as much if the
// import is linear, and 16 times if it is quadratic. A loop that allocates nothing is left to TestLargeInputsEndQuickly.
func TestWorkGrowsLinearly(t *testing.T) {
	const small, limit = 200, 6
	repeat := func(n int, f func(id string, i int) string) string {
		var text strings.Builder
		for i := range n {
			text.WriteString(f(fmt.Sprint("r", i), i))
		}
		return text.String()
	}
	units := func(n int) string { return repeat(n, func(id string, _ int) string { return unit(id) }) }
	ip := func(id string, i int) string { return address(id, fmt.Sprintf("10.0.%d.%d", i/200, i%200+1)) }
	for name, input := range map[string]func(n int) (resources, constraints string){
		"services":                  func(n int) (string, string) { return units(n), "" },
		"a group of programs":       func(n int) (string, string) { return wrap("group", "g", units(n)), "" },
		"a group of addresses":      func(n int) (string, string) { return wrap("group", "g", repeat(n, ip)), "" },
		"addresses after a program": func(n int) (string, string) { return wrap("group", "g", unit("x"), repeat(n, ip)), "" },
		"a chain of constraints": func(n int) (string, string) {
			return units(n), repeat(n-1, func(id string, i int) string {
				return colocate(fmt.Sprint("r", i+1), id, "Started") + fmt.Sprintf(`<rsc_order first="%s" then="r%d"/>`, id, i+1) + location(id, "a", "1")
			})
		},
		"file systems": func(n int) (string, string) {
			return onVolume(repeat(n, func(id string, _ int) string {
				return ocf(id, "heartbeat:Filesystem", "device=/dev/drbd0", "directory=/srv/"+id)
			})), onDRBD
		},
		"exports": func(n int) (string, string) {
			return onVolume(data(), repeat(n, func(id string, _ int) string {
				return ocf(id, "heartbeat:exportfs", "clientspec=*", "directory=/srv/data/"+id)
			})), onDRBD
		},
		"services on DRBD": func(n int) (string, string) {
			return repeat(n/4, func(id string, i int) string {
				return wrap("master", "ms"+id, ocf("d"+id, "linbit:drbd", "drbd_resource="+id)) +
					wrap("group", "g"+id, ocf("f"+id, "heartbeat:Filesystem", "device=/dev/drbd/by-res/"+id, "directory=/srv/"+id), ip("i"+id, i), unit(id))
			}), ""
		},
	} {
		cost := func(n int) float64 {
			resources, constraints := input(n)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			if _, err := Import(parse(t, document("", resources, constraints, ""), "")); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			runtime.ReadMemStats(&after)
			return float64(after.TotalAlloc - before.TotalAlloc)
		}
		if ratio := cost(4*small) / cost(small); ratio > limit {
			t.Errorf("%s: 4 times the input allocates %.1f times as much, want at most %d", name, ratio, limit)
		} else {
			t.Logf("%s: %.1f", name, ratio)
		}
	}
}
