package web

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// measure is what a plot shows.
type measure int

const (
	lagBytes measure = iota
	ackWait
	leaseLeft
	roundTrip
	siteAge
)

// Bounds of the history of one cluster. A series takes 2 KiB.
const (
	columns   = 120
	maxSeries = 256
)

// windows are the stretches of time that a plot can show. Each has the same number of columns.
var windows = [...]struct {
	Name   string
	column time.Duration
}{{"2 min", time.Second}, {"10 min", 5 * time.Second}, {"1 h", 30 * time.Second}, {"24 h", 12 * time.Minute}}

// seriesKey names a line of a plot. Round trips belong to no service.
type seriesKey struct {
	measure       measure
	service, line string
}

// ring keeps the worst value of each column, so that no spike is averaged away.
type ring struct {
	newest int64 // the number of its last column, counted from the Unix epoch
	values [columns]float32
}

// unmeasured is the value of a column in which nothing was measured.
const unmeasured = -1

func (r *ring) add(column int64, m measure, value float32) {
	if column < r.newest-1 { // the clock was set back
		r.newest = 0
	}
	for c := max(r.newest, column-columns) + 1; c <= column; c++ {
		r.values[c%columns] = unmeasured
	}
	r.newest = max(r.newest, column)
	r.values[column%columns] = m.worse(r.values[column%columns], value)
}

func (r *ring) at(column int64) float32 {
	if column > r.newest || column <= r.newest-columns {
		return unmeasured
	}
	return r.values[column%columns]
}

// worse is the value that an operator must not miss: the shorter lease, else the larger one.
func (m measure) worse(a, b float32) float32 {
	if m == leaseLeft && a != unmeasured && b != unmeasured {
		return min(a, b)
	}
	return max(a, b)
}

// history is what a cluster's figures were since the console started, for a day at most.
type history struct {
	mu     sync.Mutex
	began  time.Time
	series map[seriesKey]*[len(windows)]ring
	acks   map[string]ackCounts // by service, as of the previous status
}

// ackCounts are the acknowledgements of one epoch's active, by the upper bound of their wait in µs.
type ackCounts struct {
	epoch  uint64
	counts map[int64]uint64
}

func columnOf(t time.Time, window int) int64 { return t.UnixNano() / int64(windows[window].column) }

// add is called with mu held. A series beyond maxSeries is not kept.
func (h *history) add(now time.Time, key seriesKey, value float64) {
	if h.series == nil {
		h.series, h.began = map[seriesKey]*[len(windows)]ring{}, now
	}
	if h.series[key] == nil {
		if len(h.series) >= maxSeries {
			return
		}
		h.series[key] = new([len(windows)]ring)
	}
	for w := range windows {
		h.series[key][w].add(columnOf(now, w), key.measure, float32(value))
	}
}

func (h *history) recordStatus(now time.Time, st *api.Status) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.series, func(k seriesKey, _ *[len(windows)]ring) bool { return k.service != "" && st.Service(k.service) == nil })
	for _, p := range pairsOf(st) {
		if p.up > 0 {
			h.add(now, seriesKey{roundTrip, "", p.From + " – " + p.To}, millis(p.slowest))
		}
	}
	acks := map[string]ackCounts{}
	for i := range st.Services {
		sv := &st.Services[i]
		if sv.LeaseRemainingMs > 0 {
			h.add(now, seriesKey{leaseLeft, sv.Name, sv.Active}, millis(sv.LeaseRemainingMs))
		}
		if sv.Active == "" || !hasReplicas(sv) {
			continue
		}
		if isFollowed(sv) {
			h.add(now, seriesKey{lagBytes, sv.Name, "slowest replica"}, float64(sv.LagBytes))
		}
		total := ackCounts{sv.Epoch, map[int64]uint64{}}
		for _, v := range sv.Volumes {
			for _, t := range v.AckTimes {
				total.counts[cmp.Or(t.BelowUs, longestAckUs)] += t.Count
			}
		}
		acks[sv.Name] = total
		for line, share := range map[string]float64{"p50": 0.5, "p99": 0.99} {
			if us := total.quantileSince(h.acks[sv.Name], share); us > 0 {
				h.add(now, seriesKey{ackWait, sv.Name, line}, float64(us)/1000)
			}
		}
	}
	h.acks = acks
}

// isFollowed says whether a copy follows the active. Without one a lag of 0 would look well.
func isFollowed(sv *api.Service) bool {
	if sv.Replication != nil {
		return slices.ContainsFunc(sv.Replication.Replicas, func(r api.DatabaseReplica) bool { return r.Lag != nil && r.Lag.Bytes >= 0 })
	}
	return len(sv.InSync) > 1 || sv.LagBytes > 0
}

// longestAckUs stands for the waits beyond the last bound that volume servers count by.
const longestAckUs = 1 << 23

// quantileSince bounds the wait of a share of the writes since before; 0: none, or not comparable.
func (a ackCounts) quantileSince(before ackCounts, share float64) int64 {
	if a.epoch != before.epoch || len(before.counts) == 0 {
		return 0
	}
	var all, below uint64
	for bound, n := range a.counts {
		if n < before.counts[bound] { // the volume server was restarted
			return 0
		}
		all += n - before.counts[bound]
	}
	for _, bound := range slices.Sorted(maps.Keys(a.counts)) {
		if below += a.counts[bound] - before.counts[bound]; below > 0 && float64(below) >= math.Ceil(share*float64(all)) {
			return bound
		}
	}
	return 0
}

func (h *history) recordSites(now time.Time, st *api.SiteStatus) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range st.Copies {
		if c.AgeMs >= 0 {
			h.add(now, seriesKey{siteAge, c.Service, c.Node + " at " + c.Site}, millis(c.AgeMs))
		}
	}
}

// read answers with the lines of one plot that have a value, by name. The oldest column is first.
func (h *history) read(now time.Time, window int, m measure, service string) map[string][]float32 {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := map[string][]float32{}
	for key, rings := range h.series {
		if key.measure != m || key.service != service {
			continue
		}
		values := make([]float32, columns)
		for i := range values {
			values[i] = rings[window].at(columnOf(now, window) - int64(columns-1-i))
		}
		if slices.Max(values) != unmeasured {
			out[key.line] = values
		}
	}
	return out
}

// usualWindow is ten minutes, and the shortest one while the history fits into it.
func (h *history) usualWindow(now time.Time) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.began) < columns*windows[0].column {
		return 0
	}
	return 1
}
