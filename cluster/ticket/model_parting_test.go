package ticket

// parting is what leads to the end of a ticket (T14). A site reads the other one's spec and changes its own in one step.
func (m *model) parting(w world, side uint8) {
	if m.partings+m.removals == 0 {
		return
	}
	s, other := &w.sites[side], &w.sites[1-side]
	may := func(what string, possible bool, change func(*world, *modelSite)) {
		m.try(&w, step{side, what, ""}, possible, func(w *world) { change(w, &w.sites[side]) })
	}
	may("takes the remote block out, or puts it back", w.left.partings > 0 && !s.dropped && !s.log.Elsewhere(), func(w *world, s *modelSite) {
		w.left.partings--
		if s.alone = !s.alone; m.plant != "old-word-ends-ticket" {
			s.log.Reconsider()
		}
		if !s.alone && s.log.Phase == None {
			s.log.Begin("other", s.log.Sure.With(theRun.Node))
		}
	})
	may("deletes the service and applies it alone", w.left.removals > 0 && s.log.Holds(), func(w *world, s *modelSite) {
		w.left.removals--
		s.log.Reconsider()
		if s.alone = true; m.plant == "deletion-ends-ticket" {
			s.log.End()
		}
		s.log.BeginAlone()
	})
	may("drops the service", !other.off && other.alone && s.log.Elsewhere() && !s.holdsLock, func(_ *world, s *modelSite) {
		s.log.End()
		s.dropped, s.alone = true, false
	})
	may("copies the service", s.dropped && !other.off && !other.alone && other.log.Holds() && other.log.Sure != 0, func(_ *world, s *modelSite) {
		s.log.BeginAway("other")
		s.dropped = false
	})
	if !s.alone || !s.view.Holds() {
		return
	}
	r, a := s.view, s.agent()
	retire := func(w world, c Command, what string) {
		if c.Op == Retire {
			m.play(w, exchange{stage: proposed, side: side, command: c}, what)
		}
	}
	retire(w, a.Tend(present, &r, Situation{OneSite: true, Arbiter: r.Arbiter}), "ends the ticket on the other site's word")
	a.Site = Heard{At: present} // a node there has said that it lacks the service
	m.play(w, exchange{stage: asked, side: side, question: a.AskSite(&r)}, "asks the other site's log")
	if m.plant == "retire-without-word" {
		retire(w, a.worth(&r, Command{Op: Retire}), "ends the ticket although the other site is silent")
	}
	if other.off && !other.gone {
		other.gone = true
		retire(w, a.worth(&r, Command{Op: Retire}), "declares the other site off for good")
	}
}
