package operator

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// savedPoint is a bookmark, and what the idle service had then.
type savedPoint struct {
	name string
	had  contents
}

func (l *life) mark() {
	l.whileIdle(func() {
		l.marks++
		name, on, epoch := fmt.Sprint("mark-", l.marks), l.active(), l.ledger.start.Epoch
		had, ok := l.readService()
		if ok && l.counted("rewind mark", l.show(on, "rewind", "mark", service, name).Exit) && l.serves(time.Second) && l.ledger.start.Epoch == epoch {
			l.points = append(l.points, savedPoint{name, had})
		}
	})
}

// rewind gives up exactly the writes that the service has and the restore point does not.
func (l *life) rewind(*machine) {
	if len(l.points) == 0 || l.chance(30) {
		l.mark()
		l.overwrite(nil)
	}
	p := pick(l.scenario, l.points)
	l.whileIdle(func() {
		before, ok := l.readService()
		if !ok || p.name == "" {
			return
		}
		exit := l.command(nil, "rewind", "to", service, p.name).Exit
		if exit == exitRefused {
			return
		}
		l.ledger.rewound = true
		present, _ := before.split(l.ledger.owed())
		_, undone := p.had.split(present)
		l.waive(undone, "rewind to")
		if exit != 0 || !l.serves(patience/2) {
			return // the next checkpoint accepts either state
		}
		if after, ok := l.readService(); ok && !l.tampered {
			if !reflect.DeepEqual(after, p.had) {
				l.violated(wrongPoint, "the rewind to %s succeeded, but the service has %v instead of %v", p.name, after, p.had)
			}
			l.count(claimRewind)
		}
	})
}

// backUp copies the volumes with the backup block if there is one, and otherwise through their mount points.
func (l *life) backUp() (dir string, saved contents) {
	if !l.within(patience, 2*time.Second, func() bool {
		if dir = l.emptyDir(backupDir); l.archived {
			return l.command(nil, "volume", "backup", service, "copy").Exit == 0
		}
		return l.runJob(l.active(), `cd /srv; cp -rp "$@" "$0"`, append([]string{dir}, l.applied.volumeNames()...)...)
	}) {
		l.violated(noWayForward, "a protected service cannot be backed up")
	}
	saved = contents{}
	for _, name := range l.applied.volumeNames() {
		var err error
		saved[name], err = readFiles(filepath.Join(dir, name))
		l.must(err)
	}
	return dir, saved
}

// restoreVolumes takes a backup, removes the service, and adopts the backup on one node. The other nodes have
// new disks too, or they still have their newer replicas.
func (l *life) restoreVolumes(on *machine) {
	eraseAll := l.chance(60)
	l.checkpoint()
	if !slices.Contains(l.replicas(), on) {
		on = l.active()
	}
	l.letRun(3 * time.Second) // the latest restore point is up to a second old
	dir, saved := l.backUp()
	if _, missing := saved.split(l.replicated); len(missing) > 0 {
		l.violated(wrongPoint, "the backup is missing %s", describeWrites(missing))
	}
	l.count(claimBackup)
	l.overwrite(nil)
	l.whileIdle(func() {
		l.settled = false
		l.checkpoint()
		l.discardSets(l.machines...)
		if l.removeService(nil); l.applied.exists {
			return
		}
		volumes, survives := l.applied.volumes, l.verified
		if eraseAll = eraseAll || slices.ContainsFunc(volumes, func(v lifeVolume) bool { return v.image }); eraseAll {
			survives = saved
		}
		erased := l.all(func(m *machine) bool { return m == on || eraseAll && !m.witness })
		l.fault("data disk lost", list(erased))
		l.stopDaemons(erased...)
		l.powerOff(erased...)
		for _, m := range erased {
			l.eraseData(m)
			l.must(runTool("sync", "-f", m.srv()))
		}
		_, lost := survives.split(l.ledger.owed())
		l.waive(lost, "loss of the data disks")
		l.applied.volumes, l.removed, l.points, l.verified = nil, nil, nil, nil
		l.endFaults()
		for _, v := range volumes {
			v.image = false // the backup has plain files
			l.must(world.RemoveAll(filepath.Join(on.srv(), v.name)))
			l.shell(on, `cp -rp "$0" /srv; sync -f /srv`, filepath.Join(dir, v.name))
			if !l.within(patience, 2*time.Second, func() bool { return l.adopt(on, v) }) {
				l.violated(noWayForward, "%s does not adopt the backup of volume %s", on.name, v.name)
			}
		}
		l.count("restores of the volumes from a backup")
	})
	l.settled = false
	l.checkpoint()
}

// restoreCluster loses all state directories, and restores the cluster on a node whose replica may be outdated.
func (l *life) restoreCluster(keep *machine) {
	outdated, file := l.chance(50), filepath.Join(l.Dir, "backup")
	l.checkpoint()
	l.must(os.RemoveAll(file))
	if !slices.Contains(l.replicas(), keep) || !l.counted("backup", l.show(keep, "backup", "-o", file).Exit) {
		return
	}
	if outdated {
		l.powerCut(keep)
		l.overwrite(nil)
	}
	l.fault("state directories lost", list(l.machines))
	l.powerOff(l.machines...)
	l.eraseState(keep)
	l.powerOn(keep)
	if !l.counted("restore", l.show(keep, "restore", "--name", keep.name, "--advertise", keep.address, "--data", keep.state(), "--yes", file).Exit) {
		l.violated(noWayForward, "restore failed on %s", keep.name)
	}
	l.admit(keep)
	l.afterRecover(keep)
	l.stopped = true
	l.stopOrStart(nil)
	if !l.within(patience, time.Second, func() bool { l.rejoinMembers(); return len(l.rejoin) == 0 }) {
		l.violated(notProtected, "%s cannot join the restored cluster", list(l.rejoin))
	}
}
