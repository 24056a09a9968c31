package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
)

// figure is one thing that a benchmark has measured. More is better only for a unit that ends in /s.
type figure struct {
	name, unit string
	value      float64
}

// figuresOf reads the report of any of the benchmarks. It leaves out what measures the machine or a peer.
func figuresOf(report []byte) (out []figure) {
	var rows []struct {
		System, Workload, Unit string // volumes and resync
		Median                 float64

		Name string  // memory
		Rate float64 `json:"per_second"`
		Core float64 `json:"core_percent"`

		Fault  string                   // failover
		Outage struct{ Median float64 } `json:"outage_ms"`
	}
	if json.Unmarshal(report, &rows) != nil {
		return nil
	}
	for _, r := range rows {
		switch {
		case strings.HasPrefix(r.System, "hanode") && (r.Unit == "s" || strings.HasSuffix(r.Unit, "/s")):
			out = append(out, figure{r.System + ": " + r.Workload, r.Unit, r.Median})
		case strings.HasPrefix(r.Name, "timed"):
			out = append(out, figure{r.Name, "% of a CPU", r.Core})
		case strings.HasPrefix(r.Name, "checkpoint"), r.Name == "full_region":
			out = append(out, figure{r.Name, "/s", r.Rate})
		case r.Fault != "":
			out = append(out, figure{r.Fault + ": outage", "ms", r.Outage.Median})
		}
	}
	return out
}

// row is one figure in all pairs.
type row struct {
	name, unit          string
	earlier, now, speed []float64
}

type table []*row

// add notes one pair. A figure that one side lacks does not count.
func (t *table) add(earlier, now []figure) {
	for _, e := range earlier {
		at := slices.IndexFunc(now, func(n figure) bool { return n.name == e.name })
		if at < 0 || e.value <= 0 || now[at].value <= 0 {
			continue
		}
		i := slices.IndexFunc(*t, func(r *row) bool { return r.name == e.name })
		if i < 0 {
			i, *t = len(*t), append(*t, &row{name: e.name, unit: e.unit})
		}
		r, speed := (*t)[i], now[at].value/e.value
		if !strings.HasSuffix(e.unit, "/s") {
			speed = 1 / speed
		}
		r.earlier, r.now, r.speed = append(r.earlier, e.value), append(r.now, now[at].value), append(r.speed, speed)
	}
}

func median(v []float64) float64 {
	s := slices.Sorted(slices.Values(v))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// interval bounds the true median in 19 of 20 cases, by ranks alone. Up to eight values it is the least and the most.
func interval(v []float64) (low, high float64) {
	s := slices.Sorted(slices.Values(v))
	n := float64(len(s))
	skip := max(int(math.Round(n/2-0.98*math.Sqrt(n)))-1, 0)
	return s[skip], s[len(s)-1-skip]
}

// leastSpeed is the part of the earlier tree's speed that a figure has to keep.
const leastSpeed = 0.95

// print shows all rows. Its error names those whose median is short.
func (t table) print(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "FIGURE\tUNIT\tEARLIER\tNOW\tSPEED\tFROM\tTO\tPAIRS")
	var short []string
	for _, r := range t {
		low, high := interval(r.speed)
		fmt.Fprintf(tw, "%s\t%s\t%.5g\t%.5g\t%.2f\t%.2f\t%.2f\t%d\n", r.name, r.unit, median(r.earlier), median(r.now), median(r.speed), low, high, len(r.speed))
		if median(r.speed) < leastSpeed {
			short = append(short, r.name)
		}
	}
	if err := tw.Flush(); err != nil || len(short) == 0 {
		return err
	}
	return fmt.Errorf("below %.2f of the earlier speed: %s; more pairs tell a loss from noise", leastSpeed, strings.Join(short, ", "))
}
