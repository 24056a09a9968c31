package ticket

import (
	"hash/maphash"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// scene is where the model begins, and how far it goes.
type scene struct {
	arbiter bool
	mode    Mode
	terms   uint64 // the highest
	budget
}

var scenes = map[string]scene{
	"by order":                 {terms: 3, budget: budget{outages: 2, moves: 1, delays: 1}},
	"with an arbiter":          {arbiter: true, terms: 2, budget: budget{outages: 2, restarts: 1}},
	"arming":                   {arbiter: true, terms: 1, budget: budget{binds: 1, delays: 1}},
	"automatic":                {arbiter: true, mode: Automatic, terms: 2, budget: budget{outages: 1, restarts: 1, moves: 1}},
	"an old record":            {arbiter: true, mode: Automatic, terms: 2, budget: budget{outages: 1, restarts: 1, ghosts: 1}},
	"a new arbiter":            {terms: 2, budget: budget{outages: 1, seats: 2}},
	"a parting":                {terms: 2, budget: budget{outages: 2, partings: 1, delays: 1}},
	"a change of mind":         {terms: 1, budget: budget{outages: 1, partings: 3, delays: 1}},
	"a deletion":               {terms: 2, budget: budget{outages: 2, removals: 1}},
	"a broken link":            {terms: 3, budget: budget{moves: 2, outages: 1, carried: 1}},
	"a broken link, automatic": {arbiter: true, mode: Automatic, terms: 3, budget: budget{moves: 1, carried: 1}},
	"two concessions":          {arbiter: true, terms: 4, budget: budget{moves: 1, carried: 2}},
	"a restore":                {arbiter: true, terms: 1, budget: budget{outages: 1, binds: 1, ghosts: 1, restores: 1}},
}

// deepScenes are explored as well with HANODE_MODEL=deep.
var deepScenes = map[string]scene{
	"late declarations":       {arbiter: true, terms: 3, budget: budget{outages: 2, restarts: 1, delays: 1}},
	"late and automatic":      {arbiter: true, mode: Automatic, terms: 2, budget: budget{outages: 1, restarts: 1, delays: 1}},
	"arbiters change":         {arbiter: true, terms: 3, budget: budget{outages: 2, seats: 2, binds: 1}},
	"late concessions":        {terms: 3, budget: budget{moves: 2, carried: 1, delays: 1}},
	"concessions and outages": {arbiter: true, terms: 3, budget: budget{moves: 1, outages: 1, carried: 1}},
	"restores":                {arbiter: true, mode: Automatic, terms: 3, budget: budget{outages: 2, ghosts: 1, restores: 1}},
}

// plants are mistakes, each with the scene in which it must lead to two active sites.
var plants = map[string]string{
	"back-without-contact":      "by order",
	"ack-without-log":           "by order",
	"ack-before-shut":           "by order",
	"heir-needs-no-ack":         "by order",
	"takeover-at-any-revision":  "by order",
	"declared-without-arbiter":  "with an arbiter",
	"nonce-outlives-start":      "with an arbiter",
	"arm-with-open-gates":       "arming",
	"time-from-receipt":         "arming",
	"old-ack-counts":            "arming",
	"seize-although-manual":     "arming",
	"manual-without-ack":        "automatic",
	"vote-does-not-wait":        "automatic",
	"vote-not-kept":             "automatic",
	"vote-without-echo":         "automatic",
	"arbiter-without-agreement": "a new arbiter",
	"retire-without-word":       "a parting",
	"old-word-ends-ticket":      "a change of mind",
	"deletion-ends-ticket":      "a deletion",
	"conceded-before-release":   "a broken link",
	"any-term-is-conceded":      "a broken link",
	"return-needs-no-ack":       "by order",
	"code-outlives-its-run":     "a broken link",
	"conceded-before-shut":      "two concessions",
	"restore-trusts-backup":     "a restore",
}

func (s scene) first() world {
	w := world{left: s.budget, register: Register{Nonce: 1}}
	home := &w.sites[0].log
	home.Begin("B", cluster.SetOf(theRun.Node))
	if s.arbiter {
		home.Arbiter, home.Echo, home.Mode = "x", w.register.Nonce, s.mode
		w.register.Answer(present, new(Agent).AskArbiter(home, modelTime))
	}
	w.sites[1].log.BeginAway("A")
	w.sites[1].log.hear(home.Word(), true)
	return w
}

// step is how one world led to the next.
type step struct {
	side      uint8
	what, but string
}

// model explores all worlds of a scene, the nearest first. It knows a world by a hash of 64 bits.
type model struct {
	scene
	plant   string
	seed    maphash.Seed
	origins map[uint64]origin
	from    uint64
	current *world
	fresh   []*world
	scratch world
	broken  uint64 // the first world with two active sites
}

type origin struct {
	from uint64
	step
}

func (m *model) reach(w world, s step) {
	if m.settle(&w); w == *m.current {
		return
	}
	key := maphash.Comparable(m.seed, w)
	if _, known := m.origins[key]; known {
		return
	}
	kept := w
	m.origins[key], m.fresh = origin{m.from, s}, append(m.fresh, &kept)
	if w.twoActive() && m.broken == 0 {
		m.broken = key
	}
}

// explore returns the number of worlds, and the shortest way to two active sites if there is one.
func explore(s scene, plant string) (worlds int, way []string) {
	m := &model{scene: s, plant: plant, seed: maphash.MakeSeed(), origins: map[uint64]origin{}, current: new(world)}
	m.reach(s.first(), step{0, "holds the ticket", ""})
	for len(m.fresh) > 0 && m.broken == 0 {
		m.current, m.fresh[0], m.fresh = m.fresh[0], nil, m.fresh[1:]
		m.from = maphash.Comparable(m.seed, *m.current)
		m.next(*m.current)
	}
	for key := m.broken; key != 0; key = m.origins[key].from {
		o := m.origins[key]
		way = append(way, strings.TrimSuffix([]string{"A: ", "B: ", ""}[o.side]+o.what+"; "+o.but, "; "))
	}
	slices.Reverse(way)
	return len(m.origins), way
}

func exploreAll(t *testing.T, scenes map[string]scene) {
	for name, s := range scenes {
		t.Run(name, func(t *testing.T) {
			worlds, way := explore(s, "")
			if way != nil {
				t.Fatalf("two sites are active:\n%s", strings.Join(way, "\n"))
			}
			t.Logf("safe in all %d states", worlds)
		})
	}
}

func TestModelHasNoTwoActiveSites(t *testing.T) { exploreAll(t, scenes) }

func TestDeepModelHasNoTwoActiveSites(t *testing.T) {
	if os.Getenv("HANODE_MODEL") != "deep" {
		t.Skip("it takes minutes: set HANODE_MODEL=deep")
	}
	exploreAll(t, deepScenes)
}

func TestModelFindsThePlantedMistakes(t *testing.T) {
	for plant, name := range plants {
		t.Run(plant, func(t *testing.T) {
			worlds, way := explore(scenes[name], plant)
			if way == nil {
				t.Fatalf("not found in %d states", worlds)
			}
			t.Log(strings.Join(way, " / "))
		})
	}
}
