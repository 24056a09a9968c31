package lab

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// soakResources says how much each resource may grow: by slack or by percent, whichever is more. This leaves space for what is bounded but
// takes hours to fill: the history of decisions and events, the output of services, and a volume server's cache of open files.
var soakResources = [...]struct {
	name           string
	slack, percent int
}{{"KiB of anonymous memory", 1024, 10}, {"descriptors", 8, 2}, {"threads", 4, 0}}

// resourceUse has a value for each of soakResources.
type resourceUse [len(soakResources)]int

// resourceSample is one measurement of one process.
type resourceSample struct {
	at            time.Duration
	host, process string
	role          string // of the host, for movingDatabase
	pid           int
	used          resourceUse
}

func (s resourceSample) series() string {
	return fmt.Sprintf("%s on %s (%s)", s.process, s.host, s.role)
}

// replacedProcess exits whenever its node hands the service over.
const replacedProcess = "volume-server/moving"

// soakSeries lists the processes that the soak must measure, in each role of their host.
func soakSeries() []resourceSample {
	all := []resourceSample{{host: witnessHost, process: "daemon", role: "witness"}}
	for _, process := range []string{"daemon", "guard", "fork-server", replacedProcess, "volume-server/steady", "rewind-server/moving", "rewind-server/steady"} {
		for _, host := range []string{nodeA, nodeB} {
			for _, role := range []string{"active", "standby"} {
				all = append(all, resourceSample{host: host, process: process, role: role})
			}
		}
	}
	return all
}

// resourcesOf reads a process's directory in /proc. Anonymous memory includes what was swapped out.
func resourcesOf(dir string) (used resourceUse, err error) {
	raw, err := os.ReadFile(dir + "/status")
	if err != nil {
		return used, err
	}
	field := func(name string) (n int) {
		_, rest, _ := strings.Cut(string(raw), "\n"+name+":")
		_, _ = fmt.Sscan(rest, &n) // a zombie has no memory fields
		return n
	}
	fds, err := os.ReadDir(dir + "/fd")
	return resourceUse{field("RssAnon") + field("VmSwap"), len(fds), field("Threads")}, err
}

// resourceTrends divides the time after the warm-up into thirds. For each process in each role, the median of the last third may exceed
// that of the first only as soakResources allows. Medians ignore garbage collection cycles and the peaks of a switchover. A restart would hide a
// leak, so it is a problem too.
func resourceTrends(samples []resourceSample, warmup, end time.Duration) (report, problems []string) {
	third := (end - warmup) / 3
	first, last := map[string][]resourceSample{}, map[string][]resourceSample{}
	for _, s := range samples {
		key := s.series()
		switch {
		case s.at <= warmup:
		case s.at <= warmup+third:
			first[key] = append(first[key], s)
		case s.at > end-third:
			last[key] = append(last[key], s)
		}
	}
	for _, want := range soakSeries() {
		key := want.series()
		if len(first[key]) == 0 || len(last[key]) == 0 {
			problems = append(problems, key+" was not measured")
			continue
		}
		oldest := first[key][0].pid
		if want.process != replacedProcess && !slices.ContainsFunc(last[key], func(s resourceSample) bool { return s.pid == oldest }) {
			problems = append(problems, key+" was restarted")
		}
		var parts []string
		for i, r := range soakResources {
			before, after := medianUse(first[key], i), medianUse(last[key], i)
			parts = append(parts, fmt.Sprintf("%d to %d %s", before, after, r.name))
			if allowed := max(r.slack, before*r.percent/100); after-before > allowed {
				problems = append(problems, fmt.Sprintf("%s grew from %s, which is more than %d", key, parts[i], allowed))
			}
		}
		report = append(report, key+": "+strings.Join(parts, ", "))
	}
	return report, problems
}

func medianUse(samples []resourceSample, resource int) int {
	var values []int
	for _, s := range samples {
		values = append(values, s.used[resource])
	}
	slices.Sort(values)
	return values[len(values)/2]
}

func TestTheSoakRuleFindsPlantedLeaks(t *testing.T) {
	for _, c := range []struct {
		name, process string
		plant         func(s *resourceSample, minute int)
		want          string
	}{
		{"growth during the warm-up", "daemon", func(s *resourceSample, m int) { s.used[0] += min(m, 30) << 10 }, ""},
		{"a peak at the end", "daemon", func(s *resourceSample, m int) { s.used[0] += m / 115 << 20 }, ""},
		{"a volume server for each tenure", replacedProcess, func(s *resourceSample, m int) { s.pid += m }, ""},
		{"each volume server larger than the last", replacedProcess, func(s *resourceSample, m int) { s.used[0] += 512 * m }, "anonymous memory"},
		{"64 KiB a minute", "daemon", func(s *resourceSample, m int) { s.used[0] += 64 * m }, "anonymous memory"},
		{"20 KiB a minute in a small process", "guard", func(s *resourceSample, m int) { s.used[0] = 4096 + 20*m }, "anonymous memory"},
		{"a descriptor for each takeover", "daemon", func(s *resourceSample, m int) { s.used[1] += m / 4 }, "descriptors"},
		{"a thread every ten minutes", "fork-server", func(s *resourceSample, m int) { s.used[2] += m / 10 }, "threads"},
		{"a restart", "rewind-server/moving", func(s *resourceSample, m int) { s.pid += m / 70 }, "restarted"},
		{"an exit", "guard", func(s *resourceSample, _ int) { s.at = min(s.at, time.Hour) }, "not measured"},
	} {
		var samples []resourceSample
		for minute := 1; minute <= 120; minute++ {
			for _, s := range soakSeries() {
				s.at, s.pid, s.used = time.Duration(minute)*time.Minute, 1, resourceUse{(26 + minute%5*2) << 10, 80 + minute%3, 14}
				if s.process == c.process && s.host == nodeB && s.role == "active" {
					c.plant(&s, minute)
				}
				samples = append(samples, s)
			}
		}
		_, problems := resourceTrends(samples, 30*time.Minute, 2*time.Hour)
		if len(problems) != min(len(c.want), 1) || !strings.Contains(strings.Join(problems, ""), c.want) {
			t.Errorf("%s: got %q, want %q", c.name, problems, c.want)
		}
	}
}

func TestTheSoakMeasuresEveryResource(t *testing.T) {
	if used, err := resourcesOf("/proc/self"); err != nil || slices.Contains(used[:], 0) {
		t.Errorf("this process uses %v: %v", used, err)
	}
}
