package ticket

import (
	"hash/maphash"
	"os"
	"slices"
	"strings"
	"testing"
)

// The model of a group has one world of the model of a ticket for each of two services. Their queries are
// delivered and lost independently. Time and outages are common. An operator or a takeover may try to move
// any subset of the tickets, and only Group and Record.Needs stand in the way.

type groupWorld [2]world

type groupModel struct {
	model
	ways  map[uint64]origin
	queue []groupWorld
	at    uint64
	split uint64 // the first world in which both sites run a member

	joined bool // web has just joined the group at site A, in manual mode, and site B has not received that, or defers it (A6)
}

// known is the group as the log of a site has it.
func (m *groupModel) known(g *groupWorld, side int) Group {
	if m.joined && side == 1 {
		return g.tickets(side)[:1]
	}
	return g.tickets(side)
}

func (g *groupWorld) tickets(side int) Group {
	return Group{g[0].sites[side].log, g[1].sites[side].log}
}

func (g *groupWorld) runs(side int) bool {
	return g[0].sites[side].gates > present || g[1].sites[side].gates > present
}

func (m *groupModel) reach(g groupWorld, side int, what string) {
	allowed := [2]bool{m.known(&g, 0).Allows(theRun.Node), m.known(&g, 1).Allows(theRun.Node)}
	db, web := &g[0].sites[0], &g[1].sites[0]
	before := web.gates
	for i := range g {
		for s := range allowed { // a dropped service is not granted
			g[i].sites[s].dropped = !allowed[s] && !strings.Contains(m.plant, "A1")
		}
		m.settle(&g[i])
		g[i].sites[0].dropped, g[i].sites[1].dropped = false, false
	}
	if m.joined && new(Agreement).SharesDeadline("db") && !strings.Contains(m.plant, "A5") {
		if deadline := db.agent().Deadline(&db.view); deadline <= present {
			web.gates = before
		} else {
			web.gates = max(before, min(web.gates, deadline))
		}
	}
	key := maphash.Comparable(m.seed, g)
	if _, known := m.ways[key]; known {
		return
	}
	m.ways[key], m.queue = origin{m.at, step{side: uint8(side), what: what}}, append(m.queue, g)
	if g.runs(0) && g.runs(1) && m.split == 0 {
		m.split = key
	}
}

// both changes both worlds in the same way.
func (m *groupModel) both(g groupWorld, side int, what string, change func(*world)) {
	change(&g[0])
	change(&g[1])
	m.reach(g, side, what)
}

func (m *groupModel) next(g groupWorld) {
	m.both(g, 2, "time passes", (*world).tick)
	for side := range 2 {
		if s := g[0].sites[side]; s.off {
			m.both(g, side, "comes back", func(w *world) {
				w.sites[side].off = false
				w.sites[side].log.Restarted(theRun.Node)
			})
			continue
		}
		if g[0].left.outages > 0 {
			m.both(g, side, "goes off", func(w *world) {
				w.left.outages--
				w.sites[side] = modelSite{log: w.sites[side].log, off: true}
			})
		}
		m.single(g, 0, side)
		m.single(g, 1, side)
		for _, members := range [][]int{{0}, {1}, {0, 1}} {
			for _, op := range []Op{Give, TakeBack, Release, Inherit, Seize, Declare} {
				m.joint(g, side, op, members)
			}
		}
	}
}

// single takes the steps that concern one ticket.
func (m *groupModel) single(g groupWorld, i, side int) {
	s, name := g[i].sites[side], []string{" about db", " about web"}[i]
	ask := func(what string, toArbiter bool, q Question) {
		next := g
		for e := (exchange{stage: asked, side: uint8(side), toArbiter: toArbiter, sent: present, question: q}); e.stage != over; {
			e = m.advance(&next[i], e)
			m.reach(next, side, what+name)
		}
	}
	ask("asks the other site", false, s.agent().AskSite(&s.log))
	if s.log.Arbiter != "" {
		ask("asks the arbiter", true, s.agent().AskArbiter(&s.log, modelTime))
	}
	if next := g; s.holdsLock && s.log.Bars() {
		next[i].sites[side].holdsLock, next[i].sites[side].gates = false, 0
		m.reach(next, side, "shuts everything"+name)
	}
	for _, op := range []Op{Disarm, Bind, Arm, Abandon} {
		next := g
		switch {
		case op == Bind && g[i].left.binds == 0, op == Arm && !s.agent().MayArm(&s.log, s.gates), op == Abandon && g[i].register.Kept.Votes[side].Rev != s.log.Rev:
			continue
		case op == Bind:
			next[i].left.binds--
		}
		if m.commit(&next[i], uint8(side), Command{Op: op, Rev: s.log.Rev, By: theRun}) {
			m.reach(next, side, map[Op]string{Disarm: "disarms", Bind: "binds", Arm: "arms", Abandon: "abandons its vote"}[op]+name)
		}
	}
}

// joint tries one log entry with op for some members. Votes that it has got stay with the arbiter if the entry is refused.
func (m *groupModel) joint(g groupWorld, side int, op Op, members []int) {
	what := map[Op]string{Give: "gives", TakeBack: "takes back", Release: "releases", Inherit: "inherits", Seize: "seizes", Declare: "declares the other site off for"}[op]
	accepted := true
	known := m.known(&g, side)
	if slices.Max(members) >= len(known) {
		return
	}
	for i, r := range known {
		if !slices.Contains(members, i) {
			accepted = accepted && (!r.Needs(op) || strings.Contains(m.plant, "A2"))
			continue
		}
		what += []string{" db", " web"}[i]
		switch takes := op == Inherit || op == Seize || op == Declare; {
		case takes && r.NextTerm() > m.terms, op == Give && g[i].left.moves == 0, op == Inherit && r.Heir == "",
			op == Seize && (r.Phase != Away || r.Mode != Automatic), op == Declare && !g[i].sites[1-side].off:
			return
		}
	}
	if !accepted {
		return // the keeper asks for votes only for whole groups
	}
	for _, i := range members {
		if r := g[i].sites[side].log; op == Seize {
			accepted = g[i].register.Answer(present, r.Question(Vote)).Yes && accepted
		} else if op == Declare && r.Arbiter != "" {
			accepted = g[i].register.Answer(present, r.Question(DeclaredVote)).Yes && accepted
		}
	}
	m.reach(g, side, "asks for votes, and does not use them")
	for _, i := range members {
		r := g[i].sites[side].log
		c := Command{Op: op, Rev: r.Rev, By: theRun, Word: r.Word()}
		switch op {
		case Give:
			g[i].left.moves--
		case Release:
			c.Word.Heir = "c"
		}
		accepted = accepted && m.commit(&g[i], uint8(side), c)
	}
	if accepted {
		m.reach(g, side, what)
	}
}

// exploreGroup returns the number of worlds, and the shortest way to a split if there is one. plant names the rules to leave out.
func exploreGroup(s scene, joined bool, plant string) (worlds int, way []string) {
	m := &groupModel{model: model{scene: s, plant: plant, seed: maphash.MakeSeed()}, ways: map[uint64]origin{}, joined: joined}
	web := s
	if joined {
		web.mode = Manual
	}
	m.reach(groupWorld{s.first(), web.first()}, 0, "holds both tickets")
	for len(m.queue) > 0 && m.split == 0 {
		g := m.queue[0]
		m.queue, m.at = m.queue[1:], maphash.Comparable(m.seed, g)
		m.next(g)
	}
	for key := m.split; key != 0; key = m.ways[key].from {
		way = append(way, []string{"A: ", "B: ", ""}[m.ways[key].side]+m.ways[key].what)
	}
	slices.Reverse(way)
	return len(m.ways), way
}

func TestModelNeverSplitsAGroup(t *testing.T) {
	scenes := map[string]scene{
		"by command": {terms: 2, budget: budget{outages: 1, moves: 1}},
		"automatic":  {arbiter: true, mode: Automatic, terms: 1},
	}
	if os.Getenv("HANODE_MODEL") == "deep" {
		scenes["two outages"] = scene{terms: 3, budget: budget{outages: 2, moves: 1}}
		scenes["automatic, with an outage"] = scene{arbiter: true, mode: Automatic, terms: 1, budget: budget{outages: 1}}
		scenes["automatic, in both directions"] = scene{arbiter: true, mode: Automatic, terms: 2, budget: budget{binds: 1}}
	}
	for name, s := range scenes {
		t.Run(name, func(t *testing.T) {
			worlds, way := exploreGroup(s, false, "")
			if way != nil {
				t.Fatalf("the group is split:\n%s", strings.Join(way, "\n"))
			}
			t.Logf("never split in %d states", worlds)
			if _, way = exploreGroup(s, false, "without A1 and A2"); way == nil {
				t.Fatal("the model finds no split even without the rules for groups")
			}
			t.Log("without the rules: " + strings.Join(way, " / "))
		})
	}
}

func TestModelNeverSplitsAGroupThatOneSiteHasExtended(t *testing.T) {
	s := scene{arbiter: true, mode: Automatic, terms: 1, budget: budget{outages: 1}}
	if _, way := exploreGroup(s, true, ""); way != nil {
		t.Fatalf("the group is split:\n%s", strings.Join(way, "\n"))
	}
	if _, way := exploreGroup(s, true, "without A5"); way == nil {
		t.Fatal("the model finds no split even without A5")
	}
}
