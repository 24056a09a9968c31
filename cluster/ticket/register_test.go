package ticket

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

// armed is an arbiter that has just acknowledged an automatic holder, and the records of both sites.
func armed() (g *Register, home, away Record) {
	w := scene{arbiter: true, mode: Automatic}.first()
	return &w.register, w.sites[0].log, w.sites[1].log
}

func TestTheArbiterDoubtsADeclarationAboutASiteThatItHears(t *testing.T) {
	g, _, away := armed()
	if a := g.Answer(present.Add(Silence-1), away.Question(DeclaredVote)); a.Yes || a.Wait != 1 {
		t.Errorf("while it hears the holder: %+v", a)
	}
	if a := g.Answer(present.Add(Silence), away.Question(DeclaredVote)); !a.Yes {
		t.Errorf("afterwards: %+v", a)
	}
}

func TestAShorterTimeoutAndARestartDoNotShortenTheWait(t *testing.T) {
	g, home, away := armed()
	g.Answer(present, new(Agent).AskArbiter(&home, time.Second))
	g = OpenRegister(g.Kept, present, 7)
	home.Echo = g.Nonce
	g.Answer(present, new(Agent).AskArbiter(&home, time.Second))
	due := present.Add(cluster.Wait(modelTime))
	if g.Answer(due-1, away.Question(Vote)).Yes || !g.Answer(due, away.Question(Vote)).Yes {
		t.Errorf("the vote is not due exactly at %d: %+v", due, g)
	}
}

func TestAnAbandonedVoteLetsTheHolderBackIn(t *testing.T) {
	g, home, away := armed()
	now, renewal := present.Add(time.Hour), new(Agent).AskArbiter(&home, modelTime)
	agent, q := &Agent{Self: theRun}, away.Question(Vote)
	agent.FromArbiter(now, now, &away, q, g.Answer(now, q))
	if g.Answer(now, renewal).Yes {
		t.Fatal("the holder is acknowledged after the vote")
	}
	away.Apply(agent.Tend(now.Add(VoteLasts), &away, Situation{}), Run{})
	g.Answer(now, away.Question(News))
	if !g.Answer(now, renewal).Yes || away.Apply(Command{Op: Seize, Rev: q.Rev, By: theRun}, Run{}) {
		t.Error("the holder stays out, or the vote can still be used")
	}
}

// The arbiter would vote against the old term, and the claim would serve without its time.
func TestAClaimIsRefusedOnceTheArbiterIsBack(t *testing.T) {
	_, home, _ := armed()
	claim := Command{Op: Declare, Rev: home.Rev, By: theRun}
	home.Apply(Command{Op: ArbiterAcked, Word: home.Word(), By: theRun, Nonce: 7}, Run{})
	if home.Apply(claim, Run{}) {
		t.Error("it was accepted")
	}
}

// Each site was declared off in its turn. The one that runs keeps the service, whatever the terms.
func TestASiteThatComesBackDoesNotDeposeTheOneThatRuns(t *testing.T) {
	for first := range uint8(2) {
		m, w := new(model), scene{}.first()
		for _, side := range []uint8{first, 1 - first} {
			m.commit(&w, side, Command{Op: Declare, Rev: w.sites[side].log.Rev, By: theRun})
		}
		w.sites[first].log.Restarted(theRun.Node)
		for _, side := range []uint8{first, 1 - first, first} {
			m.settle(&w)
			s := &w.sites[side]
			for e := (exchange{stage: asked, side: side, question: s.agent().AskSite(&s.view)}); e.stage != over; {
				e = m.advance(&w, e)
			}
		}
		if back, runs := w.sites[first].log, w.sites[1-first].log; back.Phase != Away || !runs.Allows(theRun.Node) {
			t.Errorf("the site that came back has %+v, the other one %+v", back, runs)
		}
	}
}
