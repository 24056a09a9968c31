package operator

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// dataDisk is small, so that a journal cannot keep much for a remote replica that is away.
const dataDisk = "size=192m,mode=755"

// site is a cluster on one network.
type site struct {
	name string
	link int
}

// machine is a host, and what the operator knows about it.
type machine struct {
	name    string
	address string
	site    *site
	witness bool
	host    *world.Host
	disks   []*disk // of /srv and of the state directory; only in lifecycle scenarios

	member     bool // its cluster lists it
	retired    bool // a command has removed its replica from the service
	blank      bool // its state directory is empty
	diskLost   bool // its data disk is new
	daemonDown bool
	drained    bool
}

func (m *machine) srv() string   { return filepath.Join(m.host.Dir(), "srv") }
func (m *machine) state() string { return filepath.Join(m.host.Dir(), "var", "state") }

func (m *machine) node() bool    { return m.member && !m.witness }
func (m *machine) replica() bool { return m.node() && !m.retired }
func (m *machine) running() bool { return m.member && !m.blank && !m.daemonDown && m.host.Alive() }

func (s *scenario) all(keep func(*machine) bool) []*machine {
	return slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return !keep(m) })
}

func (s *scenario) machine(name string) *machine {
	if i := slices.IndexFunc(s.machines, func(m *machine) bool { return m.name == name }); i >= 0 {
		return s.machines[i]
	}
	return nil
}

func (s *scenario) membersAt(at *site) []*machine {
	return s.all(func(m *machine) bool { return m.site == at && m.member })
}

func (s *scenario) nodesAt(at *site) []*machine {
	return s.all(func(m *machine) bool { return m.site == at && m.node() })
}

func (s *scenario) runningAt(at *site) []*machine {
	return s.all(func(m *machine) bool { return m.site == at && m.node() && m.running() })
}

func (s *scenario) other(at *site) *site {
	if at == s.paris {
		return s.lyon
	}
	return s.paris
}

// active is the node that acknowledged writes last. holder is its site, and remote is the other site.
func (s *scenario) active() *machine { s.readAcks(); return s.machine(s.judge.current().node) }
func (s *scenario) holder() *site    { return s.active().site }
func (s *scenario) remote() *site    { return s.other(s.holder()) }

func names(machines []*machine) (all []string) {
	for _, m := range machines {
		all = append(all, m.name)
	}
	return all
}

func list(machines []*machine) string { return strings.Join(names(machines), ", ") }

// addMachine makes a blank machine.
func (s *scenario) addMachine(name string, at *site, witness bool) *machine {
	n := len(s.machines) + 1
	m := &machine{name: name, address: fmt.Sprint("10.77.0.", n), site: at, witness: witness, blank: true}
	srv := filepath.Join(s.Dir, name, "srv")
	s.must(os.MkdirAll(srv, 0o755))
	if s.Seed < firstLifeSeed {
		s.must(unix.Mount("tmpfs", srv, "tmpfs", 0, dataDisk))
	} else {
		for _, dir := range []string{srv, filepath.Join(s.Dir, name, "var")} {
			d, err := newDisk(dir, "2G")
			s.must(err)
			m.disks = append(m.disks, d)
		}
	}
	var err error
	m.host, err = s.world.Add(s.ctx, world.Spec{Name: name, Nics: []world.Nic{{Link: at.link, Prefix: m.address + "/24", MAC: fmt.Sprintf("02:77:00:00:00:%02d", n)}}})
	s.must(err)
	s.machines = append(s.machines, m)
	return m
}

// shell runs a script on a machine.
func (s *scenario) shell(m *machine, script string, args ...string) {
	res, err := m.host.Exec(s.ctx, world.Cmd{Argv: append([]string{"/bin/sh", "-ec", script}, args...), Env: s.env(m), Timeout: patience})
	if err == nil && res.Exit != 0 {
		err = fmt.Errorf("on %s, %q: status %d: %s", m.name, script, res.Exit, res.Stderr)
	}
	s.must(err)
}

// supervisor restarts the daemon as its systemd unit does. It exits when another one has been started.
const supervisor = `echo $$ >/run/supervisor.pid; until [ -e /run/hold ] || [ "$(cat /run/supervisor.pid)" != $$ ]; do
	"$0" run --data "$1" & echo $! >/run/daemon.pid; wait $!; [ $? = 3 ] && break; sleep 1; done`

func (s *scenario) startDaemon(m *machine) {
	s.must(os.RemoveAll(filepath.Join(m.host.Dir(), "run", "hold")))
	pidFile := filepath.Join(m.host.Dir(), "run", "daemon.pid")
	s.must(os.RemoveAll(pidFile))
	_, err := m.host.Spawn(s.ctx, world.Cmd{Argv: []string{"/bin/sh", "-c", supervisor, s.program(m), m.state()}, Env: s.env(m), Log: m.host.Log("daemon")})
	s.must(err)
	s.within(patience, 10*time.Millisecond, func() bool { pid, _ := os.ReadFile(pidFile); return len(pid) > 0 }) // the next step may signal it
	m.daemonDown = false
}

// powerOn boots the machines that are off, with a new boot id, and starts the daemons that are down.
func (s *scenario) powerOn(machines ...*machine) {
	for _, m := range machines {
		if !m.host.Alive() {
			s.step("%s is powered on", m.name)
			s.must(record(s.Dir, event{Kind: eventOn, Node: m.name}))
			s.must(m.host.Start(s.ctx))
			s.shell(m, `cd /proc/sys/kernel/random; cat uuid >/run/boot_id; mount --bind /run/boot_id boot_id`)
			m.daemonDown = true
		} else if m.daemonDown && !m.blank {
			s.step("the daemon on %s is started", m.name)
		}
		if m.daemonDown && !m.blank {
			s.startDaemon(m)
		}
	}
}

// powerOff cuts the cables of all machines before it ends any, so that none sees another one fail.
func (s *scenario) powerOff(machines ...*machine) {
	on := slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return !m.host.Alive() })
	eachDisk := func(do func(*disk)) {
		for _, m := range on {
			for _, d := range m.disks {
				do(d)
			}
		}
	}
	eachDisk(func(d *disk) { d.writeBack(rand.New(rand.NewPCG(s.rand.Uint64(), 0))) })
	for _, m := range on {
		s.must(m.host.Unplug(s.ctx))
		s.must(record(s.Dir, event{Kind: eventOff, Node: m.name}))
	}
	eachDisk(func(d *disk) { s.must(d.cut(pick(s, []int{commitJournal, dropJournal}))) })
	for _, m := range on {
		s.must(m.host.Die(s.ctx))
	}
	eachDisk(func(d *disk) { s.must(d.remount()) })
}

func (s *scenario) eraseData(m *machine) {
	entries, err := os.ReadDir(m.srv())
	s.must(err)
	for _, e := range entries {
		s.must(world.RemoveAll(filepath.Join(m.srv(), e.Name())))
	}
}

func (s *scenario) eraseState(m *machine) {
	s.must(os.RemoveAll(m.state()))
	m.blank, m.drained = true, false
}
