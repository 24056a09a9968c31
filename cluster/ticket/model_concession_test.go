package ticket

// The model knows only whether a code is for the present run or for an earlier one.
const presentRun, earlierRun RunID = 1, 2

// concession is a person who carries a conceded term across a broken link, and uses it at any later time
// and any number of times, also after outages and failovers (T16).
func (m *model) concession(w world, side uint8) {
	s, other := &w.sites[side], &w.sites[1-side]
	var active Run
	if other.holdsLock && m.plant != "conceded-before-shut" {
		active = theRun
	}
	shown := other.log.Conceded(active)
	if m.plant == "conceded-before-release" && other.log.Phase == Leaving {
		shown = Concession{Term: other.log.Term + 1, Released: true}
	}
	m.try(&w, step{side, "is told the term that the other site concedes", ""}, w.left.carried > 0 && !other.off && shown.Term != 0, func(w *world) {
		w.left.carried--
		w.sites[side].conceded = Concession{shown.Term, shown.Released, presentRun}
	})
	r := s.view
	by := Claimant{Run: presentRun, NeverServed: !s.served}
	if m.plant == "code-outlives-its-run" {
		by.Run = s.conceded.For
	}
	usable := r.MayUse(s.conceded, by) || m.plant == "any-term-is-conceded"
	if s.conceded.Term == 0 || !usable || r.NextTerm() > m.terms {
		return
	}
	const what = "claims the conceded term"
	if r.Arbiter == "" {
		m.play(w, exchange{stage: proposed, side: side, command: Command{Op: Declare, Rev: r.Rev, By: theRun}}, what)
		return
	}
	m.play(w, exchange{stage: asked, side: side, toArbiter: true, conceded: true, sent: present, question: r.Question(DeclaredVote)}, what)
}

// afterOutage is the code that a person still has after an outage of the site.
func (c Concession) afterOutage() Concession {
	if c.Term != 0 {
		c.For = earlierRun
	}
	return c
}
