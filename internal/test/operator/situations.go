package operator

import (
	"slices"
	"time"
)

// situation is a combination of faults that independent random choices would rarely produce.
type situation struct {
	name         string
	needsStandby bool
	arrange      action
	tempting     []action // what an operator might try there
}

// situations is indexed by the seed, so consecutive seeds begin with each of them in turn.
var situations = []situation{
	{"healthy", false, func(*scenario) {}, anyAction},
	{"only the stopped active is in sync", true, (*scenario).stopWithStaleStandby,
		[]action{(*scenario).removeLastActive, (*scenario).removeLastActive, (*scenario).replaceMember, (*scenario).leave, (*scenario).changeNodes}},
	{"only the remote site has data", false, (*scenario).loseLocalData,
		[]action{(*scenario).replaceVolume, (*scenario).replaceVolume, (*scenario).resyncVolume, (*scenario).changeRemote, (*scenario).removeSite}},
	{"site lost during a resync", false, (*scenario).loseSiteDuringResync, []action{(*scenario).siteFailback, (*scenario).resyncVolume}},
	{"the remote replica is newer than the standby", true, (*scenario).loseActiveWithStaleStandby,
		[]action{(*scenario).force, (*scenario).force, (*scenario).siteFailover, (*scenario).removeLastActive, func(*scenario) {}}},
	{"random faults", false, (*scenario).randomFaults, anyAction},
	{"site restored from a snapshot", false, (*scenario).rollSiteBack, []action{(*scenario).siteSwitchover, (*scenario).resyncVolume, func(*scenario) {}}},
	{"fault during a site move", false, (*scenario).interruptMove, []action{(*scenario).siteFailback, (*scenario).force, func(*scenario) {}}},
	{"both sites lose power", false, (*scenario).blackout, []action{(*scenario).siteClaim, (*scenario).siteFailover, func(*scenario) {}}},
	{"random faults", true, (*scenario).randomFaults, anyAction},
	{"a site is destroyed", false, (*scenario).destroySite, []action{(*scenario).siteFailover, (*scenario).giveUpRemoteSite, func(*scenario) {}}},
	{"all state directories are lost", false, (*scenario).restoreCluster, []action{(*scenario).stopOrStart}},
	{"the majority is lost", true, (*scenario).loseMajority, []action{(*scenario).recoverCluster, (*scenario).siteFailover}},
	{"served from the second site", false, (*scenario).faultsAtSecondSite, anyAction},
}

// episode arranges a situation, tries commands, tests the claims that the product then makes, and repairs everything.
func (s *scenario) episode(in situation) {
	first, more, check, remedy := pick(s, in.tempting), s.rand.IntN(3), s.rand.IntN(4), s.chance(60)
	s.result.Situations = append(s.result.Situations, in.name)
	s.count("situation: " + in.name)
	s.note("SITUATION %s", in.name)
	s.changeVolumesWhileHealthy()
	s.useArchiveWhileHealthy()
	in.arrange(s)
	s.letNotice()
	first(s)
	for range more {
		s.letRun(s.upTo(3 * time.Second))
		pick(s, anyAction)(s)
	}
	s.changeVolumes()
	s.useArchive()
	switch check {
	case 0, 1:
		s.checkTakeover()
	case 2:
		s.checkSiteFailover()
	}
	if remedy && !s.stopped {
		s.bringUp()
	}
	s.repair()
}

func (s *scenario) randomFaults() {
	for range 1 + s.rand.IntN(3) {
		s.randomFault()
		if s.letRun(s.upTo(5 * time.Second)); s.chance(20) {
			s.flood(40)
		}
	}
}

func (s *scenario) faultsAtSecondSite() {
	s.siteSwitchover()
	s.letRun(s.upTo(3 * time.Second))
	s.randomFaults()
}

// leaveStandbyBehind makes the active continue without its standbys, and returns them. They are powered off.
func (s *scenario) leaveStandbyBehind() []*machine {
	standbys := s.standbys()
	if len(standbys) == 0 {
		return nil
	}
	if len(s.membersAt(s.holder())) == len(standbys)+1 { // without a witness, the other nodes have to stay for their votes
		standbys = standbys[:1]
		next := s.spec
		if pair := []string{s.active().name, standbys[0].name}; next.home == s.holder() {
			next.nodes = pair
		} else {
			next.remoteNodes = pair
		}
		s.apply(next, true)
	}
	s.powerCut(standbys...)
	s.serves(20 * time.Second)
	s.letRun(2 * time.Second)
	return standbys
}

func (s *scenario) stopWithStaleStandby() {
	if s.chance(70) {
		s.powerCut(s.membersAt(s.remote())...)
	}
	standbys := s.leaveStandbyBehind()
	s.stopOrStart()
	s.powerOn(standbys...)
}

func (s *scenario) removeLastActive() { s.remove(s.active()) }

func (s *scenario) loseActiveWithStaleStandby() {
	overrun, permanently := s.chance(70), s.chance(70)
	standbys := s.leaveStandbyBehind()
	if overrun {
		s.overrunJournal(48)
	}
	s.quietly(func() {
		if permanently {
			s.loseMachines(s.active())
		} else {
			s.powerCut(s.active())
		}
	})
	s.powerOn(standbys...)
}

// losesAllData says which seeds lose the remote replicas too. No seed of TestFixedSeeds is among them.
func losesAllData(seed uint64) bool { return seed > 100 && seed%5 == 0 }

func (s *scenario) loseLocalData() {
	nodes := s.nodesAt(s.holder())
	if losesAllData(s.Seed) {
		nodes = s.all((*machine).node)
	}
	s.quietly(func() { s.loseDataDisks(nodes...) })
}

// loseSiteDuringResync makes a usable remote replica need a resync, and powers the serving site off during it.
func (s *scenario) loseSiteDuringResync() {
	reboot, delay := s.chance(60), s.upTo(6*time.Second)
	completeUntil, usable := s.remoteUsable()
	if !usable || s.spec.automatic && s.faulty() {
		return
	}
	far := s.nodesAt(s.remote())
	if reboot {
		s.powerCut(far...)
		s.flood(8)
	} else {
		s.cutWAN()
		s.overrunJournal(96)
	}
	s.throttleWAN()
	s.powerOn(far...)
	if s.within(20*time.Second, time.Second, func() bool {
		var st siteStatus
		return s.ask(&st, far[0], "site", "status") && slices.ContainsFunc(st.Copies, func(c siteCopy) bool { return c.State == "resync" })
	}) {
		s.count("fault: site lost during a resync")
	}
	s.letRun(delay)
	s.show(far[0], "site", "status")
	s.requireSiteFailover(completeUntil)
	s.count(claimResync)
}

func (s *scenario) rollSiteBack() {
	overrun, taken := s.chance(60), time.Now()
	saved := s.takeSnapshot(s.holder())
	if !s.serves(patience) {
		return
	}
	s.within(20*time.Second, time.Second, s.healthy)
	if s.letRun(2 * time.Second); overrun {
		s.overrunJournal(48)
	}
	s.quietly(func() { s.restoreSnapshot(saved, taken) })
	s.serves(15 * time.Second)
	for range 10 { // the site's log grows past the point that it had reached
		if on := s.console(saved[0].site); on != nil {
			s.exec(on, "pause", service, "--yes", "--timeout", "2s")
			s.exec(on, "resume", service, "--timeout", "2s")
		}
	}
}

func (s *scenario) interruptMove() {
	on := s.console(s.holder())
	if on == nil {
		return
	}
	victim, delay, kind := pick(s, append(s.nodesAt(s.remote()), s.active())), s.upTo(time.Second), s.rand.IntN(4)
	s.moveTried = true
	s.count("command: site switchover: interrupted")
	s.step("on %s, hanode site switchover %s is started", on.name, service)
	s.shell(on, `"$0" site switchover "$1" --yes --timeout 30s >/dev/null 2>&1 &`, s.program(on), service)
	<-time.After(delay)
	switch kind {
	case 0:
		s.cutWAN()
	case 1:
		s.killDaemon(victim, false)
	default:
		s.powerCut(victim)
	}
}

func (s *scenario) blackout() {
	back, all := s.anySite(), s.all(func(m *machine) bool { return m.member })
	s.quietly(func() { s.powerCut(all...) })
	s.powerOn(s.membersAt(back)...)
}

func (s *scenario) destroySite() {
	at := s.anySite()
	s.quietly(func() { s.loseMachines(s.membersAt(at)...) })
}

// giveUpRemoteSite follows the manual's steps for a site that is permanently gone.
func (s *scenario) giveUpRemoteSite() {
	if s.siteLost(s.holder()) {
		s.siteFailover()
		s.serves(20 * time.Second)
	}
	here, gone := s.holder(), s.remote()
	if s.siteLost(gone) && s.apply(spec{home: here, nodes: names(s.nodesAt(here))}, false) &&
		s.run(command{on: s.console(here), args: []string{"site", "remove", gone.name, "--gone-for-good"}}) {
		s.linked = false
	}
}

func (s *scenario) loseMajority() {
	keep, permanently := pick(s, s.nodesAt(s.holder())), s.chance(50)
	others := slices.DeleteFunc(s.membersAt(s.holder()), func(m *machine) bool { return m == keep })
	if s.chance(40) && keep != s.active() && keep != nil {
		s.powerCut(keep)
		s.serves(20 * time.Second)
		s.letRun(2 * time.Second)
	}
	s.quietly(func() {
		if permanently {
			s.loseMachines(others...)
		} else {
			s.powerCut(others...)
		}
	})
	if keep != nil {
		s.powerOn(keep)
	}
}
