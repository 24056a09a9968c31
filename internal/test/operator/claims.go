package operator

import (
	"slices"
	"strings"
	"time"
)

// The claims that the judge checks, as they are counted.
const (
	claimTakeover      = "claim: the standby takes over"
	claimSiteFailover  = "claim: the remote site can take over"
	claimResync        = "claim: a replica stays usable during its resync"
	claimRemedy        = "claim: the remedy works"
	claimStatedLoss    = "claim: the stated loss covers the real one"
	claimNothingAtRisk = `claim: "At risk: nothing"`
	claimNotLast       = "claim: a removed replica was not the last one"
	claimCompleteStart = "claim: a start of the service has every write that no stated loss covers"
	claimOnDisk        = "claim: every acknowledged write is on a disk"
)

// noticeTime is how long the product has to notice a fault before its claims count.
const noticeTime = 6 * time.Second

// serves waits for a write that begins after this call. It closes the stated losses: they applied to this start at most.
func (s *scenario) serves(within time.Duration) bool {
	since := time.Now()
	if !s.within(within, writeEvery, func() bool {
		s.readAcks()
		return len(s.judge.runs) > 0 && s.judge.current().last().Began.After(since)
	}) {
		return false
	}
	s.judge.endRewinds(time.Now())
	for _, l := range s.judge.losses {
		if l.until.IsZero() && (l.maxLoss == 0 || !s.faulty()) {
			l.until = time.Now()
		}
	}
	return true
}

func (s *scenario) letNotice() { s.letRun(time.Until(s.changed.Add(noticeTime))) }

// checkTakeover powers the active off if status says that a standby takes over.
func (s *scenario) checkTakeover() {
	if s.letNotice(); !s.serves(3 * time.Second) {
		return
	}
	active := s.active()
	on := s.console(active.site)
	sv, _, ok := s.status(on)
	heir, announced := sv.failoverTarget()
	if !ok || sv.Active != active.name || !announced && sv.Protection != "protected" {
		return
	}
	if !announced {
		heir = sv.Standby
	}
	s.show(on, "status")
	s.powerCut(active)
	if !s.serves(patience) {
		s.violated(noTakeover, "%s said %q and %s, but the service is down %v after %s was powered off", on.name, sv.IfActiveFails, sv.Protection, patience, active.name)
	}
	if now := s.active(); now.name != heir {
		s.violated(noTakeover, "%s said %q, but %s took over", on.name, sv.IfActiveFails, now.name)
	}
	if announced {
		s.count(claimTakeover)
	} else {
		s.count("claim: a protected service fails over, although status announced no failover")
	}
}

// remoteUsable reports whether "site status" says that the remote site can take over, and which writes it would have.
func (s *scenario) remoteUsable() (completeUntil time.Time, usable bool) {
	far := s.remote()
	on := s.console(pick(s, []*site{far, far, s.holder()}))
	var st siteStatus
	asked := time.Now()
	if on == nil || !s.ask(&st, on, "site", "status") || len(st.Services) == 0 || st.Services[0].State != map[bool]string{true: "away", false: "here"}[on.site == far] {
		return completeUntil, false
	}
	for _, c := range st.Copies {
		if m := s.machine(c.Node); m != nil && m.site == far && m.running() && c.Unable == "" && (c.State == "follows" || st.Services[0].LossMs >= 0) {
			usable = true
		}
	}
	if usable {
		s.show(on, "site", "status")
	}
	if st.Services[0].LossMs >= 0 {
		completeUntil = asked.Add(-millis(st.Services[0].LossMs))
	}
	return completeUntil, usable
}

// checkSiteFailover powers the serving site off if "site status" says that the other one can take over.
func (s *scenario) checkSiteFailover() {
	if s.letNotice(); s.stopped {
		return
	}
	if completeUntil, usable := s.remoteUsable(); usable {
		s.requireSiteFailover(completeUntil)
		s.count(claimSiteFailover)
	}
}

func (s *scenario) requireSiteFailover(completeUntil time.Time) {
	lost, far := s.holder(), s.remote()
	s.powerCut(s.membersAt(lost)...)
	s.letRun(2 * time.Second)
	if !s.within(patience, time.Second, func() bool {
		s.run(command{on: s.console(far), args: []string{"site", "failover", service}, promotes: true, after: completeUntil, gentle: true})
		return s.serves(5 * time.Second)
	}) {
		s.violated(noSiteFailover, "%s had a usable replica, but does not serve %v after %s was powered off", far.name, patience, lost.name)
	}
}

// findRemedy asks the running nodes for a remedy. During a partition, nodes that cannot know better are asked last.
func (s *scenario) findRemedy(complete []*machine) (*remedy, *machine) {
	nodes := s.all(func(m *machine) bool { return m.node() && m.running() })
	if first := pick(s, nodes); first != nil {
		nodes = append([]*machine{first}, nodes...)
	}
	if s.partitioned && len(complete) > 0 {
		nodes = complete
	}
	for _, m := range nodes {
		if sv, _, _ := s.status(m); sv.Remedy != nil {
			return sv.Remedy, m
		}
	}
	return nil, nil
}

// undrainAsAdvised undrains the nodes whose status names that command.
func (s *scenario) undrainAsAdvised(nodes []*machine) {
	for _, m := range nodes {
		if m.drained && strings.Contains(unwrap(string(s.show(m, "status").Stdout)), "(hanode member undrain "+m.name+")") {
			m.drained = !s.counted("member undrain", s.show(m, "member", "undrain", m.name, "--timeout", "10s").Exit)
		}
	}
}

// bringUp runs the remedies that status names until the service is up, and reports whether it is.
// If a running node has complete data, that has to succeed, and without loss.
func (s *scenario) bringUp() bool {
	const mostRemedies = 4
	remedies, deadline := 0, time.Now().Add(patience)
	if slices.ContainsFunc(s.all((*machine).node), func(m *machine) bool { _, quorum, ok := s.status(m); return ok && !quorum }) {
		deadline = deadline.Add(patience / 2) // recover is offered after a minute without quorum
	}
	var complete []*machine
	var tried []string
	excused := false
	for !s.serves(max(2*time.Second, time.Until(s.changed.Add(noticeTime)))) {
		if s.stopped {
			s.startService()
		}
		complete = s.all(func(m *machine) bool { return m.running() && s.complete(m) })
		required := !excused && (len(complete) > 0 || !s.faulty() && !s.dataDestroyed)
		if time.Now().After(deadline) || remedies > mostRemedies {
			if required {
				s.violated(noWayForward, "the service stays down; running nodes with complete data: %v; remedies tried: %q", names(complete), slices.Compact(tried))
			}
			return false
		}
		// After an interrupted rewind, only the writes that both outcomes share are owed. A lagging replica can have those and neither outcome.
		whole := slices.DeleteFunc(slices.Clone(complete), func(m *machine) bool {
			return len(absentFrom([]*machine{m}, s.judge.present())) > 0 && !s.judge.isRewound(writesInTrees(m))
		})
		if len(whole) > 0 {
			complete = whole
		}
		r, from := s.findRemedy(complete)
		if r == nil {
			if !required && time.Until(deadline) < patience*3/4 {
				return false
			}
			s.undrainAsAdvised(complete)
			continue
		}
		c := command{on: s.machine(r.Node), args: r.Command[1:], promotes: true, lossless: !r.CanLoseData || len(whole) > 0, gentle: true}
		line := r.Node + "# " + strings.Join(r.Command, " ")
		if !slices.Contains(tried, line) {
			s.show(from, "status")
			s.note("%s names a remedy: %+v; complete data are on %v", from.name, *r, names(complete))
			if verb(c.args) == "recover" {
				deadline = deadline.Add(patience)
			}
		}
		tried = append(tried, line)
		if c.on == nil {
			continue
		}
		if !s.makeTrue(c, r.VerifyOff) {
			excused = s.faulty()
			continue
		}
		if s.runRemedy(c) {
			remedies, deadline = remedies+1, time.Now().Add(patience)
			s.count("remedy: " + verb(c.args))
		}
	}
	if remedies > 0 {
		s.count(claimRemedy)
	}
	return true
}

func (s *scenario) runRemedy(c command) bool {
	if verb(c.args) == "recover" && c.on.running() {
		s.awaitRecover(c)
	}
	return s.run(c)
}
