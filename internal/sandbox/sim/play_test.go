package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
)

// standIn is a simulated cluster that plays the live one. The lab tests compare Play with real daemons.
type standIn struct {
	*script
	t testing.TB
}

func compile(t testing.TB, text string) []byte {
	t.Helper()
	s, problems := spec.Parse("test.hcl", []byte(text))
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	s.Profile = "fast"
	b, err := s.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func serviceBlock(name, body string) string {
	if !strings.Contains(body, "nodes") {
		body += "\nnodes = [\"a\", \"b\"]"
	}
	return fmt.Sprintf("service %q {\n%s\nprocess \"p\" {\nstart = [\"/bin/true\"]\n}\n}\n", name, body)
}

const dataBlock = "volume \"data\" {\npath = \"/srv/db\"\n}"

var dbSpec = serviceBlock("db", dataBlock)

// newStandIn starts a cluster. Members whose name starts with w are witnesses.
func newStandIn(t testing.TB, members, leader, specText string) standIn {
	t.Helper()
	st := new(state.State)
	apply := func(c *state.Command) {
		t.Helper()
		if o, err := st.Apply(1, c); err != nil || o.Err() != nil {
			t.Fatal(err, o.Err())
		}
	}
	apply(&state.Command{Init: &state.Init{ClusterID: "5e", Name: "test", Level: state.FeatureLevel}})
	var voters []string
	for i, name := range strings.Fields(members) {
		m, hash := state.Member{ID: cluster.NodeID{byte(i + 1)}, Name: name, Role: cluster.RoleNode, Site: "default", Addrs: []string{"192.0.2.1:7400"}}, []byte{byte(i)}
		if name[0] == 'w' {
			m.Role = cluster.RoleWitness
		}
		if i == 0 {
			hash = nil // the founder needs no token
		} else {
			apply(&state.Command{TokenCreate: &state.Token{Hash: hash, Role: m.Role, Until: 1 << 60}})
		}
		apply(&state.Command{MemberAdd: &state.MemberAdd{Member: m, TokenHash: hash}})
		apply(&state.Command{Join: &state.Join{ID: m.ID, Inc: 1, Boot: cluster.BootID{1}, Version: "1.0", Level: state.FeatureLevel}})
		voters = append(voters, m.ServerID())
	}
	if len(voters) < state.MinVoters {
		voters = voters[:1]
	}
	st.VotersChanged(voters[:min(len(voters), state.MaxVoters)])
	summary, _ := json.Marshal(decide.Summary{Self: 1, Leader: st.MemberByName(leader).No, Quorum: true})
	l, err := load(&api.SimulationInput{At: api.At(time.Unix(1_800_000_000, 0)), State: st.Snapshot(), Summary: summary, Spec: compile(t, specText)})
	if err != nil {
		t.Fatal(err)
	}
	s := standIn{newScript(t.Context(), newWorld(Options{Drift: 100}, rand.New(rand.NewPCG(1, 2))), l), t}
	s.rebuild()
	s.applySpec()
	return s
}

// input is what the first running member would return.
func (s standIn) input() *api.SimulationInput {
	h := s.w.hosts[slices.IndexFunc(s.w.hosts, func(h *host) bool { return h.up })]
	summary, _ := json.Marshal(h.core.Summarize(h.now(), h.wall()))
	return &api.SimulationInput{At: api.At(time.UnixMilli(h.wall())), Node: h.name, State: h.core.State().Snapshot(), Summary: summary}
}

// suffer applies events to the cluster itself. "returns" needs "dies" in the same call.
func (s standIn) suffer(events string) standIn {
	s.t.Helper()
	l, err := load(s.input())
	if err != nil {
		s.t.Fatal(err)
	}
	steps, err := parseEvents(events, l)
	if err != nil {
		s.t.Fatal(err)
	}
	began := s.w.t
	for _, e := range steps {
		s.runUntil(began + int64(e.at))
		s.apply(e)
	}
	return s
}

func (s standIn) command(c *state.Command) standIn {
	s.w.order(s.w.leader(), c)
	s.runFor(2 * time.Second)
	return s
}

func mustPlay(t testing.TB, in *api.SimulationInput, events string, runs int) *api.Simulation {
	t.Helper()
	out, err := Play(t.Context(), in, PlayOptions{Events: events, Runs: runs})
	if err != nil {
		t.Fatalf("%s: %+v", events, *api.AsError(err))
	}
	return out
}

// results lists the distinct results of each service, as in "db: down / failover a b".
func results(s *api.Simulation) string {
	var services []string
	for _, v := range s.Services {
		var all []string
		for _, o := range v.Outcomes {
			text := o.Result
			if o.Result != api.SimulatedDown && o.Result != api.SimulatedStopped {
				text += " " + strings.Join(o.ServedBy, " ")
			}
			all = append(all, text)
		}
		slices.Sort(all)
		services = append(services, v.Name+": "+strings.Join(slices.Compact(all), " / "))
	}
	return strings.Join(services, "; ")
}

func TestPlayPredictsTheSituationsOfTheProtocol(t *testing.T) {
	for _, c := range []struct{ row, leader, events, want, why string }{
		{"a", "w", "a dies", "failover a b", "b took over because a was unreachable"},
		{"b", "a", "a dies", "failover a b", "The replica on b was in sync"},
		{"c", "b", "cut a b", "uninterrupted a", "a continues without replicating to b"},
		{"c", "w", "cut a w", "uninterrupted a", ""},
		{"d", "a", "isolate a", "failover a b", ""},
		{"e", "w", "witness dies", "uninterrupted a", "automatic failover is disabled"},
		{"e", "a", "b dies and the witness is down", "uninterrupted a", ""},
		{"e", "a", "b dies and the witness dies", "down", "no quorum: 2 of 3 votes are needed"},
		{"e", "a", "a dies and the witness is down", "down", "no quorum"},
		{"e", "a", "w is down, a dies, 5s, w returns", "down", "pinned to a, which may still be serving alone"},
		{"i", "a", "a hangs, 3s, a returns", "failover a b", ""},
		{"i", "b", "a hangs 50ms a returns", "uninterrupted a", ""},
		{"l", "a", "b dies, 3s, a dies, 1s, b returns", "down", "b is not in sync"},
		{"m", "a", "all die, 1s, all return", "restarted a", "previous active node"},
		{"-", "a", "db fails", "failover a b", "gave it up"},
		{"-", "a", "b is down, db fails", "restarted a", ""},
		{"-", "w", "cut a b 150ms a dies", "down / failover a b", ""},
		{"-", "w", "cut a b, 3s, heal, 3s, a dies", "failover a b", ""},
	} {
		s := mustPlay(t, newStandIn(t, "a b w", c.leader, dbSpec).input(), c.events, 10)
		if got := results(s); got != "db: "+c.want {
			t.Errorf("%s, %s: got %q, want %q", c.row, c.events, got, c.want)
		}
		if why := strings.Join(s.Services[0].Outcomes[0].Why, "\n"); !strings.Contains(why, c.why) {
			t.Errorf("%s, %s: the explanation is %q, want %q in it", c.row, c.events, why, c.why)
		}
	}
}

func TestPlayStartsFromTheLiveState(t *testing.T) {
	fresh := func(text string) standIn { return newStandIn(t, "a b w", "w", text) }
	want := func(word string, until int64) *state.Command {
		return &state.Command{Who: "operator", Desired: &state.Desired{Service: "db", Want: word, Until: until}}
	}
	unready := fresh(dbSpec)
	unready.w.hosts[1].step(decide.Health{Service: 1, Unhealthy: true})
	unready.runFor(time.Second)
	resyncing := fresh(dbSpec).suffer("cut a b 3s")
	resyncing.behind[1] = cluster.SetOf(2)
	flapped := fresh(dbSpec).suffer("a dies 1s a returns 3s b dies 1s b returns 3s a dies 1s a returns 3s")
	for name, c := range map[string]struct {
		live         standIn
		events, want string
	}{
		"another active node": {fresh(dbSpec).suffer("a dies 1s a returns 3s"), "a dies", "db: uninterrupted b"},
		"absent member":       {fresh(dbSpec).suffer("a dies 3s"), "b dies", "db: down"},
		"it returns":          {fresh(dbSpec).suffer("a dies 3s"), "a returns 5s b dies", "db: failover b a"},
		"no witness":          {fresh(dbSpec).suffer("w dies 8s"), "b dies", "db: uninterrupted a"},
		"partition":           {fresh(dbSpec).suffer("cut b w 3s"), "a dies", "db: down"},
		"it heals":            {fresh(dbSpec).suffer("cut b w 3s"), "heal 1s a dies", "db: failover a b"},
		"resync":              {resyncing.suffer("heal 3s"), "5s a dies", "db: down"},
		"down already":        {fresh(dbSpec).suffer("cut a b 3s a dies 3s"), "b hangs", "db: down"},
		"paused":              {fresh(dbSpec).command(want("pause", 1_800_000_100_000)), "a dies", "db: down"},
		"the pause ends":      {fresh(dbSpec).command(want("pause", 1_800_000_020_000)), "a dies 20s", "db: failover a b"},
		"stopped":             {fresh(dbSpec).command(want("stop", 0)), "a dies", "db: stopped"},
		"failover limit":      {flapped, "b dies", "db: failover b a"},
		"unhealthy standby":   {unready, "db fails", "db: restarted a"},
		"manual":              {fresh(serviceBlock("db", `failover = "manual"`)), "a dies", "db: down"},
		"cold start":          {fresh(serviceBlock("db", "")), "all die 1s b and w return", "db: failover a b"},
		"then stop":           {fresh(serviceBlock("db", "on_failure {\nthen = \"stop\"\n}")), "db fails", "db: stopped"},
		"then ignore":         {fresh(serviceBlock("db", "on_failure {\nthen = \"ignore\"\n}")), "db fails", "db: down"},
		"requires":            {fresh(dbSpec + serviceBlock("web", `requires = ["db"]`)), "db fails", "db: failover a b; web: failover a b"},
		"everywhere":          {fresh(serviceBlock("dns", `run = "everywhere"`)), "a dies", "dns: uninterrupted b"},
		"five members":        {newStandIn(t, "a b c w1 w2", "a", serviceBlock("db", dataBlock+"\nnodes = [\"a\", \"b\", \"c\"]")), "a and b die", "db: failover a c"},
	} {
		if got := results(mustPlay(t, c.live.input(), c.events, 5)); got != c.want {
			t.Errorf("%s, %s: got %q, want %q", name, c.events, got, c.want)
		}
	}
	if o := mustPlay(t, unready.input(), "a dies", 1).Services[0].Outcomes[0]; !o.Unhealthy {
		t.Errorf("no warning about a failover to an unhealthy node: %+v", o)
	}
}

// docs/benchmarks.md has medians of 248 to 256 ms for these faults.
func TestPlayPredictsTheMeasuredOutage(t *testing.T) {
	in := newStandIn(t, "a b w", "a", dbSpec).input()
	for _, events := range []string{"a dies", "isolate a", "a hangs"} {
		s := mustPlay(t, in, events, 30)
		o := s.Services[0].Outcomes[0]
		if d := o.Outage.MedianMs.D() - 252*time.Millisecond; o.Runs != 30 || d.Abs() > 20*time.Millisecond || o.Outage.MinMs >= o.Outage.MaxMs {
			t.Errorf("%s: %d runs with an outage of %+v", events, o.Runs, o.Outage)
		}
		if events == "a dies" && !reflect.DeepEqual(s, mustPlay(t, in, events, 30)) {
			t.Error("the same input gave another result")
		}
	}
}

func TestPlayRefusesAStatusThatItCannotReproduce(t *testing.T) {
	for events, want := range map[string]string{
		"w dies 1s":        "db is serving without the witness: false in the cluster, true in the simulation",
		"a dies 200ms":     "active node of db: none in the cluster, b in the simulation",
		"a dies w dies 1s": "cannot simulate without a quorum",
	} {
		_, err := Play(t.Context(), newStandIn(t, "a b w", "b", dbSpec).suffer(events).input(), PlayOptions{Events: "b dies", Runs: 3})
		if e := api.AsError(err); err == nil || !strings.Contains(e.What+e.Why, want) {
			t.Errorf("after %s: got %v, want %q", events, err, want)
		}
	}
}

func TestPlayRefusesDuringARewind(t *testing.T) {
	in := newStandIn(t, "a b w", "b", dbSpec).input()
	st, err := state.Restore(in.State)
	if err != nil {
		t.Fatal(err)
	}
	st.Services[0].Rewind = &state.RewindRecord{Request: state.RewindRequest{Number: 1, Node: 1}}
	in.State = st.Snapshot()
	if _, err := Play(t.Context(), in, PlayOptions{Events: "a dies", Runs: 1}); err == nil || !strings.Contains(api.AsError(err).Why, "db is being rewound") {
		t.Errorf("got %v", err)
	}
}

func TestPlayAppliesAnotherSpecFirst(t *testing.T) {
	in := newStandIn(t, "a b w", "w", dbSpec+serviceBlock("old", "")).input()
	in.Spec = compile(t, serviceBlock("db", dataBlock+"\nfailover = \"manual\"")+serviceBlock("new", `failback = "automatic"`))
	s, err := Play(t.Context(), in, PlayOptions{Events: "a dies", Runs: 3, Version: "1.1"})
	if err != nil {
		t.Fatal(err)
	}
	if got := results(s); got != "db: down; new: failover a b" {
		t.Errorf("got %q", got)
	}
	for _, want := range []string{"Automatic failback of new,", "hanode apply --plan", "different version of hanode on a, b, w"} {
		if !strings.Contains(strings.Join(s.NotCovered, "\n"), want) {
			t.Errorf("%q is missing in %q", want, s.NotCovered)
		}
	}
}

func TestPlayEndsWithItsContext(t *testing.T) {
	in := newStandIn(t, "a b w", "w", dbSpec).input()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Play(ctx, in, PlayOptions{Events: "a dies 29m", Runs: MaxRuns}); err == nil || api.AsError(err).Code != api.CodeTimeout {
		t.Errorf("got %v", err)
	}
}

// endsAfter is a context that ends when it has been asked a number of times, which is about once per simulated second.
type endsAfter struct {
	context.Context
	calls atomic.Int64
	err   error
}

func (c *endsAfter) Err() error {
	if c.calls.Add(-1) < 0 {
		return c.err
	}
	return nil
}

func TestPlayReportsTheRunsThatFinishedBeforeTheTimeout(t *testing.T) {
	in := newStandIn(t, "a b w", "w", dbSpec).input()
	play := func(calls int, end error) (*api.Simulation, error) {
		ctx := &endsAfter{Context: t.Context(), err: end}
		ctx.calls.Store(int64(calls))
		return Play(ctx, in, PlayOptions{Events: "a dies", Runs: MaxRuns})
	}
	severalRuns := 50 * runtime.GOMAXPROCS(0)
	s, err := play(severalRuns, context.DeadlineExceeded)
	if err != nil {
		t.Fatal(err)
	}
	counted := 0
	for _, o := range s.Services[0].Outcomes {
		counted += o.Runs
	}
	if s.Runs < 1 || s.Runs >= MaxRuns || s.RunsRequested != MaxRuns || counted != s.Runs || results(s) != "db: failover a b" {
		t.Errorf("%d of %d runs, with %d outcomes: %s", s.Runs, s.RunsRequested, counted, results(s))
	}
	if _, err := play(1, context.DeadlineExceeded); err == nil || api.AsError(err).Code != api.CodeTimeout || strings.Contains(api.AsError(err).Do, "--runs") {
		t.Errorf("without a finished run: got %v", err)
	}
	if _, err := play(severalRuns, context.Canceled); err == nil {
		t.Error("an interrupted simulation returned a result")
	}
}

func TestEventsAreReadAsPeopleTypeThem(t *testing.T) {
	l, err := load(newStandIn(t, "a b then w", "b", dbSpec+serviceBlock("then", "")).input())
	if err != nil {
		t.Fatal(err)
	}
	const cut = "0s network partition between a and b"
	for text, want := range map[string]string{
		"What if a dies and the witness is down?":  "0s w loses power; 10s a loses power",
		"a dies, 1s, witness is down":              "0s a loses power; 1s w loses power",
		"the active node CRASHES.":                 "0s a loses power",
		"standby hangs; wait 2 minutes; b is back": "0s b hangs; 2m0s b returns",
		"kill leader 1.5sec":                       "0s b loses power; 1.5s nothing else happens",
		"a and b lose power":                       "0s a loses power; 0s b loses power",
		"cut a b":                                  cut,
		"cut a from b":                             cut,
		"partition between a and b":                cut,
		"cut a b a is isolated 150 ms heal":        cut + "; 0s a is isolated; 150ms all network partitions end",
		"db crashes":                               "0s db fails on its active node, with no restarts left",
		"a dies, node then dies":                   "0s a loses power; 0s then loses power",
		"then fails":                               "error: then is both a member and a service",
		"":                                         "error: no event was given",
		"5s":                                       "error: no event was given",
		"x dies":                                   `error: "x" is not a member, a service or an event`,
		"a explodes":                               `error: cannot understand "a explodes"`,
		"a dies 5":                                 `error: "5" is not a member, a service or an event`,
		"cut a":                                    "error: the last event is incomplete",
		"cut a a":                                  "error: a network partition needs two different members",
		"db hangs":                                 "error: db is a service, and this event needs a member",
		"a returns":                                "error: a cannot return because it is running at that point",
		"a dies 20m 20m":                           "error: the durations add up to more than the limit of 30 minutes",
		"a dies, a dies":                           "error: a is already down at that point",
		"a dies -1s":                               "error: a duration cannot be negative",
		strings.Repeat("heal ", 201):               "error: too many events: the limit is 200",
	} {
		steps, err := parseEvents(text, l)
		var got []string
		for _, s := range steps {
			got = append(got, fmt.Sprint(s.at, " ", s.text))
		}
		if err != nil {
			got = []string{"error: " + api.AsError(err).What}
		}
		if strings.Join(got, "; ") != want {
			t.Errorf("%.40q: got %q, want %q", text, strings.Join(got, "; "), want)
		}
	}
}

// Any sequence of events must end in an outcome, never in a panic or a broken rule.
func TestPlaySurvivesRandomEvents(t *testing.T) {
	in := newStandIn(t, "a b w", "a", dbSpec+serviceBlock("web", "")).input()
	rng := rand.New(rand.NewPCG(24, 5))
	for range 50 {
		events, off, dead := "heal", map[string]bool{}, map[string]bool{}
		for range 12 {
			m := []string{"a", "b", "w"}[rng.IntN(3)]
			e := []string{m + " dies", m + " hangs", "isolate " + m, "cut a b", "cut b w", "heal", "db fails", "web fails", "40ms", "300ms", "2s"}[rng.IntN(11)]
			if off[m] && rng.IntN(2) == 0 {
				e, off[m] = m+" returns", false
				dead[m] = false
			} else if e == m+" dies" && dead[m] {
				continue // that is refused
			} else if e == m+" dies" || e == m+" hangs" {
				off[m], dead[m] = true, dead[m] || e == m+" dies"
			}
			events += ", " + e
		}
		mustPlay(t, in, events, 1)
	}
}
