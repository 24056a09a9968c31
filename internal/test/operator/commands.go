package operator

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// action is something that the operator tries. It chooses its own targets, and does nothing where it has none.
type action func(*scenario)

// anyAction leaves out the actions that need a situation of their own.
var anyAction = []action{
	(*scenario).removeMember, (*scenario).replaceMember, (*scenario).leave, (*scenario).addNode, (*scenario).drain,
	(*scenario).switchover, (*scenario).force, (*scenario).replaceVolume, (*scenario).resyncVolume, (*scenario).stopOrStart,
	(*scenario).siteSwitchover, (*scenario).siteFailback, (*scenario).siteFailover, (*scenario).siteClaim, (*scenario).removeSite,
	(*scenario).changeNodes, (*scenario).changeRemote,
}

// target chooses a node. It prefers the most dangerous one: the node with the newest data.
func (s *scenario) target(among []*machine) *machine {
	m := pick(s, among)
	if s.chance(70) && m != nil {
		s.readAcks()
		for _, other := range among {
			if s.lacks(other) < s.lacks(m) {
				m = other
			}
		}
	}
	return m
}

// removable lists the nodes that are not the only node of their site.
func (s *scenario) removable() []*machine {
	return s.all(func(m *machine) bool { return m.node() && len(s.nodesAt(m.site)) > 1 })
}

// neighbor chooses another node of a machine's site to type on.
func (s *scenario) neighbor(m *machine) *machine {
	return pick(s, slices.DeleteFunc(s.runningAt(m.site), func(n *machine) bool { return n == m }))
}

func (s *scenario) removeMember() { s.remove(s.target(s.removable())) }

func (s *scenario) remove(m *machine) {
	if m != nil && s.run(command{on: s.neighbor(m), args: []string{"member", "remove", m.name}, discards: []*machine{m}, removes: true}) {
		s.decommission(m)
	}
}

func (s *scenario) leave() {
	m := s.target(s.removable())
	if m != nil && s.run(command{on: m, args: []string{"leave"}, discards: []*machine{m}, removes: true}) {
		s.decommission(m)
	}
}

// decommission erases a machine that is no longer a member.
func (s *scenario) decommission(m *machine) {
	s.step("%s is switched off and erased", m.name)
	s.powerOff(m)
	s.eraseData(m)
	s.eraseState(m)
	m.member, m.diskLost = false, false
	s.forgetGuest(m)
}

func (s *scenario) forgetGuest(m *machine) {
	if s.linked && !m.witness &&
		!s.run(command{on: s.console(s.other(m.site)), args: []string{"site", "remove", m.site.name, "--guest", m.name}, discards: []*machine{m}, gentle: true, confirm: true}) {
		s.staleGuests = append(s.staleGuests, m)
	}
}

// forgetStaleGuests repeats that step of the manual. The new node may have data by now, so no discard is confirmed.
func (s *scenario) forgetStaleGuests() {
	s.staleGuests = slices.DeleteFunc(s.staleGuests, func(m *machine) bool {
		return !s.linked || s.run(command{on: s.console(s.other(m.site)), args: []string{"site", "remove", m.site.name, "--guest", m.name}, gentle: true})
	})
}

func (s *scenario) replaceMember() { s.replace(s.target(s.removable())) }

// replace puts a new machine in the place of a member. The old one is erased once the product has issued the token.
func (s *scenario) replace(m *machine) {
	if m == nil {
		return
	}
	c := command{on: s.neighbor(m), args: []string{"member", "replace", m.name}}
	if c.on == nil {
		return
	}
	p, _, _ := s.plan(c)
	args := append(c.args, "--yes", "--timeout", "20s")
	if m.blank && len(p.Discard) > 0 {
		args = append(args, discardFlag, service) // the machine is lost already
	}
	token := s.token(c.on, args...)
	if token == "" {
		s.counted("member replace", exitRefused)
		return
	}
	s.counted("member replace", 0)
	s.lastCommand = c.on.name + "# hanode " + strings.Join(args, " ")
	s.step("%s is replaced by an empty machine", m.name)
	s.retire([]*machine{m})
	s.powerOff(m)
	s.eraseData(m)
	s.eraseState(m)
	m.diskLost = false
	if s.join(m, token) {
		s.forgetGuest(m)
	}
}

// addNode joins a new node, and gives it a replica. Five nodes are the most.
func (s *scenario) addNode() {
	on := s.console(s.spec.home)
	if on == nil || s.machine("f") != nil || len(s.all((*machine).node)) >= 5 {
		return
	}
	m := s.addMachine("f", on.site, false)
	if s.join(m, s.joinToken(on, m)) {
		next := s.spec
		next.nodes = append(slices.Clip(next.nodes), m.name)
		s.apply(next, false)
	}
}

func (s *scenario) drain() {
	if m := s.target(s.all((*machine).node)); m != nil {
		m.drained = true // even a failed command may leave it so
		s.run(command{on: s.console(m.site), args: []string{"member", "drain", m.name}})
	}
}

func (s *scenario) standbys() []*machine {
	active := s.active()
	return s.all(func(m *machine) bool { return m.site == active.site && m.replica() && m != active })
}

func (s *scenario) switchover() {
	if to := pick(s, s.standbys()); to != nil {
		s.run(command{on: s.console(to.site), args: []string{"switchover", service, "--to", to.name}})
	}
}

func (s *scenario) force() {
	to := pick(s, slices.DeleteFunc(s.standbys(), func(m *machine) bool { return !m.running() }))
	if to != nil && s.run(command{on: to, args: []string{"force", service, "--to", to.name, "--accept-loss"}, promotes: true}) {
		s.serves(20 * time.Second)
		s.letRun(5 * time.Second) // the other replicas meet the new active
	}
}

func (s *scenario) replaceVolume() {
	s.repairVolume("replace", s.target(s.all((*machine).replica)), false)
}
func (s *scenario) resyncVolume() {
	s.repairVolume("resync", s.target(s.all((*machine).replica)), false)
}

func (s *scenario) repairVolume(how string, m *machine, gentle bool) {
	if m != nil && s.run(command{on: m, args: []string{"volume", how, service, "--node", m.name}, discards: []*machine{m}, gentle: gentle}) && how == "replace" {
		m.diskLost = false
	}
}

func (s *scenario) stopOrStart() {
	if s.stopped {
		s.startService()
		return
	}
	s.stopped = true // even a failed command may take effect
	s.run(command{on: s.console(s.holder()), args: []string{"service", "stop", service}})
}

// startService ends a stop. A stop counts at one site, and the service may have moved since.
func (s *scenario) startService() {
	s.stopped = false
	for _, at := range []*site{s.paris, s.lyon} {
		on := s.console(at)
		if on == nil {
			s.stopped = s.stopped || slices.ContainsFunc(s.nodesAt(at), func(m *machine) bool { return !m.blank })
			continue
		}
		sv, quorum, _ := s.status(on)
		if sv.Operator.State == "stopped" || sv.State == "stopped" {
			s.counted("service start", s.show(on, s.wholeGroup("service", "start", service, "--yes", "--timeout", "10s")...).Exit)
			s.changed = time.Now()
			sv, quorum, _ = s.status(on)
		}
		s.stopped = s.stopped || !quorum || sv.State == "stopped"
	}
}

func (s *scenario) anySite() *site { return pick(s, []*site{s.paris, s.lyon}) }

func (s *scenario) siteSwitchover() {
	s.run(command{on: s.console(s.anySite()), args: []string{"site", "switchover", service, "--to", s.remote().name}})
}

func (s *scenario) siteFailback() {
	s.run(command{on: s.console(s.anySite()), args: []string{"site", "failback", service}})
}

func (s *scenario) siteFailover() {
	s.run(command{on: s.console(s.remote()), args: []string{"site", "failover", service}, promotes: true})
}

func (s *scenario) siteClaim() {
	s.run(command{on: s.console(s.holder()), args: []string{"site", "claim", service}, promotes: true})
}

// removeSite ends the link. The replicas at the other site stay where they are, and the repair links the sites again.
func (s *scenario) removeSite() {
	at := s.anySite()
	if s.run(command{on: s.console(at), args: []string{"site", "remove", s.other(at).name}}) {
		s.linked = false
	}
}

// subset chooses some nodes of a site, at least one, in random order. It tends to leave out the one with the newest data.
func (s *scenario) subset(at *site) []string {
	nodes := s.nodesAt(at)
	if out := s.target(nodes); len(nodes) > 1 && s.chance(80) {
		nodes = slices.DeleteFunc(nodes, func(m *machine) bool { return m == out })
	}
	s.rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return names(nodes)
}

func (s *scenario) changeNodes() {
	next := s.spec
	next.nodes = s.subset(next.home)
	s.apply(next, false)
}

func (s *scenario) changeRemote() {
	next := s.spec
	if next.remote, next.remoteNodes = !next.remote || s.chance(40), nil; next.remote {
		next.remoteNodes = s.subset(s.other(next.home))
	}
	s.apply(next, false)
}

func (s *scenario) apply(next spec, gentle bool) bool {
	s.note("the new spec has nodes %v, remote: %v %v", next.nodes, next.remote, next.remoteNodes)
	dropped := s.all(func(m *machine) bool { return m.replica() && !next.hasReplica(m) })
	if !s.run(command{on: s.console(s.holder()), args: []string{"apply", s.specFile(s.specText(next))}, discards: dropped, removes: len(dropped) > 0, gentle: gentle}) {
		return false
	}
	s.spec = next
	for _, m := range s.machines {
		m.retired = !next.hasReplica(m)
	}
	return true
}

// recoverCluster keeps one node of a site without quorum. The product refuses that for a minute.
func (s *scenario) recoverCluster() {
	keep := pick(s, s.runningAt(s.holder()))
	if keep == nil {
		return
	}
	c := command{on: keep, args: []string{"recover", "--keep", keep.name}, promotes: true}
	s.awaitRecover(c)
	s.run(c)
}

func (s *scenario) awaitRecover(c command) {
	s.within(patience+20*time.Second, 5*time.Second, func() bool {
		_, quorum, _ := s.status(c.on)
		return quorum || s.ask(new(plan), c.on, append(slices.Clip(c.args), "--plan")...)
	})
}

// restoreCluster takes a backup, loses the state directories of a whole site, and restores the cluster on its last active.
func (s *scenario) restoreCluster() {
	keep, file := s.active(), filepath.Join(s.Dir, "backup")
	s.must(os.RemoveAll(file))
	if !keep.running() || !s.counted("backup", s.show(keep, "backup", "-o", file).Exit) {
		return
	}
	s.letRun(s.upTo(3 * time.Second))
	members := s.membersAt(keep.site)
	s.fault("state directories lost", list(members))
	s.powerOff(members...)
	s.eraseState(keep)
	s.powerOn(keep)
	s.lastCommand = keep.name + "# hanode restore"
	if !s.counted("restore", s.show(keep, "restore", "--name", keep.name, "--advertise", keep.address, "--data", keep.state(), "--yes", file).Exit) {
		s.violated(noWayForward, "restore failed on %s, which has all data", keep.name)
	}
	s.admit(keep)
	s.afterRecover(keep)
	s.stopped = true
}
