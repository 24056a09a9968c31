package ticket

// concession is a person who carries a conceded term across a broken link, and uses it at any later time
// while the site keeps running (T16). Once the site has served on it, the person may also repeat the
// command after an outage.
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
		w.sites[side].conceded = shown
	})
	r := s.view
	usable := r.MayUse(s.conceded, !s.served) || m.plant == "any-term-is-conceded" ||
		m.plant == "release-used-twice" && r.MayUse(Concession{Term: s.conceded.Term}, false)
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

// usedConcession is the concession that a person may still repeat after an outage of the site.
func (s *modelSite) usedConcession() Concession {
	if c := s.conceded; s.served && (s.log.Term > c.Term || s.log.Term == c.Term && c.Released) {
		return c
	}
	return Concession{}
}
