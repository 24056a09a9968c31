package operator

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// Shell words that expand to processes of a host. Each host has its own PID namespace and cgroup.
const (
	daemonPID  = `$(cat /run/daemon.pid)`
	serverPIDs = `$(find "$HANODE_CGROUP" -path '*` + service + `.volumes*' -name cgroup.procs -exec cat {} +)`
)

// usable reports whether the operator can work on a machine without being blocked.
func (l *life) usable(m *machine) bool {
	return m.running() && !slices.ContainsFunc(m.disks, func(d *disk) bool { return d.resume != nil })
}

func (l *life) powerCycle(m *machine) {
	l.powerCut(m)
	l.letRun(l.upTo(3 * time.Second))
	l.powerOn(m)
}

// blackout cuts the power of all members. One node may stay off.
func (l *life) blackout(late *machine) {
	stays := l.chance(50)
	l.powerCut(l.machines...)
	l.powerOn(l.all(func(m *machine) bool { return m != late || !stays })...)
}

func (l *life) crash(m *machine) {
	switch kind := l.rand.IntN(3); {
	case !m.running():
	case kind == 0:
		l.killDaemon(m, false)
	case kind == 1:
		l.fault("volume server kill", m.name)
		l.shell(m, `kill -9 `+serverPIDs+` || true`)
	default:
		l.crashHost(m)
	}
}

// crashHost kills the product's processes before the power fails, so that the other nodes see their connections close.
func (l *life) crashHost(m *machine) {
	l.fault("crash with closed connections", m.name)
	l.shell(m, `touch /run/hold; kill -9 `+daemonPID+` `+serverPIDs+` || true`)
	l.letRun(time.Second)
	l.powerOff(m)
}

// stopDaemons stops daemons at the same time, as systemd does. It reports whether all exited before they had to be killed.
func (l *life) stopDaemons(machines ...*machine) bool {
	machines = slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return !l.usable(m) })
	if len(machines) == 0 {
		return false
	}
	l.fault("daemon stop", list(machines))
	for _, m := range machines {
		l.spawn(m, `touch /run/hold; p=`+daemonPID+`; kill $p; while kill -0 $p; do sleep 0.2; done; touch /run/stopped`)
	}
	l.within(patience+patience/2, writeEvery, func() bool {
		machines = slices.DeleteFunc(machines, func(m *machine) bool {
			m.daemonDown = os.Remove(filepath.Join(m.host.Dir(), "run", "stopped")) == nil
			return m.daemonDown
		})
		return len(machines) == 0
	})
	if len(machines) > 0 {
		if !slices.ContainsFunc(l.machines, hindered) { // a daemon waits for the flush of the active node (S1)
			l.violated(stuckExit, "the daemons on %s have not exited %v after SIGTERM", list(machines), patience+patience/2)
		}
		l.note("the daemons on %s have not exited", list(machines))
		l.powerCut(machines...)
	}
	return len(machines) == 0
}

// hindered reports whether a machine has a hung disk or a starved process.
func hindered(m *machine) bool {
	return m.host.Alive() && (exists(starveFlag(m)) || slices.ContainsFunc(m.disks, func(d *disk) bool { return d.resume != nil }))
}

func (l *life) spawn(m *machine, script string) {
	_, err := m.host.Spawn(l.ctx, world.Cmd{Argv: []string{"/bin/sh", "-c", script}, Env: l.env(m)})
	l.must(err)
}

// shutDownAll is what a UPS does. If the service was healthy, it has to keep its unsynced writes too.
func (l *life) shutDownAll(*machine) {
	if l.settled {
		since, epoch := time.Now(), l.ledger.start.Epoch
		if l.letRun(6 * writeEvery); l.serves(time.Second) && l.ledger.start.Epoch == epoch {
			l.ledger.promiseSince(since)
			l.count(claimShutdown)
		}
	}
	l.count("fault: shutdown of all members")
	l.stopDaemons(l.machines...)
	l.reboot(l.machines...)
}

// reboot syncs the disks of machines, and restarts them.
func (l *life) reboot(machines ...*machine) {
	for _, m := range machines {
		for _, d := range m.disks {
			l.must(d.thaw())
			l.must(runTool("sync", "-f", d.dir))
		}
	}
	l.powerOff(machines...)
	l.powerOn(machines...)
}

// hangDisk blocks the data disk or the state disk of a node, sometimes for longer than the product's reconnect timeouts.
func (l *life) hangDisk(m *machine) {
	d, atLeast := m.disks[l.rand.IntN(6)/5], pick(l.scenario, []time.Duration{0, 3 * time.Second, 15 * time.Second, 45 * time.Second})
	if m.host.Alive() {
		l.fault("hung disk", fmt.Sprintf("/%s on %s, for at least %v", filepath.Base(d.dir), m.name, atLeast))
		l.must(d.hang())
		l.hungUntil = time.Now().Add(atLeast)
	}
}

func (l *life) thawDisks() {
	for _, m := range l.machines {
		for _, d := range m.disks {
			l.must(d.thaw())
		}
	}
}

// starve lets processes run only in short slices, as on an overloaded hypervisor.
func (l *life) starve(m *machine) {
	victims := map[string]string{"daemon": daemonPID, "volume server": serverPIDs, "daemon and volume server": daemonPID + " " + serverPIDs}
	who, pause := pick(l.scenario, slices.Sorted(maps.Keys(victims))), pick(l.scenario, []string{"0.3", "1.5", "4", "12"})
	if !m.running() || exists(starveFlag(m)) {
		return
	}
	l.fault("starved process", fmt.Sprintf("the %s on %s, for %s s at a time", who, m.name, pause))
	l.must(os.WriteFile(starveFlag(m), nil, 0o644))
	l.spawn(m, fmt.Sprintf(`while [ -e /run/starve ]; do p="%s"; kill -STOP $p; sleep %s; kill -CONT $p; sleep 0.2; done; touch /run/fed`, victims[who], pause))
	l.letRun(l.upTo(8 * time.Second))
}

func starveFlag(m *machine) string { return filepath.Join(m.host.Dir(), "run", "starve") }

func (l *life) endFaults() {
	l.letRun(time.Until(l.hungUntil))
	l.step("all faults end")
	l.thawDisks()
	for _, m := range l.machines {
		if os.Remove(starveFlag(m)) == nil && m.host.Alive() {
			l.within(patience, writeEvery, func() bool { return os.Remove(filepath.Join(m.host.Dir(), "run", "fed")) == nil })
		}
	}
	l.healNetwork()
	down := l.all(func(m *machine) bool { return m.member && !m.running() })
	l.powerOn(down...)
	for _, m := range down {
		l.awaitDaemon(m)
	}
}

// runJob runs a script that bypasses the product. The product may keep it from succeeding.
func (l *life) runJob(m *machine, script string, args ...string) bool {
	res, err := m.host.Exec(l.ctx, world.Cmd{Argv: append([]string{"/bin/sh", "-ec", script}, args...), Env: l.env(m), Timeout: patience})
	l.must(err)
	l.note("on %s, %s %q: exit status %d %.300s", m.name, script, args, res.Exit, res.Stderr)
	return res.Exit == 0
}

// changeFromOutside damages a file in a backing directory, with or without a running daemon.
// Another replica had that file at the last checkpoint.
func (l *life) changeFromOutside(m *machine) {
	v := pick(l.scenario, l.applied.volumes)
	var candidates []string
	for _, w := range l.replicated {
		if w.Volume == v.name && strings.HasPrefix(w.File, oncePrefix) {
			candidates = append(candidates, w.File)
		}
	}
	file := pick(l.scenario, candidates)
	path, script := filepath.Join("/srv", v.backing(), "tree", file), pick(l.scenario, []string{
		`find /srv -xdev -path "$0" -delete`,
		`truncate -c -s 0 "$0"`,
		`mv "$0" "$0.old"`,
		`touch -r "$0" /run/time; echo changed | dd of="$0" conv=notrunc status=none; touch -r /run/time "$0"`,
	})
	if v.image {
		path = filepath.Join(filepath.Dir(path), imageFile)
		script = `at=$(grep -aboFm1 " $1 0" "$0"); echo changed | dd of="$0" bs=1 seek="${at%%:*}" conv=notrunc status=none`
	}
	if file != "" && m.host.Alive() && m.disks[0].resume == nil && !l.tampered {
		if stop := l.chance(60); stop && l.stopDaemons(m) && l.chance(70) {
			defer l.powerOn(m)
		} else if !stop && len(candidates)%4 != 0 { // like a container that does not see the write protection
			l.checkpoint() // the manual excludes a volume server that is starting, or that crashes at once
			defer l.letRun(time.Second)
			script = `unshare -m sh -ec 'mount --bind /srv /srv; ` + script + `' "$0" "$1"`
		}
		if !m.host.Alive() {
			return
		}
		l.fault("outside change", m.name)
		l.ledger.touched, l.tampered = true, true
		l.runJob(m, script, path, file)
	}
}

// restoreOlderCopy puts a file backup of a node's backing directories back, after the other replicas have received newer writes.
func (l *life) restoreOlderCopy(m *machine) {
	cold, stopService, stopAll, reboot, inPlace := l.chance(50), l.chance(50), l.chance(50), l.chance(30), l.chance(50)
	l.checkpoint()
	if !slices.Contains(l.replicas(), m) {
		return
	}
	args := []string{l.emptyDir("older")}
	for _, v := range l.applied.volumes {
		args = append(args, v.backing())
	}
	if cold {
		l.stopOrStart(nil)
	}
	copied := l.runJob(m, `cd /srv; cp -a "$@" "$0"`, args...)
	l.restoreProtection()
	l.overwrite(nil)
	l.whileIdle(func() {
		l.settled = false
		if l.checkpoint(); !copied {
			return
		}
		l.discardSets(m)
		if stopService {
			l.stopOrStart(nil)
		}
		down := l.all(func(other *machine) bool { return other == m || stopAll })
		if !l.stopDaemons(down...) {
			return
		}
		l.fault("older copy restored", m.name)
		l.ledger.touched, l.tampered = true, true
		if inPlace {
			l.runJob(m, `cd "$0"; cp -a "$@" /srv`, args...)
		} else {
			l.runJob(m, `cd /srv; rm -rf "$@"; cd "$0"; cp -a "$@" /srv`, args...)
		}
		if reboot {
			l.reboot(m)
		}
		l.endFaults()
	})
}
