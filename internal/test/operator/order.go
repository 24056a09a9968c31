package operator

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// command is a command that has a plan.
type command struct {
	on   *machine
	args []string

	promotes bool       // it may start the service on an older replica, within the loss that its plan states
	lossless bool       // the product has promised elsewhere that nothing is lost, whatever the plan says
	after    time.Time  // the product has promised elsewhere that older writes are not lost
	discards []*machine // it destroys the replicas on these machines, or removes them from the service
	removes  bool       // the latter
	confirm  bool       // confirm a discard if the plan asks for it
	gentle   bool       // never confirm a discard at random, and never run it against a refused plan
}

// verb is the name under which a command is counted.
func verb(args []string) string {
	if len(args) > 1 && slices.Contains([]string{"member", "site", "volume", "service", "rewind"}, args[0]) {
		return args[0] + " " + args[1]
	}
	return args[0]
}

// counted counts a command by its exit status, and reports whether it succeeded.
func (s *scenario) counted(verb string, exit int) bool {
	outcome := "failed"
	switch exit {
	case 0:
		outcome = "done"
	case exitRefused:
		outcome = "refused"
	}
	s.count(fmt.Sprintf("command: %s: %s", verb, outcome))
	return exit == 0
}

func (s *scenario) plan(c command) (p plan, asked time.Time, ok bool) {
	args := append(slices.Clip(c.args), "--plan")
	if res := s.show(c.on, args...); res.Exit != 0 {
		if res.Exit == exitUsage && strings.Contains(string(res.Stderr), "unknown flag") {
			s.must(fmt.Errorf("hanode %s: %s", strings.Join(args, " "), res.Stderr))
		}
		return p, asked, false
	}
	asked = time.Now()
	ok = s.ask(&p, c.on, args...)
	return p, asked, ok
}

// undrainNewer follows a plan's advice to make a newer replica usable, and reports whether there was any.
func (s *scenario) undrainNewer(on *machine, warnings []string) (advised bool) {
	for _, w := range warnings {
		if _, node, ok := strings.Cut(w, "(hanode member undrain "); ok && strings.Contains(w, "is newer") {
			s.counted("member undrain", s.show(on, "member", "undrain", strings.TrimSuffix(node, ")"), "--timeout", "10s").Exit)
			s.letRun(time.Second)
			advised = true
		}
	}
	return advised
}

// run shows the plan of a command, makes the declarations that it needs true, runs it, and checks what the plan claimed.
func (s *scenario) run(c command) bool {
	insist, confirm := s.chance(50) && !c.gentle, s.chance(30) && !c.gentle || c.confirm
	if c.on == nil || !c.on.running() {
		return false
	}
	name := verb(c.args)
	p, asked, planned := s.plan(c)
	if planned && len(p.VerifiedOff) > 0 && !slices.ContainsFunc(c.args, isDeclaration) {
		if !s.makeTrue(c, p.VerifiedOff) {
			return false
		}
		c.args = append(slices.Clip(c.args), declaration+"="+strings.Join(p.VerifiedOff, ","))
		p, asked, planned = s.plan(c)
	}
	if c.lossless && s.undrainNewer(c.on, p.Warnings) {
		p, asked, planned = s.plan(c)
	}
	if !planned && !insist {
		return s.counted(name, exitRefused)
	}
	args := append(slices.Clip(c.args), "--yes", "--timeout", "40s")
	confirm = confirm && len(p.Discard) > 0 && len(c.discards) > 0
	if confirm {
		args = append(args, discardFlag, service)
	}
	if confirm = confirm && !p.Risk.nothing(); confirm {
		s.writeOff(c.discards...)
	}
	var loss *statedLoss
	if c.promotes && !c.lossless && planned && !p.Risk.nothing() {
		loss = lossOf(name, p.Risk, asked, c.after)
		s.judge.losses = append(s.judge.losses, loss)
	}
	s.lastCommand = fmt.Sprintf("%s# hanode %s (plan: %+v)", c.on.name, strings.Join(args, " "), p.Risk)
	s.moveTried = s.moveTried || strings.HasPrefix(name, "site ") && name != "site claim" && name != "site remove"
	exit := s.show(c.on, args...).Exit
	s.changed = time.Now()
	if loss != nil && exit == exitRefused {
		loss.until = loss.from
	}
	done := s.counted(name, exit)
	switch {
	case !done:
	case confirm:
		s.count("confirmed discard: " + name)
		s.dataDestroyed = true
		s.writeOff(c.discards...)
	case loss != nil:
		s.count(claimStatedLoss)
	case planned && p.Risk.nothing():
		s.count(claimNothingAtRisk)
	}
	if done && !c.removes {
		s.overwritten = append(s.overwritten, c.discards...)
	}
	if done && c.removes {
		s.retire(c.discards)
	}
	if done && name == "recover" {
		s.afterRecover(c.on)
	}
	s.audit()
	return done
}

const (
	declaration = "--i-have-verified-off"
	discardFlag = "--discard"
)

func isDeclaration(arg string) bool { return strings.HasPrefix(arg, declaration) }

// lossOf translates a plan's risk into the writes that may be missing afterwards.
func lossOf(verb string, r risk, asked, promised time.Time) *statedLoss {
	l := &statedLoss{text: fmt.Sprintf("%s at %s: %+v", verb, clock(asked), r), from: asked, after: promised}
	if since := asked.Add(-millis(r.AgeMs)); r.AgeMs > 0 && verb != "recover" && since.After(l.after) { // recover states the age of the log
		l.after = since
	}
	if !r.Unknown {
		l.operations = r.Operations
	}
	return l
}

// retire checks that replicas which no longer belong to the service were not the last ones.
func (s *scenario) retire(machines []*machine) {
	rest := s.all(func(m *machine) bool { return m.replica() && !slices.Contains(machines, m) })
	want := s.judge.kept
	if !slices.ContainsFunc(machines, (*machine).running) {
		want = s.judge.owed // an unreachable node may have writes that a stated loss has given up
	}
	s.requireOn(rest, want, "are only on "+list(machines)+", which no longer belongs to the service")
	s.count(claimNotLast)
	s.writeOff(machines...)
	for _, m := range machines {
		m.retired = true
	}
}

// makeTrue powers off the members, sites or arbiter that a command declares off. It fails if the declaration cannot be true.
func (s *scenario) makeTrue(c command, parties []string) bool {
	off := s.all(func(m *machine) bool {
		return slices.Contains(parties, m.name) || slices.Contains(parties, m.site.name)
	})
	if slices.Contains(off, c.on) {
		return false
	}
	if verb(c.args) == "site claim" && (s.holder() != c.on.site || s.moveTried) && slices.ContainsFunc(off, func(m *machine) bool { return m.node() && !m.blank }) {
		s.note("the operator cannot declare that the other site has not taken the service")
		return false
	}
	if on := slices.DeleteFunc(off, func(m *machine) bool { return !m.host.Alive() }); len(on) > 0 {
		s.powerCut(on...)
		s.letRun(2 * time.Second)
	}
	return true
}

// afterRecover does what the manual asks for the other members of a cluster that has a new identity.
func (s *scenario) afterRecover(kept *machine) {
	for _, m := range s.membersAt(kept.site) {
		if m != kept {
			s.powerOff(m)
			s.eraseState(m)
			m.member = false
			s.rejoin = append(s.rejoin, m)
		}
	}
	s.step("the state directories of the other members of %s are erased", kept.site.name)
	s.linked = false
	s.letRun(2 * time.Second)
	s.awaitDaemon(kept)
}
