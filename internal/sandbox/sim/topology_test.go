package sim

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
)

// randomTopology returns a spec in which each service has its own list of nodes. Most have a load, and some have data or follow another.
func randomTopology(rng *rand.Rand, nodes, services int) string {
	text := "cluster {\nmax_failovers = 1000\n}\n"
	seen, previous := map[string]bool{}, ""
	for i := 0; i < services; {
		var names []string
		for _, n := range rng.Perm(nodes)[:2+rng.IntN(4)] {
			names = append(names, fmt.Sprintf("%q", fmt.Sprint("n", n+1)))
		}
		list, body := strings.Join(names, ", "), ""
		if seen[list] {
			continue
		}
		switch {
		case i%8 == 7: // it has the nodes of the service that it follows, and one more
			list, body = previous+`, "n`+fmt.Sprint(nodes)+`"`, fmt.Sprintf("requires = [\"s%d\"]", i-1)
			if strings.Count(list, fmt.Sprintf(`"n%d"`, nodes)) > 1 {
				list = previous
			}
		case i%3 == 0:
			body = fmt.Sprintf("load = %d\nvolume \"data\" {\npath = \"/srv/s%d\"\n}", 10+10*rng.IntN(3), i)
		case i%5 != 0:
			body = fmt.Sprintf("load = %d", 10+10*rng.IntN(6))
		}
		text += serviceBlock(fmt.Sprint("s", i), "nodes = ["+list+"]\n"+body)
		seen[list], previous = true, list
		i++
	}
	return text
}

func (s standIn) summary() decide.Summary {
	for _, h := range s.w.hosts {
		if h.up {
			return h.core.Summarize(h.now(), h.wall())
		}
	}
	panic("no member is running")
}

// activeNodes returns the node whose gate is open for each service.
func (s standIn) activeNodes() map[string]string {
	out, st := map[string]string{}, s.newest()
	for i := range st.Services {
		if v := &st.Services[i]; s.serving(v.No) {
			out[v.Name] = s.track(v.No).host.name
		}
	}
	return out
}

// diesAsForecast kills a member, and compares what becomes of each service with what the status said before. It returns how many
// services failed over and how many stayed down.
func (s standIn) diesAsForecast(member int) (moved, down int) {
	s.t.Helper()
	victim, before, summary := s.w.hosts[member].name, s.activeNodes(), s.summary()
	s.apply(step{verb: dies, member: member})
	s.runFor(2 * time.Second)
	after := s.activeNodes()
	for _, v := range summary.Services {
		want := before[v.Name]
		switch {
		case want == "":
			continue // it was down, and may find a node when others stop
		case want != victim:
		case v.Fate == plan.FateFailover:
			want = v.Outlook[strings.LastIndexByte(v.Outlook, ' ')+1:]
			moved++
		default:
			want = ""
			down++
		}
		if after[v.Name] != want {
			s.t.Errorf("%s died: %s was on %s with the outlook %q, and is now on %q", victim, v.Name, before[v.Name], v.Outlook, after[v.Name])
		}
	}
	return moved, down
}

// Every node of 16 fails in turn, and up to two others fail before it returns. Seven of them vote.
func TestStatusPredictsEachFailureOfSixteenNodes(t *testing.T) {
	const nodes = 16
	seeds, firsts := 1, 1
	if os.Getenv("HANODE_TOPOLOGIES") != "" {
		seeds, firsts = 2, nodes
	}
	var members string
	for i := range nodes {
		members += fmt.Sprint(" n", i+1)
	}
	var failures, moved, down int
	for seed := range uint64(seeds) {
		rng := rand.New(rand.NewPCG(seed, 16))
		s := newStandIn(t, members, "n1", randomTopology(rng, nodes, 40))
		for first := range firsts {
			victims := []int{first}
			for _, other := range rng.Perm(nodes - 1)[:1+rng.IntN(2)] {
				victims = append(victims, (first+1+other)%nodes)
			}
			for _, v := range victims {
				m, d := s.diesAsForecast(v)
				failures, moved, down = failures+1, moved+m, down+d
			}
			for _, v := range victims {
				s.apply(step{verb: returns, member: v})
			}
			if s.runFor(4 * time.Second); t.Failed() {
				t.Fatalf("seed %d, victims %v", seed, victims)
			}
		}
	}
	t.Logf("%d node failures: %d failovers and %d outages, all as forecast", failures, moved, down)
	if moved < failures {
		t.Errorf("only %d services failed over in %d failures", moved, failures)
	}
}

func TestTheWitnessIsMissedOnlyWithoutASpareVote(t *testing.T) {
	s := newStandIn(t, "a b c d w", "b", dbSpec)
	lose := func(verb verb, member int) *decide.ServiceSummary {
		s.apply(step{verb: verb, member: member})
		s.runFor(7 * time.Second)
		summary := s.summary()
		return findService(&summary, "db")
	}
	if db := lose(dies, 4); db.Sticky || db.Fate != plan.FateFailover {
		t.Fatalf("with four of five votes: %+v", db)
	}
	if db := lose(dies, 3); !db.Sticky || db.Fate != plan.FateDown {
		t.Fatalf("with three of five votes: %+v", db)
	}
	if db := lose(returns, 3); db.Sticky {
		t.Fatalf("with four votes again: %+v", db)
	}
	if moved, _ := s.diesAsForecast(0); moved != 1 {
		t.Error("the service did not fail over with three of five votes")
	}
}

func TestServicesAreSpreadByLoad(t *testing.T) {
	text := serviceBlock("busy", "nodes = [\"b\", \"a\"]\nload = 20")
	for i := range 4 {
		text += serviceBlock(fmt.Sprint("s", i), "nodes = [\"a\", \"b\", \"c\"]\nload = 20")
	}
	s := newStandIn(t, "a b c", "c", text)
	s.diesAsForecast(0)
	if got, want := fmt.Sprint(s.activeNodes()), "map[busy:b s0:c s1:b s2:c s3:b]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Without a witness, the third node has to lead, or the active node could not drop its standby from the in-sync set.
func TestANodeLeadsWhenItAloneReachesTheActiveNode(t *testing.T) {
	s := newStandIn(t, "a b c", "b", dbSpec)
	s.apply(step{verb: cuts, member: 0, other: 1})
	s.runFor(5 * time.Second)
	if db := s.newest().ServiceByName("db"); s.w.leader().name != "c" || db.Lock.InSync.Len() != 1 || s.activeNodes()["db"] != "a" {
		t.Errorf("the leader is %s, the in-sync set is %v, and the service is on %q", s.w.leader().name, db.Lock.InSync.List(), s.activeNodes()["db"])
	}
}
