package operator

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

const (
	wanDelay = 10 * time.Millisecond
	slowWAN  = 256 << 10 // bytes a second: a resync of the bulk file takes 16 s
	maxLoss  = 10 * time.Second
)

// step records something that the operator or a fault does outside the product.
func (s *scenario) step(format string, args ...any) {
	s.note(format, args...)
	s.changed = time.Now()
}

func (s *scenario) fault(kind, where string) {
	s.count("fault: " + kind)
	s.step("FAULT %s: %s", kind, where)
	if s.spec.automatic {
		s.judge.losses = append(s.judge.losses, &statedLoss{from: time.Now(), maxLoss: maxLoss})
	}
}

// faulty reports whether a fault is active.
func (s *scenario) faulty() bool {
	return s.partitioned || len(s.all(func(m *machine) bool { return m.member && !m.running() })) > 0
}

func (s *scenario) powerCut(machines ...*machine) {
	s.fault("power cut", list(machines))
	s.powerOff(machines...)
}

// killDaemon kills a daemon. It restarts after a second, unless it is to stay down.
func (s *scenario) killDaemon(m *machine, stayDown bool) {
	if !m.running() {
		return
	}
	s.fault("daemon kill", fmt.Sprintf("%s (stays down: %v)", m.name, stayDown))
	if m.daemonDown = stayDown; stayDown {
		s.shell(m, `touch /run/hold`)
	}
	s.shell(m, `kill -9 $(cat /run/daemon.pid) || true`)
}

// partition cuts a machine off from the other members of its site, and perhaps from the other site too.
func (s *scenario) partition(m *machine, fromAll bool) {
	if !m.host.Alive() {
		return
	}
	s.fault("partition", fmt.Sprintf("%s (from the other site too: %v)", m.name, fromAll))
	s.partitioned = true
	if fromAll {
		s.must(m.host.Unplug(s.ctx))
		return
	}
	for _, peer := range s.membersAt(m.site) {
		if peer != m {
			s.must(s.world.Cut(s.ctx, m.name, peer.name))
		}
	}
}

func (s *scenario) setWAN(cut bool, rate int64) {
	s.wan = world.Wire{A: s.paris.link, B: s.lyon.link, Delay: wanDelay, Cut: cut, Rate: rate}
	s.must(s.world.Join(s.ctx, s.wan))
}

// setArbiterLink connects a site to the arbiter, if there is one, or cuts it off.
func (s *scenario) setArbiterLink(at *site, cut bool) {
	if s.arbiter != nil {
		s.must(s.world.Join(s.ctx, world.Wire{A: at.link, B: s.arbiter.site.link, Delay: wanDelay, Cut: cut}))
	}
}

func (s *scenario) cutWAN() {
	s.fault("WAN link down", "between the sites")
	s.partitioned = true
	s.setWAN(true, 0)
}

func (s *scenario) throttleWAN() {
	s.fault("WAN link slow", fmt.Sprint(slowWAN>>10, " KiB/s"))
	s.partitioned = true
	s.setWAN(false, slowWAN)
}

func (s *scenario) isolateSite(at *site) {
	s.fault("site isolated", at.name)
	s.partitioned = true
	s.setWAN(true, 0)
	s.setArbiterLink(at, true)
}

func (s *scenario) healNetwork() {
	if s.partitioned {
		s.step("the network is repaired")
	}
	s.partitioned = false
	s.must(s.world.Heal(s.ctx))
	s.setWAN(false, 0)
	s.setArbiterLink(s.paris, false)
	s.setArbiterLink(s.lyon, false)
	for _, m := range s.all(func(m *machine) bool { return m.host.Alive() }) {
		s.must(m.host.Plug(s.ctx))
	}
}

// destroy powers machines off and erases their data disks. A loss that the product has caused earlier is not blamed on it.
func (s *scenario) destroy(kind string, machines []*machine) {
	s.audit()
	s.fault(kind, list(machines))
	s.powerOff(machines...)
	for _, m := range machines {
		s.eraseData(m)
	}
	s.writeOff(machines...)
	s.dataDestroyed = true
}

// loseDataDisks restarts machines with empty data disks.
func (s *scenario) loseDataDisks(machines ...*machine) {
	s.destroy("data disk lost", machines)
	for _, m := range machines {
		m.diskLost = true
	}
	s.powerOn(machines...)
}

// loseMachines destroys machines with all their disks.
func (s *scenario) loseMachines(machines ...*machine) {
	s.destroy("machine lost", machines)
	for _, m := range machines {
		s.eraseState(m)
	}
}

// snapshot is the disks of all members of a site at one instant.
type snapshot []*machine

func (s *scenario) copyTree(from, to string) {
	if out, err := exec.Command("cp", "-a", "--preserve=xattr", from+"/.", to).CombinedOutput(); err != nil {
		s.must(fmt.Errorf("copy %s: %w: %s", from, err, out))
	}
}

func (s *scenario) takeSnapshot(at *site) snapshot {
	members := s.all(func(m *machine) bool { return m.site == at && m.running() })
	s.powerCut(members...)
	s.step("a snapshot is taken of the disks of %s", list(members))
	for _, m := range members {
		saved := filepath.Join(m.host.Dir(), "snapshot")
		s.must(world.RemoveAll(saved))
		s.must(os.Mkdir(saved, 0o755))
		s.copyTree(m.srv(), saved+"/srv")
		s.copyTree(m.state(), saved+"/state")
	}
	s.powerOn(members...)
	return members
}

// restoreSnapshot rolls machines back. They may serve old data, but whatever another replica has must survive.
func (s *scenario) restoreSnapshot(members snapshot, taken time.Time) {
	s.destroy("site restored from a snapshot", members)
	s.judge.losses = append(s.judge.losses, &statedLoss{text: "the snapshot", from: time.Now(), after: taken})
	for _, m := range members {
		saved := filepath.Join(m.host.Dir(), "snapshot")
		s.must(os.RemoveAll(m.state()))
		s.copyTree(saved+"/srv", m.srv())
		s.copyTree(saved+"/state", m.state())
	}
	s.powerOn(members...)
}

// flood makes the service write so many MiB. The journal holds 16.
func (s *scenario) flood(mib int) {
	if !s.serves(20 * time.Second) {
		return
	}
	s.fault("writes beyond journal_size", fmt.Sprint(mib, " MiB"))
	path := filepath.Join(s.Dir, floodFile)
	s.must(os.WriteFile(path, []byte(strconv.Itoa(mib)), 0o644))
	s.within(patience, writeEvery, func() bool { _, err := os.Stat(path); return err != nil })
	s.must(os.RemoveAll(path))
}

// overrunJournal writes until the journal no longer has the earlier records. It is trimmed every 10 s.
func (s *scenario) overrunJournal(mib int) {
	s.flood(mib)
	s.letRun(11 * time.Second)
}

// quietly pauses the service's writes around f, so that the remote replica can have all of them.
func (s *scenario) quietly(f func()) {
	path := filepath.Join(s.Dir, quietFile)
	s.must(os.WriteFile(path, nil, 0o644))
	s.letRun(2 * writeEvery)
	s.within(5*time.Second, writeEvery, func() bool { return slices.ContainsFunc(s.nodesAt(s.remote()), s.complete) })
	f()
	s.must(os.Remove(path))
}

func (s *scenario) randomFault() {
	m := pick(s, s.all((*machine).running))
	if s.chance(40) {
		m = s.active()
	}
	if m == nil {
		return
	}
	pick(s, []func(){
		func() { s.powerCut(m) },
		func() { s.powerCut(m); s.letRun(s.upTo(4 * time.Second)); s.powerOn(m) },
		func() { s.powerCut(s.membersAt(pick(s, []*site{s.paris, s.lyon}))...) },
		func() { s.killDaemon(m, s.chance(50)) },
		func() { s.partition(m, s.chance(50)) },
		s.cutWAN,
		func() { s.isolateSite(s.holder()) },
		func() {
			if m.node() {
				s.loseDataDisks(m)
			}
		},
		func() {
			if m != s.arbiter {
				s.loseMachines(m)
			}
		},
	})()
}
