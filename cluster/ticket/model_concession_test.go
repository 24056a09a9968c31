package ticket

// concession is a person who carries a conceded term across a broken link, and uses it at any later time
// while the site keeps running (T16).
func (m *model) concession(w world, side uint8) {
	s, other := &w.sites[side], &w.sites[1-side]
	shown := other.log.Conceded()
	if m.plant == "conceded-before-release" && other.log.Phase == Leaving {
		shown = other.log.Term + 1
	}
	m.try(&w, step{side, "is told the term that the other site concedes", ""}, w.left.carried > 0 && !other.off && shown != 0, func(w *world) {
		w.left.carried--
		w.sites[side].conceded = shown
	})
	r := s.view
	usable := r.MayUse(s.conceded) || m.plant == "any-term-is-conceded"
	if s.conceded == 0 || !usable || r.NextTerm() > m.terms {
		return
	}
	const what = "claims the conceded term"
	if r.Arbiter == "" {
		m.play(w, exchange{stage: proposed, side: side, command: Command{Op: Declare, Rev: r.Rev, By: theRun}}, what)
		return
	}
	m.play(w, exchange{stage: asked, side: side, toArbiter: true, conceded: true, sent: present, question: r.Question(DeclaredVote)}, what)
}
