package vm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
)

// counters are measured from outside the machines. Each pair is for the active node and the standby.
type counters struct {
	DiskBytes  [2]float64 `json:"disk_bytes"`
	Flushes    [2]float64 `json:"flushes"`
	CPUSeconds [2]float64 `json:"cpu_seconds"`
	WireBytes  float64    `json:"wire_bytes"` // in both directions, with headers
}

func (c counters) minus(earlier counters) counters {
	for i := range 2 {
		c.DiskBytes[i] -= earlier.DiskBytes[i]
		c.Flushes[i] -= earlier.Flushes[i]
		c.CPUSeconds[i] -= earlier.CPUSeconds[i]
	}
	c.WireBytes -= earlier.WireBytes
	return c
}

// sample is the result of one turn.
type sample struct {
	Disks      string  `json:"disks"`
	Round      int     `json:"round"`
	System     string  `json:"system"`
	Workload   string  `json:"workload"`
	Operations int     `json:"operations"` // bytes for write_seq
	Seconds    float64 `json:"seconds"`    // by the clocks of the machines
	counters
}

// units returns the amount of work: MiB for write_seq, and otherwise operations.
func (s sample) units() float64 {
	if s.Workload == "write_seq" {
		return float64(s.Operations) / (1 << 20)
	}
	return float64(s.Operations)
}

func (s sample) rate() float64 { return s.units() / s.Seconds }

// series has one value for each round, in ascending order.
type series []float64

func (s series) median() float64 { return (s[(len(s)-1)/2] + s[len(s)/2]) / 2 }

func (s series) String() string {
	if len(s) == 0 {
		return "not measured"
	}
	return fmt.Sprintf("%.2f (%.2f to %.2f)", s.median(), s[0], s[len(s)-1])
}

// turns are the samples of one kind of disks.
type turns []sample

func (all turns) values(workload, system string, value func(sample) float64) (out series) {
	for _, s := range all {
		if s.Workload == workload && s.System == system {
			out = append(out, value(s))
		}
	}
	slices.Sort(out)
	return out
}

// toDRBD divides each value by DRBD's value of the same round.
func (all turns) toDRBD(workload, system string, value func(sample) float64) (out series) {
	for _, s := range all {
		peer := slices.IndexFunc(all, func(p sample) bool { return p.Workload == workload && p.System == "drbd" && p.Round == s.Round })
		if s.Workload == workload && s.System == system && peer >= 0 {
			out = append(out, value(s)/value(all[peer]))
		}
	}
	slices.Sort(out)
	return out
}

// report returns the table of results, and compares them with the targets.
func report(all turns) string {
	var out strings.Builder
	out.WriteString("Medians of the rounds, with the range in parentheses. Counts are per operation (write_seq: per MiB), as active node / standby.\n\n")
	table := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "workload\tsystem\trounds\tper second\tratio to DRBD\tKiB to disk\tflushes\tKiB on the wire\thost CPU ms")
	for _, workload := range benchWorkloads {
		for _, system := range benchSystems {
			rates := all.values(workload, system, sample.rate)
			if len(rates) == 0 {
				continue
			}
			each := func(count func(sample) float64) float64 {
				return all.values(workload, system, func(s sample) float64 { return count(s) / s.units() }).median()
			}
			pair := func(format string, factor float64, count func(sample) [2]float64) string {
				return fmt.Sprintf(format+" / "+format, factor*each(func(s sample) float64 { return count(s)[0] }), factor*each(func(s sample) float64 { return count(s)[1] }))
			}
			fmt.Fprintf(table, "%s\t%s\t%d\t%.0f\t%v\t%s\t%s\t%.1f\t%s\n", workload, system, len(rates), rates.median(), all.toDRBD(workload, system, sample.rate),
				pair("%.1f", 1.0/1024, func(s sample) [2]float64 { return s.DiskBytes }), pair("%.2f", 1, func(s sample) [2]float64 { return s.Flushes }),
				each(func(s sample) float64 { return s.WireBytes / 1024 }), pair("%.2f", 1000, func(s sample) [2]float64 { return s.CPUSeconds }))
		}
	}
	table.Flush()
	return out.String() + "\n" + all.targets()
}

func (all turns) targets() (out string) {
	verdict := map[bool]string{true: "reached", false: "MISSED"}
	for _, target := range []struct {
		workload string
		ratio    float64
	}{{"create_4k", 0.8}, {"untar", 0.8}, {"pgbench", 1}} {
		var best series
		result := "not measured"
		for _, name := range settingNames {
			if s := all.toDRBD(target.workload, name, sample.rate); len(s) > 0 && (best == nil || s.median() > best.median()) {
				best, result = s, fmt.Sprintf("%v with %s: %s", s, name, verdict[s.median() >= target.ratio])
			}
		}
		out += fmt.Sprintf("Target for %s, at least %.1f x DRBD with the best setting: %s\n", target.workload, target.ratio, result)
	}
	for _, name := range []string{"sync", "sync-on-fsync"} {
		s := all.values("write_seq", name, func(s sample) float64 { return slices.Max(s.DiskBytes[:]) / float64(s.Operations) })
		result := s.String()
		if len(s) > 0 {
			result += ": " + verdict[s.median() <= 1.2]
		}
		out += fmt.Sprintf("Target for write_seq with %s, at most 1.2 bytes to each disk per byte: %s\n", name, result)
	}
	return out
}

func TestReportComparesWithinEachRound(t *testing.T) {
	var all turns
	for round, rates := range [][3]int{{100, 90, 10}, {1000, 700, 100}, {10, 10, 1}} {
		for i, system := range []string{"drbd", "image", "sync"} {
			all = append(all, sample{Round: round, System: system, Workload: "untar", Operations: rates[i], Seconds: 1})
		}
	}
	all = append(all, sample{Round: 3, System: "image", Workload: "untar", Operations: 5000, Seconds: 1}, // DRBD's turn was not counted
		sample{System: "sync", Workload: "write_seq", Operations: 1 << 20, Seconds: 1, counters: counters{DiskBytes: [2]float64{1 << 20, 2 << 20}}})
	got := report(all)
	for _, want := range []string{
		"untar, at least 0.8 x DRBD with the best setting: 0.90 (0.70 to 1.00) with image: reached",
		"pgbench, at least 1.0 x DRBD with the best setting: not measured",
		"with sync, at most 1.2 bytes to each disk per byte: 2.00 (2.00 to 2.00): MISSED",
		"1024.0 / 2048.0",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the report does not contain %q:\n%s", want, got)
		}
	}
}
