package lab

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"
)

// TestIdleCPUComparedWithARelease runs a cluster of each build at the same time, so that other load affects both alike.
// The service has a cold standby, a port and a volume, so that all probes run.
func TestIdleCPUComparedWithARelease(t *testing.T) {
	release := os.Getenv("HANODE_IDLE_AGAINST")
	if release == "" {
		t.Skip("takes some minutes: make bench NAME=idle-ratio")
	}
	alongside(t)
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("DURATION"), "2m"))
	must(t, err)
	var beds []*bed
	for _, bin := range []string{release, programs(t)} {
		o := openOffice(t, t.Context(), bin)
		o.types(nodeA, "./bin/hanode init --name a --advertise 10.0.0.11 --cluster shop --start")
		o.opens("Joining without ssh").rest()
		o.types(nodeA, prepareListener)
		o.types(nodeB, prepareListener)
		o.saves(nodeA, "/root/app.hcl", fmt.Sprintf("cluster {\nprofile = %q\n}\n%s", cmp.Or(os.Getenv("PROFILE"), "fast"), listeningService))
		o.types(nodeA, "hanode apply app.hcl --yes")
		o.protects("app")
		beds = append(beds, &bed{world: o.world})
	}
	must(t, sleep(t.Context(), 2*settle))
	before := [2][]usageOf{beds[0].taken(), beds[1].taken()}
	must(t, sleep(t.Context(), duration))
	var total [2]float64
	for i, build := range []string{"release", "this build"} {
		percent := map[string]float64{}
		for sign, processes := range map[float64][]usageOf{-1: before[i], 1: beds[i].taken()} {
			for _, p := range processes {
				share := sign * 100 * p.cpu / duration.Seconds()
				percent[p.host+" "+p.name] += share
				total[i] += share
			}
		}
		t.Logf("%s: %.2f%% of one core", build, total[i])
		for _, name := range slices.Sorted(maps.Keys(percent)) {
			t.Logf("  %-18s %.2f%%", name, percent[name])
		}
	}
	if t.Logf("ratio: %.3f", total[1]/total[0]); total[1] > 1.1*total[0] {
		t.Error("idle CPU has grown by more than a tenth")
	}
}
