package ticket

import (
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
)

// The model runs Record, Agent and Register themselves. A site is its log and one node, which
// stands for an unbroken chain of runs and serves whenever it may. Time moves in steps of the
// arbiter's wait, and a lease lasts two of them. Any message may be lost.

const (
	modelTime = 10 * time.Second
	present   = cluster.Instant(time.Hour)
)

var (
	timeStep = cluster.Wait(modelTime)
	theRun   = Run{Node: 1, Inc: 1}
)

// budget is how often each thing may still happen.
type budget struct {
	outages  uint8 // of a whole site
	restarts uint8 // of the arbiter
	delays   uint8 // a message or a command is held back, or a node stops learning its log
	ghosts   uint8 // a record is kept, for a second node that speaks by it ever after, or as a backup
	restores uint8 // from that backup
	moves    uint8 // planned
	binds    uint8
	carried  uint8 // a person reads a conceded term at one site, to use it at the other
	seats    uint8 // the arbiter is offered or withdrawn
	partings uint8 // the remote block is taken out or put back
	removals uint8 // a holder deletes the service, and applies it again without a remote block
}

type modelSite struct {
	log, view    Record
	permit       Permit
	gates        cluster.Instant
	off, lagging bool
	holdsLock    bool
	lacks        uint64     // as in Agent
	conceded     Concession // what a person has read at the other site
	kept
}

// kept is what a site has beside its record, also while it is off.
type kept struct {
	served  bool // since the ticket arrived; noted only in scenes with concessions
	gone    bool // it was declared off for good
	alone   bool // its spec names no other site
	dropped bool // its spec has no such service
}

// The stages of an exchange.
const (
	over = iota
	asked
	answered
	proposed
)

// exchange is a question, its answer, and the command that follows from it.
type exchange struct {
	stage     uint8
	side      uint8
	toArbiter bool
	conceded  bool // a DeclaredVote that rests on a conceded term
	orphan    bool // the run that asked has ended
	sent      cluster.Instant
	question  Question
	answer    Answer
	command   Command
}

type world struct {
	sites     [2]modelSite
	register  Register
	held      exchange
	ghost     Record
	ghostSide uint8
	left      budget
}

func (s *modelSite) agent() *Agent { return &Agent{Self: theRun, Permit: s.permit, lacks: s.lacks} }

func (w *world) twoActive() bool { return w.sites[0].gates > present && w.sites[1].gates > present }

// tick lets one step of time pass, by moving all instants back.
func (w *world) tick() {
	for _, at := range []*cluster.Instant{&w.register.Until, &w.sites[0].gates, &w.sites[1].gates, &w.sites[0].permit.Until, &w.sites[1].permit.Until} {
		if *at = at.Add(-timeStep); *at <= present {
			*at = 0
		}
	}
	w.held.sent = 0
}

// settle lets each node learn its log and serve, and gives equal worlds the same numbers.
func (m *model) settle(w *world) {
	for i := range w.sites {
		s := &w.sites[i]
		granted := !s.off && !s.dropped && !s.holdsLock && s.log.Allows(theRun.Node)
		if s.holdsLock = s.holdsLock || granted; granted || !s.lagging {
			s.view = s.log
		}
		s.served = m.carried > 0 && s.log.Holds() && (s.served || granted)
		a := s.agent()
		a.Follow(&s.view)
		if s.holdsLock && a.Deadline(&s.view) > present {
			s.gates = max(s.gates, min(a.Deadline(&s.view), present.Add(2*timeStep)))
		}
		if s.permit = (Permit{Term: a.Permit.Term, Until: a.Permit.Until}); s.permit.Until <= present {
			s.permit = Permit{}
		}
		if s.lacks < s.view.Rev {
			s.lacks = 0
		}
		revs := append(make([]*uint64, 0, 7), &s.lacks, &s.log.Rev, &s.view.Rev, &w.register.Kept.Votes[i].Rev)
		if int(w.held.side) == i {
			revs = append(revs, &w.held.question.Rev, &w.held.command.Rev)
		}
		if int(w.ghostSide) == i {
			revs = append(revs, &w.ghost.Rev)
		}
		rank(revs...)
	}
	rank(&w.register.Nonce, &w.sites[0].log.Echo, &w.sites[0].view.Echo, &w.sites[1].log.Echo, &w.sites[1].view.Echo,
		&w.ghost.Echo, &w.held.question.Echo, &w.held.answer.Nonce, &w.held.command.Nonce)
	w.register.LastAck = 0 // the arbiter's doubt about a fresh declaration is not needed for safety
}

// rank replaces numbers by their places in order. Zero stays zero.
func rank(numbers ...*uint64) {
	sorted := make([]uint64, 1, 10)
	for _, n := range numbers {
		if !slices.Contains(sorted, *n) {
			sorted = append(sorted, *n)
		}
	}
	slices.Sort(sorted)
	for _, n := range numbers {
		*n = uint64(slices.Index(sorted, *n))
	}
}

// commit applies a command to a site's log.
func (m *model) commit(w *world, side uint8, c Command) bool {
	s := &w.sites[side]
	var active Run
	if s.holdsLock && !(m.plant == "ack-before-shut" && c.Op == Acknowledge) {
		active = theRun
	}
	if m.plant == "takeover-at-any-revision" {
		c.Rev = s.log.Rev
	}
	if m.plant == "seize-although-manual" && c.Op == Seize {
		s.log.Mode, c.Rev = Automatic, s.log.Rev
	}
	returns := c.Op == Inherit && s.log.Phase == Released // T18
	if !s.log.Apply(c, active) {
		return false
	}
	switch {
	case c.Op == Retire && !s.alone: // the remote block is back
		s.log.Begin("other", cluster.SetOf(theRun.Node))
	case m.plant == "heir-needs-no-ack" && c.Op == Inherit, m.plant == "return-needs-no-ack" && returns:
		s.log.Sure = cluster.SetOf(theRun.Node)
	case m.plant == "manual-without-ack" && c.Op == Disarm:
		s.log.Mode = Manual
	case m.plant == "arbiter-without-agreement" && s.log.Seat == Offered:
		s.log.Seat = Agreed
	}
	return true
}

// advance takes an exchange to its next stage.
func (m *model) advance(w *world, e exchange) exchange {
	s, other := &w.sites[e.side], &w.sites[1-e.side]
	switch {
	case e.stage == asked && e.toArbiter:
		if m.plant == "vote-does-not-wait" && e.question.Want == Vote {
			w.register.Until = 0
		}
		if m.plant == "vote-without-echo" {
			w.register.Echoed = true
		}
		e.answer = w.register.Answer(present, e.question)
		if m.plant == "vote-not-kept" {
			w.register.Kept.Votes = [2]Ballot{}
		}
		e.orphan = e.orphan || e.question.Want == DeclaredVote && !other.off && !e.conceded // that declaration was false
	case e.stage == asked && !other.off:
		var c Command
		switch e.answer, c = other.view.Answer(e.question, theRun); {
		case c.Op == Nothing:
		case other.dropped:
			e.answer = Answer{Yes: true, Phase: None}
		case m.plant == "ack-without-log" || m.commit(w, 1-e.side, c):
			e.answer = Answer{Yes: true, Phase: Away}
		}
	case e.stage == answered:
		if c := m.conclude(s, e); c.Op != Nothing {
			return exchange{stage: proposed, side: e.side, command: c}
		}
		return exchange{}
	case e.stage == proposed:
		m.commit(w, e.side, e.command)
		return exchange{}
	default:
		return exchange{}
	}
	if e.stage = answered; e.orphan {
		return exchange{}
	}
	e.question = Question{Want: e.question.Want, Word: e.question.Word, Rev: e.question.Rev, Time: e.question.Time}
	e.answer.Due, e.answer.Voted = false, false
	return e
}

// conclude gives an answer to the run that asked.
func (m *model) conclude(s *modelSite, e exchange) Command {
	a := s.agent()
	switch {
	case !e.toArbiter:
		c := a.FromSite(present, &s.view, e.question, e.answer)
		s.lacks = a.lacks
		return c
	case e.answer.Yes && e.question.Want == Vote:
		return Command{Op: Seize, Rev: e.question.Rev, By: theRun}
	case e.answer.Yes && e.question.Want == DeclaredVote:
		return Command{Op: Declare, Rev: e.question.Rev, By: theRun}
	case m.plant == "time-from-receipt":
		e.sent = present
	case m.plant == "old-ack-counts":
		e.question.Word = s.view.Word()
	}
	c := a.FromArbiter(present, e.sent, &s.view, e.question, e.answer)
	s.permit = a.Permit
	return c
}

// play runs an exchange to its end. Before each stage it may be lost, or held back.
func (m *model) play(w world, e exchange, what string) {
	for side := e.side; e.stage != over; {
		if w.left.delays > 0 && w.held.stage == over && !e.orphan {
			late := w
			late.held = e
			late.left.delays--
			m.reach(late, step{side, what, [...]string{asked: "the question is late", answered: "the answer is late", proposed: "the command is late"}[e.stage]})
		}
		e = m.advance(&w, e)
		m.reach(w, step{side, what, [...]string{answered: "the answer is lost", proposed: "the command is lost"}[e.stage]})
	}
}

func (m *model) restartArbiter(w *world) {
	old := w.register
	w.left.restarts--
	w.register = *OpenRegister(old.Kept, present, old.Nonce+1)
	if m.plant == "nonce-outlives-start" {
		w.register.Nonce = old.Nonce
	}
}

// next reaches all worlds that may follow w.
func (m *model) next(w world) {
	m.try(&w, step{2, "time passes", ""}, true, (*world).tick)
	m.try(&w, step{2, "the arbiter starts again", ""}, w.left.restarts > 0, m.restartArbiter)
	if n := w; w.held.stage != over {
		n.held = exchange{}
		m.play(n, w.held, "what was late arrives")
	}
	if g, side := w.ghost, w.ghostSide; g.Phase != None {
		q := new(Agent).AskArbiter(&g, modelTime)
		m.play(w, exchange{stage: asked, side: side, orphan: true, question: q}, "asks the other site by an old record")
		if g.Arbiter != "" {
			m.play(w, exchange{stage: asked, side: side, orphan: true, toArbiter: true, question: q}, "asks the arbiter by an old record")
		}
		a, _ := g.Answer(Question{}, Run{})
		if !w.sites[1-side].off {
			m.play(w, exchange{stage: answered, side: 1 - side, answer: a}, "is answered by an old record")
		}
	}
	for side := range uint8(2) {
		if m.faults(w, side); !w.sites[side].off {
			m.deeds(w, side)
			m.parting(w, side)
			m.concession(w, side)
		}
	}
}

func (m *model) try(w *world, s step, possible bool, change func(*world)) {
	if possible {
		m.scratch = *w
		change(&m.scratch)
		m.reach(m.scratch, s)
	}
}

func (m *model) faults(w world, side uint8) {
	s := &w.sites[side]
	may := func(what string, possible bool, change func(*world, *modelSite)) {
		m.try(&w, step{side, what, ""}, possible, func(w *world) { change(w, &w.sites[side]) })
	}
	may("goes off", !s.off && w.left.outages > 0, func(w *world, s *modelSite) {
		w.left.outages--
		*s = modelSite{log: s.log, kept: s.kept, off: true, conceded: s.conceded.afterOutage()}
		if w.held.side == side && w.held.stage == asked {
			w.held.orphan = true
		} else if w.held.side == side && w.held.stage == answered {
			w.held = exchange{}
		}
	})
	start := func(w *world, s *modelSite) {
		if s.off = false; m.plant != "back-without-contact" {
			s.log.Restarted(theRun.Node)
		}
		if w.held.side == side && w.held.stage == proposed {
			w.held = exchange{} // the log refuses the commands of an earlier run
		}
	}
	may("comes back", s.off && !s.gone, start)
	may("is restored from the old record", s.off && !s.gone && w.left.restores > 0 && w.ghost.Phase != None && w.ghostSide == side, func(w *world, s *modelSite) {
		w.left.restores--
		if s.log, w.ghost = w.ghost, (Record{}); m.plant != "restore-trusts-backup" {
			s.log.Recover()
		}
		start(w, s)
	})
	may("keeps its record", w.left.ghosts > 0, func(w *world, s *modelSite) {
		w.left.ghosts--
		w.ghost, w.ghostSide = s.log, side
	})
	may("stops learning its log", !s.off && !s.lagging && w.left.delays > 0, func(w *world, s *modelSite) {
		w.left.delays--
		s.lagging = true
	})
	may("learns its log", s.lagging, func(_ *world, s *modelSite) { s.lagging = false })
	may("shuts everything", s.holdsLock && s.log.Bars(), func(_ *world, s *modelSite) { s.holdsLock, s.gates = false, 0 })
}

// deeds are what a node or its operator may begin, whether that is wise or not.
func (m *model) deeds(w world, side uint8) {
	s := &w.sites[side]
	r, a := s.view, s.agent()
	ask := func(what string, toArbiter bool, q Question) {
		m.play(w, exchange{stage: asked, side: side, toArbiter: toArbiter, sent: present, question: q}, what)
	}
	order := func(what string, op Op, word Word, budget *uint8) {
		c := a.worth(&r, Command{Op: op, Word: word})
		if shut := (Command{Op: op, Word: word, Rev: r.Rev, By: theRun}); r.changedBy(shut, Run{}) {
			c = shut
		}
		if c.Op != Nothing && *budget > 0 {
			*budget--
			m.play(w, exchange{stage: proposed, side: side, command: c}, what)
			*budget++
		}
	}
	free := uint8(1)
	ask("asks the other site", false, a.AskSite(&r))
	if r.Arbiter != "" {
		ask("asks the arbiter", true, a.AskArbiter(&r, modelTime))
	}
	order("gives", Give, Word{}, &w.left.moves)
	order("takes back", TakeBack, Word{}, &free)
	order("releases", Release, Word{Heir: "c"}, &free)
	order("binds", Bind, Word{}, &w.left.binds)
	order("disarms", Disarm, Word{}, &free)
	order("offers the arbiter", SetArbiter, Word{Arbiter: "x"}, &w.left.seats)
	order("withdraws the arbiter", SetArbiter, Word{}, &w.left.seats)
	if a.MayArm(&r, s.gates) || m.plant == "arm-with-open-gates" {
		order("arms", Arm, Word{}, &free)
	}
	if w.register.Kept.Votes[side].Rev == r.Rev {
		order("abandons its vote", Abandon, Word{}, &free)
	}
	if r.NextTerm() > m.terms {
		return
	}
	if r.Heir != "" {
		order("inherits", Inherit, r.Word(), &free)
	}
	if r.Phase == Away && r.Mode == Automatic {
		ask("asks for a vote", true, r.Question(Vote))
	}
	switch {
	case !w.sites[1-side].off:
	case r.Arbiter == "" || m.plant == "declared-without-arbiter":
		order("declares the other site off", Declare, Word{}, &free)
	default:
		ask("declares the other site off", true, r.Question(DeclaredVote))
		if w.left.restarts > 0 {
			m.restartArbiter(&w)
			order("declares the other site and the arbiter off", Declare, Word{}, &free)
		}
	}
}
