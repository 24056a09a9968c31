package operator

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A third of the scenarios add and remove further volumes. The service repeats each write in each of them, and then records that in the
// first volume. All volumes share one stream, so a replica that has the record must have the write.
const (
	extraPrefix = "/srv/extra-"
	recordsDir  = "extra"
)

func changesVolumes(seed uint64) bool { return slices.Contains([]uint64{0, 4, 5}, seed%9) }

func (sp spec) extraBlocks() (text string) {
	for _, name := range sp.extra {
		text += fmt.Sprintf("  volume %q {\n    path = %q\n  }\n", name, extraPrefix+name)
	}
	return text
}

// changeVolumes adds a volume with a new name or removes one, and sometimes cuts a node's power while the change takes effect.
func (s *scenario) changeVolumes() {
	if !changesVolumes(s.Seed) {
		return
	}
	next, what := s.spec, "volume added"
	next.extra = slices.Clone(next.extra)
	if at := s.rand.IntN(len(next.extra) + 1); len(next.extra) > 1 || at < len(next.extra) {
		at %= len(next.extra)
		next.extra, what = slices.Delete(next.extra, at, at+1), "volume removed"
	} else {
		s.volumesAdded++
		next.extra = slices.Insert(next.extra, s.rand.IntN(len(next.extra)+1), fmt.Sprint("v", s.volumesAdded))
	}
	s.note("the further volumes are to be %v", next.extra)
	if !s.apply(next, true) {
		return
	}
	s.count(what)
	if victim := pick(s, s.all((*machine).replica)); s.chance(30) && victim.running() {
		s.letRun(s.upTo(time.Second))
		s.powerCut(victim)
		s.powerOn(victim)
		s.count("fault: power cut during a change of volumes")
	}
}

// changeVolumesWhileHealthy gives the situation that follows a protected service with other volumes than before.
func (s *scenario) changeVolumesWhileHealthy() {
	if changesVolumes(s.Seed) && s.healthy() {
		s.changeVolumes()
		if !s.within(2*patience, time.Second, s.healthy) {
			s.violated(noWayForward, "the replicas do not follow again after a change of the volumes")
		}
	}
}

// revertedVolumeSeed runs loseSiteWithNewVolume before its random episodes.
const revertedVolumeSeed = firstLifeSeed - 2

// loseSiteWithNewVolume adds a volume that the second site never learns of. The site failover reverts the spec, and the files stay behind.
func (s *scenario) loseSiteWithNewVolume() {
	completeUntil, _ := s.remoteUsable()
	s.cutWAN()
	next := s.spec
	next.extra = append(slices.Clip(next.extra), "unreplicated")
	s.apply(next, true)
	s.serves(patience)
	s.letRun(3 * time.Second)
	s.requireSiteFailover(completeUntil)
	s.bootAll()
	s.healNetwork()
	s.within(patience, time.Second, s.specReverted)
	s.repair()
	if sv, _, _ := s.status(s.active()); len(sv.Volumes) != 1+len(next.extra) {
		s.violated(noWayForward, "no remedy adds the reverted volume again")
	}
}

const remedyRelease = "remedy: release the files of a reverted volume"

// releaseAdvice finds the volume and the node in both refusals: the validation error, and the risk of the plan.
var releaseAdvice = regexp.MustCompile(`volume (?:release db/)?(\S+) (?:--to DIR|is empty there and has files) on (\w+)`)

// releaseAsAdvised moves away the files that keep a spec from adding a volume again, and reports whether it moved any.
func (s *scenario) releaseAsAdvised(next spec) (released bool) {
	on := s.console(s.holder())
	if on == nil {
		return false
	}
	res := s.exec(on, "apply", s.specFile(s.specText(next)), "--plan")
	for _, advice := range releaseAdvice.FindAllStringSubmatch(unwrap(string(res.Stderr)+string(res.Stdout)), -1) {
		m := s.machine(advice[2])
		to := "/srv/released-" + advice[1] // on the file system of the volume
		if s.counted("volume release", s.show(m, "volume", "release", service+"/"+advice[1], "--to", to, "--yes").Exit) {
			s.count(remedyRelease)
			released = true
		}
	}
	return released
}

var extraMountPattern = regexp.MustCompile(" " + extraPrefix + `(\S+) fuse`)

// mountedExtras returns the names of the further volumes on this node.
func mountedExtras() (names []string, err error) {
	mounts, err := os.ReadFile("/proc/self/mounts")
	for _, m := range extraMountPattern.FindAllSubmatch(mounts, -1) {
		names = append(names, string(m[1]))
	}
	return names, err
}

// writeExtras repeats a write in each further volume.
func writeExtras(extras []string, write string) error {
	for _, name := range extras {
		if err := writeSynced(filepath.Join(extraPrefix+name, write), []byte(name)); err != nil {
			return err
		}
		if err := os.MkdirAll(filepath.Join(volumePath, recordsDir, name+"@"+write), 0o755); err != nil {
			return err
		}
	}
	return nil
}

// checkExtras describes a recorded write that a further volume does not have.
func checkExtras(extras []string) (damage string) {
	records, _ := os.ReadDir(filepath.Join(volumePath, recordsDir)) // absent before the first record
	for _, r := range records {
		if name, write, _ := strings.Cut(r.Name(), "@"); slices.Contains(extras, name) {
			if content, err := os.ReadFile(filepath.Join(extraPrefix+name, write)); string(content) != name {
				return fmt.Sprintf("write %s of volume %s has the content %q (%v)", write, name, content, err)
			}
		}
	}
	return ""
}
