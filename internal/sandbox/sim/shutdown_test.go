package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
)

const modelService cluster.ServiceNo = 1

// shutdownModel checks S1 to S3 over the real cores. Every member receives SIGTERM, in a seeded order and with at most one fault.
// The simulator checks I1 to I3 meanwhile.
type shutdownModel struct {
	standIn
	plant, fault string
	healthy      bool // every tenure must end with a flush
	stopTime     time.Duration
	exitWithin   time.Duration

	owed     []uint64      // acknowledged writes whose loss no Grant has admitted
	promoted cluster.Epoch // the last Grant that was checked
	lossless bool          // it said that no write was lost
}

func (m *shutdownModel) since(t int64) time.Duration { return time.Duration(m.w.t - t) }

func oneOf[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

// checkGrants compares a promoted replica with what the Grants since the previous promotion have stated.
func (m *shutdownModel) checkGrants(h *host) {
	v := h.volume(modelService)
	m.lossless = true
	for _, d := range h.core.State().Decisions {
		if d.EpochTo > m.promoted && d.Lost != "" && d.Lost != "no acknowledged writes" {
			m.lossless = false
		}
	}
	if h.core.State().Service(modelService).Lock.Epoch < v.leads { // its log does not have the Grant yet
		m.lossless = m.lossless && m.newest().Decision(m.newest().Service(modelService).LastMove).Lost == "no acknowledged writes"
	}
	m.promoted = v.leads
	m.owed = slices.DeleteFunc(m.owed, func(id uint64) bool {
		lost := !slices.ContainsFunc(v.ops, func(o op) bool { return o.id == id })
		if lost && m.lossless {
			m.w.fail("S3: the Grant to %s denies the loss of write %d", h.name, id)
		}
		return lost
	})
}

// down ends a daemon. Most machines then lose power, without another sync.
func (m *shutdownModel) down(h *host) {
	m.newest()
	h.crash()
	h.snap, h.snapAt = m.live.snapshot, 0 // with a later snapshot, the simulator would open the replica before the run is admitted
	if !m.w.chance(4) {
		h.reboot()
	}
}

func (m *shutdownModel) start(h *host) {
	if !h.up {
		h.daemon = &exitingDaemon{shutdownModel: m, h: h}
		h.start()
	}
}

func terminate(h *host) { h.daemon.(*exitingDaemon).terminate() }

func (m *shutdownModel) runWhile(what string, still func() bool) {
	for began := m.w.t; still(); m.runFor(100 * time.Millisecond) {
		if m.since(began) > 5*time.Minute {
			m.w.fail("liveness: %s", what)
		}
	}
}

// inject schedules the fault within the period of the signals.
func (m *shutdownModel) inject(period time.Duration) {
	w := m.w
	h, at := w.pick(), w.between(0, period+m.stopTime)
	switch m.fault {
	case "member lost earlier":
		m.down(w.hosts[1+w.rng.IntN(len(w.hosts)-1)])
		m.runFor(w.between(time.Second, 7*time.Second))
	case "member returns":
		for _, h := range w.hosts {
			w.after(w.between(0, period), func() { m.start(h) })
		}
	case "switchover":
		w.after(w.between(0, period), func() {
			w.hosts[0].post(&decide.Order{Service: modelService, ID: 2, What: "switchover", By: "operator"})
		})
	case "power cut":
		w.after(at, func() { m.down(h) })
	case "stall":
		w.after(at, func() { h.pause(w.between(0, time.Second)) })
	case "partition":
		w.after(at, func() { m.block(h, 1) })
		w.after(at+w.between(0, 2*time.Second), func() { m.block(h, -1) })
	case "late frames":
		for i := range w.hosts {
			w.link(h.i, i).late, w.link(i, h.i).loss = 100, 100
		}
	case "hung flush":
		m.exitWithin = time.Hour // only the core's own bound applies
	}
}

func newShutdownModel(t *testing.T, r *rand.Rand, members, leader, service string) *shutdownModel {
	m := &shutdownModel{standIn: newStandIn(t, members, leader, serviceBlock("db", service)), promoted: 1}
	m.w.rng, m.w.o.Trace = r, *oneSeed != 0
	for _, h := range m.w.hosts {
		d := &exitingDaemon{shutdownModel: m, h: h}
		if h.daemon = d; d.serving() {
			d.write()
		}
	}
	return m
}

func runShutdown(t *testing.T, seed uint64, plant string) (m *shutdownModel, err error) {
	r := rand.New(rand.NewPCG(seed, 0x7465726d))
	members := oneOf(r, "a b w", "a b w", "a b c", "a b c w1 w2")
	body := fmt.Sprintf("witness_lost = %q\nvolume \"data\" {\npath = \"/srv/db\"\nmode = \"sync-on-fsync\"\nlayout = \"image\"\nsize = \"64MiB\"\n}",
		oneOf(r, "protect", "protect", "hold"))
	if strings.Contains(members, "c") && r.IntN(2) == 0 {
		body += "\nnodes = [\"a\", \"b\", \"c\"]"
	}
	m = newShutdownModel(t, r, members, oneOf(r, strings.Fields(members)...), body)
	m.plant = plant
	w := m.w
	if m.healthy = w.chance(2); m.healthy {
		m.fault = oneOf(r, "none", "member lost earlier", "member returns", "switchover")
	} else if m.fault = oneOf(r, "power cut", "stall", "partition", "late frames", "failed flush"); w.chance(30) {
		m.fault = "hung flush"
	}
	m.stopTime = w.between(0, oneOf(r, 50*time.Millisecond, time.Second, 3*time.Second))
	m.exitWithin = 3*m.stopTime + 30*time.Second
	period := oneOf(r, time.Millisecond, 300*time.Millisecond, time.Second, 3*time.Second, 12*time.Second)
	setting := fmt.Sprintf("members %s, signals within %v, fault: %s", members, period, m.fault)
	defer func() {
		switch v := recover().(type) {
		case nil:
		case violation:
			err = fmt.Errorf("%s (%s)", v.text, setting)
		default:
			panic(v)
		}
	}()
	if w.chance(2) {
		for i := range w.links {
			for j := range w.links[i] {
				w.link(i, j).delay = w.between(0, 25*time.Millisecond)
			}
		}
	}
	m.inject(period)
	for _, h := range w.hosts {
		w.after(w.between(0, period), func() { terminate(h) })
	}
	if m.runFor(period + m.stopTime); m.fault == "member returns" {
		m.runFor(w.between(0, 3*time.Second))
	}
	for _, h := range w.hosts {
		terminate(h)
	}
	m.runWhile("a member does not exit", func() bool { return slices.ContainsFunc(w.hosts, func(h *host) bool { return h.up }) })

	last, sticky := m.promoted, w.top[modelService].Sticky
	for _, h := range w.hosts {
		if sticky {
			h.reboot() // a sticky service needs an operator if only its holder has rebooted
		}
		m.start(h)
	}
	m.runWhile("the service does not start again", func() bool { return m.promoted == last })
	if m.fault == "none" && period == time.Millisecond && !m.lossless {
		w.fail("S3: the flush was not recorded")
	}
	return m, nil
}

func TestShutdownModel(t *testing.T) {
	first, n := uint64(1), seeds(t, 2000)
	if *oneSeed != 0 {
		first, n = *oneSeed, 1
	}
	each(first, n, func(seed uint64) bool {
		m, err := runShutdown(t, seed, "")
		if *oneSeed != 0 {
			fmt.Println(strings.Join(m.w.trace, "\n"))
		}
		if err != nil {
			t.Errorf("-seed=%d: %v", seed, err)
		}
		return err != nil
	})
}

// In this seed, a standby becomes the leader after the restart before its own Join is applied.
func TestALeaderGrantsNothingToItsOwnEarlierRun(t *testing.T) {
	if _, err := runShutdown(t, 6185, ""); err != nil {
		t.Error(err)
	}
}

// withOneNodeDown runs a scenario on three nodes, of which a is active, and c is down.
func withOneNodeDown(t *testing.T, leader string, scenario func(m *shutdownModel, a, b, c *host)) {
	defer func() {
		if v := recover(); v != nil {
			t.Fatal(v)
		}
	}()
	for seed := range uint64(30) {
		m := newShutdownModel(t, rand.New(rand.NewPCG(seed, 0)), "a b c", leader, dataBlock)
		m.healthy, m.stopTime, m.exitWithin = true, time.Second, 5*time.Second
		m.down(m.w.hosts[2])
		m.runFor(time.Second)
		scenario(m, m.w.hosts[0], m.w.hosts[1], m.w.hosts[2])
		m.runFor(7 * time.Second)
	}
}

func TestShutdownModelWaitsForTheTargetOfAHandover(t *testing.T) {
	withOneNodeDown(t, "a", func(m *shutdownModel, a, b, _ *host) {
		m.w.link(b.i, a.i).delay = 25 * time.Millisecond
		terminate(a)
		m.runFor(5 * time.Second)
		if st := m.newest(); !st.FlushedAtShutdown(st.Service(modelService)) {
			t.Fatal("the tenure on b has ended without a flush")
		}
	})
}

func TestShutdownModelWaitsForAVoterThatIsStarting(t *testing.T) {
	withOneNodeDown(t, "b", func(m *shutdownModel, _, b, c *host) {
		c.behind = m.w.t + int64(time.Second) // it is slow to catch up with the log
		m.start(c)
		m.runFor(m.w.between(0, 500*time.Millisecond))
		terminate(b)
	})
}

// These mistakes are in the modeled daemon. internal/test/mutation plants others in the core.
func TestShutdownModelFindsPlantedMistakes(t *testing.T) {
	for plant, want := range map[string]string{
		"flush-is-not-answered":  "has not exited",
		"witness-exits-at-once":  "without a flush",
		"error-is-ignored":       "denies the loss",
		"flush-does-not-sync":    "denies the loss",
		"writes-after-the-flush": "denies the loss",
	} {
		found := false
		for seed := uint64(1); seed < 200 && !found; seed++ {
			_, err := runShutdown(t, seed, plant)
			found = err != nil && strings.Contains(err.Error(), want)
		}
		if !found {
			t.Errorf("%s was not found", plant)
		}
	}
}
