package operator

import (
	"slices"
	"strings"
	"time"
)

// repair ends all faults, and follows the product's remedies and the manual. That has to lead to a running service
// whose replicas all follow, and which is protected if its site has enough members.
func (s *scenario) repair() {
	const attempts = 3 // a step can depend on a later one
	s.note("REPAIR")
	s.healNetwork()
	for attempt := 1; ; attempt++ {
		s.reconnect()
		up := s.bringUp()
		s.rebuild(up)
		if up {
			s.clearFailedStart(s.active())
		}
		if s.audit(); up && s.within(time.Duration(attempt)*patience/3, time.Second, func() bool { return s.unprotected() == "" }) {
			break
		}
		if attempt == attempts && !up {
			s.violated(noWayForward, "all faults have ended, but no remedy starts the service")
		} else if attempt == attempts {
			s.violated(notProtected, "all faults have ended and all remedies were tried, but %s", s.unprotected())
		}
	}
	s.count(claimProtected)
	s.overwritten = nil
	s.audit()
	s.auditSets()
	s.checkGroup()
}

// clearFailedStart follows the advice of the status after a fault has made a planned move fail on its target.
func (s *scenario) clearFailedStart(on *machine) {
	if sv, _, _ := s.status(on); slices.Contains(sv.ProtectionReasons, "start-failed") {
		s.show(on, "service", "clear", service, "--yes")
	}
}

// unprotected says what the service is missing, or returns "".
func (s *scenario) unprotected() string {
	if !s.serves(2 * time.Second) {
		return "the service is down"
	}
	if lagging := s.lagging(); len(lagging) > 0 {
		return "the replicas on " + list(lagging) + " do not follow"
	}
	if sv, _, _ := s.status(s.active()); sv.Protection != "protected" && len(s.membersAt(s.holder())) >= 3 {
		return "the service is " + sv.Protection
	}
	return ""
}

// reconnect brings back all members that still exist.
func (s *scenario) reconnect() {
	s.bootAll()
	for _, m := range s.all(func(m *machine) bool { return m.drained && m.member }) {
		m.drained = !s.within(15*time.Second, 2*time.Second, func() bool {
			on := s.console(m.site)
			return on == nil || s.counted("member undrain", s.show(on, "member", "undrain", m.name, "--timeout", "10s").Exit)
		})
	}
	s.rejoinMembers()
	if !s.linked && !s.siteLost(s.paris) && !s.siteLost(s.lyon) {
		s.relink()
	}
}

// rebuild replaces the machines, sites and replicas that were lost or removed.
func (s *scenario) rebuild(up bool) {
	s.bootAll() // a remedy may have needed machines to be off
	if up {
		s.recoverRemoteSite()
	}
	s.rejoinMembers()
	for _, m := range s.all(func(m *machine) bool { return m.member && m.blank }) {
		s.replace(m)
	}
	s.forgetStaleGuests()
	if s.siteLost(s.remote()) {
		s.rebuildSite(s.remote())
	}
	if !s.linked {
		s.relink()
	}
	for _, m := range s.all(func(m *machine) bool { return m.diskLost && m.replica() }) {
		s.repairVolume("replace", m, true)
	}
	if !up && len(s.judge.owed()) == 0 {
		s.recreate()
	}
	full := s.spec
	full.nodes, full.remote, full.remoteNodes = names(s.nodesAt(full.home)), s.linked, nil
	if len(full.nodes) > 0 && s.linked && (s.specText(full) != s.specText(s.spec) || s.specReverted()) {
		for range s.machines { // each refusal may name another node
			if s.apply(full, true) || !s.releaseAsAdvised(full) {
				break
			}
		}
	}
	if up && !s.within(12*time.Second, time.Second, s.healthy) { // a replica with unique data waits for the operator
		s.audit()
		for _, m := range s.lagging() {
			s.run(command{on: m, args: []string{"volume", "resync", service, "--node", m.name}, discards: []*machine{m}, gentle: true, confirm: true})
		}
	}
}

// specReverted reports whether a node has the alarm that asks to apply a lost change again.
func (s *scenario) specReverted() bool {
	return slices.ContainsFunc(s.all((*machine).node), func(m *machine) bool {
		return m.running() && strings.Contains(string(s.exec(m, "status", "--json").Stdout), `"spec-reverted"`)
	})
}

// recoverRemoteSite follows the refusal of "member replace" at a site that has lost its majority, and that the service has left.
func (s *scenario) recoverRemoteSite() {
	at := s.remote()
	if nodes := s.runningAt(at); len(nodes) > 0 && slices.ContainsFunc(s.membersAt(at), func(m *machine) bool { return m.blank }) {
		on := nodes[0]
		c := command{on: on, args: []string{"recover", "--keep", on.name}, gentle: true}
		s.awaitRecover(c)
		if _, quorum, _ := s.status(on); !quorum {
			s.run(c)
		}
	}
}

// recreate follows the refusal of "volume replace" and the manual after the loss of all replicas. The backup is empty.
func (s *scenario) recreate() {
	if local := s.spec; local.remote { // a service with a second site cannot be removed
		if local.remote = false; local.home != s.holder() { // only the owner can change the service
			local.home, local.nodes, local.remoteNodes = s.holder(), names(s.nodesAt(s.holder())), nil
		}
		far := s.nodesAt(s.other(local.home))
		if !s.run(command{on: s.console(local.home), args: []string{"apply", s.specFile(s.specText(local))}, discards: far, removes: true, gentle: true, confirm: true}) {
			return
		}
		s.spec = local
	}
	on, args := s.console(s.spec.home), []string{"apply", s.specFile(clusterBlock), "--remove", service, "--yes"}
	if hasGroup(s.Seed) {
		args = append(args, "--remove", frontEnd)
	}
	if on == nil || !s.counted("apply", s.show(on, args...).Exit) {
		return
	}
	s.letRun(noticeTime)
	for _, m := range s.runningAt(s.spec.home) {
		for i, name := range append([]string{"data"}, s.spec.extra...) {
			path := extraPrefix + name
			if i == 0 {
				path = volumePath
			}
			s.shell(m, `mkdir -p "$0"`, path)
			s.counted("volume adopt", s.show(m, "volume", "adopt", service+"/"+name, "--from", path, "--yes").Exit)
			if m.name != s.spec.nodes[0] {
				s.counted("volume release", s.show(m, "volume", "release", service+"/"+name, "--yes").Exit)
			}
		}
		m.diskLost = false
	}
	if s.apply(s.spec, true) {
		s.count("remedy: recreate the service")
	}
}

func (s *scenario) bootAll() {
	down := s.all(func(m *machine) bool { return m.member && !m.blank && !m.running() })
	s.powerOn(down...)
	for _, m := range down {
		s.awaitDaemon(m)
	}
	s.within(10*time.Second, time.Second, func() bool {
		return !slices.ContainsFunc(down, func(m *machine) bool {
			_, quorum, ok := s.status(m)
			return !m.witness && !(ok && quorum)
		})
	})
}

// siteLost reports whether no node of a site has a state directory.
func (s *scenario) siteLost(at *site) bool {
	return !slices.ContainsFunc(s.nodesAt(at), func(m *machine) bool { return !m.blank })
}

// rejoinMembers joins the former members of a recovered or restored cluster, with the data that they still have.
func (s *scenario) rejoinMembers() {
	s.rejoin = slices.DeleteFunc(s.rejoin, func(m *machine) bool {
		on := s.console(m.site)
		return on != nil && s.join(m, s.joinToken(on, m))
	})
}

func (s *scenario) relink() {
	for _, at := range []*site{s.paris, s.lyon} {
		s.run(command{on: s.console(at), args: []string{"site", "remove", s.other(at).name}, gentle: true})
	}
	s.within(15*time.Second, 3*time.Second, s.link)
	for _, at := range []*site{s.paris, s.lyon} { // one of them still knows the arbiter
		if on := s.console(at); s.linked && s.arbiter != nil && on != nil && s.show(on, "site", "arbiter", "join", "--timeout", "20s").Exit == 0 {
			break
		}
	}
}

// rebuildSite makes a new cluster on the empty machines of a lost site.
func (s *scenario) rebuildSite(at *site) {
	machines := s.nodesAt(at)
	if len(machines) == 0 {
		return
	}
	machines = append(machines, s.all(func(m *machine) bool { return m.site == at && m.member && m.witness })...)
	s.step("%s is built again", at.name)
	s.powerOff(machines...)
	for _, m := range machines {
		s.eraseState(m)
		m.diskLost = false
	}
	s.linked = false
	s.setUp("make the cluster "+at.name, func() bool { return s.found(machines) })
}
