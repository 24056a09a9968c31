package forecast

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

const ms = time.Millisecond

type edit = func(*cluster.ServiceSpec)

func db(edits ...edit) *cluster.ServiceSpec {
	s := &cluster.ServiceSpec{Name: "db", Run: "active", VIPs: []cluster.VIPSpec{{}},
		Processes: []cluster.ProcessSpec{{Name: "p", Start: []string{"postgres"}, Ready: "checks", Standby: "cold"}},
		Checks:    []cluster.CheckSpec{{Kind: "tcp", From: []string{"active"}}}}
	for _, e := range edits {
		e(s)
	}
	return s
}

func version(n, decision uint64, at int64, edits ...edit) Spec {
	return Spec{Spec: &cluster.Spec{Services: []cluster.ServiceSpec{*db(edits...)}}, Version: n, At: at, Decision: decision}
}

func otherProgram(s *cluster.ServiceSpec) { s.Processes[0].Start = []string{"mysqld"} }
func noChecks(s *cluster.ServiceSpec)     { s.Checks = nil }
func hot(s *cluster.ServiceSpec)          { s.Processes[0].Standby = "hot" }

var (
	started  = Move{ID: 2, At: 10_000, Kind: "start", Automatic: true, Granted: 5000 * ms, Announced: 5010 * ms, Ready: 8000 * ms}
	switched = Move{ID: 5, At: 60_000, Kind: "switchover", Stopped: 1500 * ms, Granted: 1520 * ms, Announced: 1530 * ms, Ready: 4600 * ms}
	failed   = Move{ID: 8, At: 90_000, Kind: "failover", Automatic: true, Stopped: 10 * ms, Granted: 750 * ms, Announced: 760 * ms, Ready: 40_750 * ms}
	unready  = Move{ID: 7, At: 80_000, Kind: "switchover", Stopped: 10 * ms, Granted: 20 * ms, Announced: 30 * ms}
	far      = Move{ID: 6, At: 70_000, Kind: "site-switchover", BetweenSites: true, Stopped: 1500 * ms, Ready: 7000 * ms}
)

func TestAForecastIsAValidMeasurementOrUnknown(t *testing.T) {
	first := func(edits ...edit) []Spec { return []Spec{version(1, 1, 5000, edits...)} }
	for _, c := range []struct {
		name     string
		specs    []Spec
		moves    []Move
		failures []int64
		action   Action
		basis    Basis
		outage   time.Duration
		text     string
	}{
		{name: "never started", specs: first(), text: "no start of the service has been measured"},
		{name: "no spec", text: "not in the spec"},
		{name: "only started", specs: first(), moves: []Move{started}, basis: Partial, outage: 3000 * ms, text: "at least 3 s, measured at the last start (D-2). No measured stop is in the recent history"},
		{name: "switched over", specs: first(), moves: []Move{switched, started}, basis: Measured, outage: 4600 * ms, text: "about 4.6 s, measured at the last switchover (D-5)"},
		{name: "ready only after start_timeout", specs: first(func(s *cluster.ServiceSpec) { s.Processes[0].StartTimeout = time.Second }),
			moves: []Move{switched}, text: "longer than its start_timeout"},
		{name: "interrupted after a spec change", specs: append([]Spec{version(2, 4, 50_000, otherProgram)}, first()...),
			moves: []Move{switched, started}, failures: []int64{61_000}, text: "was interrupted"},
		{name: "a later failover", specs: first(), moves: []Move{failed, switched}, basis: Measured, outage: 4600 * ms},
		{name: "only a failover", specs: first(), moves: []Move{failed}, text: "after the last failure took 40 s"},
		{name: "the last start never became ready", specs: first(), moves: []Move{unready, switched}, text: "has not finished"},
		{name: "an earlier start never became ready", specs: first(), moves: []Move{failed, unready, switched}, basis: Measured, outage: 4600 * ms},
		{name: "ready only after a repair", specs: first(), moves: []Move{switched}, failures: []int64{61_000}, text: "interrupted"},
		{name: "a failure after it was ready", specs: first(), moves: []Move{switched}, failures: []int64{64_000}, basis: Measured, outage: 4600 * ms},
		{name: "another program since", specs: append([]Spec{version(2, 6, 70_000, otherProgram)}, first()...), moves: []Move{switched}, text: "have changed since"},
		{name: "another program since, by a slow clock", specs: append([]Spec{version(2, 6, 59_000, otherProgram)}, first()...), moves: []Move{switched}, text: "have changed since"},
		{name: "another program since, decision forgotten", specs: append([]Spec{version(2, 0, 70_000, otherProgram)}, first()...), moves: []Move{switched}, text: "have changed since"},
		{name: "another program before", specs: append([]Spec{version(2, 4, 50_000, otherProgram)}, first()...), moves: []Move{switched}, basis: Measured, outage: 4600 * ms},
		{name: "another policy since", specs: append([]Spec{version(2, 6, 70_000, func(s *cluster.ServiceSpec) { s.Priority, s.Checks[0].Every = 9, time.Second })}, first()...),
			moves: []Move{switched}, basis: Measured, outage: 4600 * ms},
		{name: "the spec of that time is gone", specs: []Spec{version(30, 6, 70_000)}, moves: []Move{switched}, text: "older than the history"},
		{name: "no check", specs: first(noChecks), moves: []Move{switched}, basis: Partial, outage: 4600 * ms, text: "until the processes were started. No check"},
		{name: "only a ping", specs: first(func(s *cluster.ServiceSpec) { s.Checks[0].Kind = "ping" }), moves: []Move{switched}, basis: Partial, outage: 4600 * ms},
		{name: "sd_notify", specs: first(noChecks, func(s *cluster.ServiceSpec) { s.Processes[0].Ready = "notify" }), moves: []Move{switched}, basis: Measured, outage: 4600 * ms},
		{name: "the virtual IP comes last", specs: first(), moves: []Move{{ID: 5, At: 60_000, Kind: "switchover", Stopped: 10 * ms, Granted: 20 * ms, Announced: 330 * ms, Ready: 299 * ms}},
			basis: Measured, outage: 330 * ms},
		{name: "a hot standby that is promoted", specs: first(hot), moves: []Move{switched}, basis: Measured, outage: 4600 * ms},
		{name: "a hot standby that already answers", specs: first(hot, func(s *cluster.ServiceSpec) { s.Checks[0].From = []string{"active", "standby"} }),
			moves: []Move{switched}, basis: Measured, outage: 1530 * ms},
		{name: "a hot standby, only started", specs: first(hot), moves: []Move{started}, text: "no switchover to the hot standby"},
		{name: "restart", specs: first(), moves: []Move{switched}, action: Restart, basis: Measured, outage: 4600 * ms},
		{name: "restart of a hot service", specs: first(hot), moves: []Move{switched}, action: Restart, text: "only the promotion"},
		{name: "first site switchover", specs: first(), moves: []Move{switched}, action: SiteSwitchover, text: "within this site took 4.6 s"},
		{name: "second site switchover", specs: first(), moves: []Move{far, switched}, action: SiteSwitchover, basis: Measured, outage: 7000 * ms},
		{name: "a site switchover is no switchover", specs: first(), moves: []Move{far, switched}, basis: Measured, outage: 4600 * ms},
	} {
		f := Of(&History{Specs: c.specs, Moves: map[string][]Move{"db": c.moves}, Failures: map[string][]int64{"db": c.failures}}, "db", c.action)
		if f.Basis != c.basis || f.Outage != c.outage || !strings.Contains(f.Text, c.text) || (f.Basis == Unknown) != strings.HasPrefix(f.Text, "unknown, because ") {
			t.Errorf("%s: got %+v, want basis %d, %v and %q", c.name, f, c.basis, c.outage, c.text)
		}
	}
}

func TestAChangeOfTheProcessesHasNoMeasuredOutage(t *testing.T) {
	h := &History{Specs: []Spec{version(1, 1, 5000)}, Moves: map[string][]Move{"db": {switched}}}
	if f := OfChange(h, db(otherProgram)); f.Basis != Unknown || !strings.Contains(f.Text, "With the current spec it would be about 4.6 s") {
		t.Errorf("another program: %+v", f)
	}
	if f := OfChange(h, db(func(s *cluster.ServiceSpec) { s.VIPs = nil })); f.Basis != Measured || f.Outage != 4600*ms {
		t.Errorf("another virtual IP: %+v", f)
	}
}
