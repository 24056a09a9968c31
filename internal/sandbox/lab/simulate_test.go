package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// simulate returns the prediction for the lab's service. It repeats the command while the cluster is changing.
func (p *play) simulate(args ...string) api.SimulatedService {
	p.Helper()
	var out api.Simulation
	p.until("a simulation of "+strings.Join(args, " "), time.Minute, func() bool {
		b, err := p.command(p.ctx, p.askable()[0], append([]string{"simulate", "--json"}, args...)...)
		if err != nil {
			p.Log(err)
			return false
		}
		p.must(json.Unmarshal(b, &out))
		return true
	})
	return out.Services[0]
}

// TestSimulateOnARealCluster follows docs/guides/testing-failover.md.
func TestSimulateOnARealCluster(t *testing.T) {
	p := openCluster(t, 5*time.Minute, func(p *product) { p.profile, p.volume = "wan", true })
	p.start()
	want := func(v api.SimulatedService, result, active string) {
		t.Helper()
		if len(v.Outcomes) != 1 || v.Outcomes[0].Result != result || v.Outcomes[0].Active != active {
			t.Errorf("want %s on %q in every run, got %+v", result, active, v)
		}
	}
	want(p.simulate("--runs", "5", "active dies"), api.SimulatedFailover, p.standby)
	want(p.simulate("--runs", "5", "active dies", "witness is down"), api.SimulatedDown, "")
	text, err := p.command(p.ctx, nodeA, "simulate", "--runs", "5", p.active, "dies")
	p.check(err != nil || strings.Contains(string(text), "5 of 5 runs: fails over to "+p.standby), "unexpected output:\n%s", text)
	t.Logf("%v\n%s", err, text)

	file := filepath.Join(p.host(nodeA).Dir(), "manual.hcl")
	p.must(os.WriteFile(file, []byte(strings.Replace(p.spec(), "  vip ", "  failover = \"manual\"\n  vip ", 1)), 0o644))
	want(p.simulate("--runs", "5", "--spec", file, "active dies"), api.SimulatedDown, "")
	p.must(os.WriteFile(file, []byte("service {"), 0o644))
	p.refused(nodeA, api.ExitUsage, "manual.hcl", "simulate", "--spec", file, "a dies")

	p.must(p.host(p.active).Die(p.ctx))
	p.servedBy(p.standby, probe.Now(), time.Minute)
	want(p.simulate("--runs", "5", "active dies"), api.SimulatedDown, "")
	want(p.simulate("--runs", "5", p.active+" returns", "5s", "active dies"), api.SimulatedFailover, p.active)
}

// simulatedSituations are the situations of docs/protocol.md that events can express. A is the active node, and B the standby.
var simulatedSituations = []struct{ name, leader, events string }{
	{"a", "w", "A dies"},
	{"a-standby-leads", "B", "A dies"},
	{"b", "A", "A dies"},
	{"c-nodes", "B", "cut A B"},
	{"c-active-witness", "w", "cut A w"},
	{"c-standby-witness", "A", "cut B w"},
	{"c-then-death", "w", "cut A B, 5s, A dies"},
	{"c-race", "w", "cut A B, 150ms, A dies"},
	{"d", "w", "isolate A"},
	{"d-leader", "A", "isolate A"},
	{"e", "w", "w dies, 10s, B dies"},
	{"e-together", "A", "w dies, B dies"},
	{"e-active-dies", "A", "w dies, 10s, A dies, 1s, w returns"},
	{"g-flapping", "A", "cut A B, 3s, heal, 1s, cut A B, 3s, heal"},
	{"i", "A", "A hangs, 6s, A returns"},
	{"i-standby", "w", "B hangs, 6s, B returns"},
	{"l", "w", "B dies, 5s, A dies, 1s, B returns"},
	{"m", "A", "A dies, B dies, w dies, 1s, A returns, B returns, w returns"},
	{"service", "w", "echo fails"},
}

// openForSimulation opens a cluster for the tests of make test-simulate, and returns the value of RUNS.
func openForSimulation(t *testing.T, volume bool, probeEvery time.Duration) (*play, int) {
	runs, _ := strconv.Atoi(os.Getenv("HANODE_SIMULATE"))
	if runs == 0 {
		t.Skip("run by: make test-simulate")
	}
	p := openCluster(t, time.Hour, func(p *product) {
		p.profile, p.lease, p.volume, p.bed.every = cmp.Or(os.Getenv("HANODE_SIMULATE_PROFILE"), "fast"), 0, volume, probeEvery
	})
	p.start()
	return p, runs
}

// perform does in the lab what an event says.
func (p *play) perform(event string) {
	p.Helper()
	if d, err := time.ParseDuration(event); err == nil {
		p.wait(d)
		return
	}
	switch words := append(strings.Fields(event), ""); {
	case words[0] == "heal":
		p.must(p.bed.world.Heal(p.ctx))
	case words[0] == "cut":
		p.must(p.bed.world.Cut(p.ctx, words[1], words[2]))
	case words[0] == "isolate":
		p.must(p.bed.world.Isolate(p.ctx, words[1], pinnedOf(words[1])))
	case words[1] == "dies":
		p.must(p.host(words[0]).Die(p.ctx))
	case words[1] == "hangs":
		p.must(p.host(words[0]).Freeze(p.ctx))
	case words[1] == "returns" && p.host(words[0]).Alive():
		p.must(p.host(words[0]).Thaw(p.ctx))
	case words[1] == "returns":
		p.must(p.revive(p.ctx, words[0]))
	case words[1] == "fails":
		kill, s := Faults()[0], &scene{product: p.product, active: p.active}
		p.must(kill.prepare(p.ctx, s))
		p.must(kill.inject(p.ctx, s))
	default:
		p.Fatalf("the lab cannot perform %q", event)
	}
}

func TestSimulatePredictsTheLab(t *testing.T) {
	for _, x := range simulatedSituations {
		t.Run(x.name, func(t *testing.T) {
			p, _ := openForSimulation(t, !strings.Contains(x.events, "hangs"), 200*time.Millisecond) // a cgroup cannot freeze a process that waits for its frozen volume server
			roles := strings.NewReplacer("A", p.active, "B", p.standby)
			p.lead(roles.Replace(x.leader))
			events := strings.Split(roles.Replace(x.events), ", ")
			predicted := p.simulate(events...)
			for _, e := range events {
				p.perform(e)
			}
			p.wait(10 * time.Second)
			ctx, cancel := context.WithTimeout(p.ctx, 3*time.Second)
			defer cancel()
			answer, err := p.bed.coll.Await(ctx, client, probe.Now(), nil)
			got := api.SimulatedFailover
			switch {
			case err != nil:
				got = api.SimulatedDown
			case answer.Node == p.active && answer.Epoch == p.epoch:
				got = api.SimulatedUninterrupted
			case answer.Node == p.active:
				got = api.SimulatedRestarted
			}
			i := slices.IndexFunc(predicted.Outcomes, func(o api.SimulatedOutcome) bool { return o.Result == got })
			if i < 0 {
				t.Fatalf("%s: the result in the lab is %q, but the prediction was %+v", events, got, predicted.Outcomes)
			}
			t.Logf("%s: %s, as in %d of 100 runs", events, got, predicted.Outcomes[i].Runs)
		})
	}
}

// The targets are 5 s for the command and 25 ms for the error of the median. They need an idle machine.
func TestSimulatePredictsTheOutage(t *testing.T) {
	p, runs := openForSimulation(t, false, 10*time.Millisecond)
	began := time.Now()
	predicted := p.simulate("active dies").Outcomes[0].Outage.MedianMs.D()
	took := time.Since(began)
	var outages []time.Duration
	for range runs {
		p.start()
		p.must(p.host(p.active).Die(p.ctx))
		p.servedBy(p.standby, p.begin, takeoverTimeout())
		outages = append(outages, p.view(p.begin, probe.Now()).Outage)
		p.must(p.heal())
	}
	slices.Sort(outages)
	measured := outages[len(outages)/2]
	t.Logf("the simulation took %v and predicted a median of %v; the median of %d failovers is %v", took.Round(time.Millisecond), predicted, runs, measured.Round(time.Millisecond))
	p.check(took <= 5*time.Second, "the simulation took longer than 5 s")
	p.check((measured-predicted).Abs() <= 25*time.Millisecond, "the prediction is wrong by more than 25 ms")
}
