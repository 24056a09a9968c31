package operator

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	claimRestore   = "claim: a restored directory is that of its restore point"
	claimBackup    = "claim: a backup is that of its restore point"
	claimRewind    = "claim: a rewound service starts with its restore point"
	claimDrill     = "claim: a drill does not disturb the service"
	claimSimulated = "claim: the service survives what simulate says it survives"

	backupDir = "backed-up" // in the scenario's directory
)

// hasArchive says which seeds give the service a rewind block: a quarter of the rounds through the situations.
// No seed of TestFixedSeeds is among them.
func hasArchive(seed uint64) bool { return seed/uint64(len(situations))%4 == 1 }

func (s *scenario) archiveBlocks() string {
	return fmt.Sprintf(`  rewind {
    keep = "1h"
    max_size = "256MiB"
    min_free = "32MiB"
  }
  drill {
    timeout = "40s"
  }
  backup "copy" {
    exec = %s
  }
`, quoted([]string{"/bin/cp", "-r", filepath.Join(volumePath, writesDir), filepath.Join(s.Dir, backupDir)}))
}

var archiveActions = []action{
	(*scenario).mark, (*scenario).restoreFiles, (*scenario).restoreFiles, (*scenario).rewindTo, (*scenario).rewindTo, (*scenario).interruptRewind,
	(*scenario).drill, (*scenario).backUp, (*scenario).checkSimulation,
}

// useArchive tries a few of the commands that need a rewind block. Without one, it consumes no random number.
func (s *scenario) useArchive() {
	if !s.archived {
		return
	}
	for range 2 + s.rand.IntN(3) {
		s.letRun(s.upTo(2 * time.Second))
		pick(s, archiveActions)(s)
	}
}

// useArchiveWhileHealthy comes before a situation, which then finds bookmarks and a rewound service. It injects no fault.
func (s *scenario) useArchiveWhileHealthy() {
	if !s.archived {
		return
	}
	s.letRun(3 * time.Second)
	s.mark()
	pick(s, []action{(*scenario).rewindTo, (*scenario).rewindTo, (*scenario).drill, (*scenario).backUp})(s)
	s.within(20*time.Second, time.Second, s.healthy)
}

func (s *scenario) mark() {
	on := s.console(s.holder())
	if on == nil {
		return
	}
	s.readAcks()
	s.marks++
	p := restorePoint{when: fmt.Sprintf("mark-%d", s.marks), run: s.judge.current(), from: time.Now()}
	done := s.counted("rewind mark", s.show(on, "rewind", "mark", service, p.when).Exit)
	if p.until = time.Now(); done && s.serves(5*time.Second) && p.predictable() {
		s.bookmarks = append(s.bookmarks, p)
	}
}

// archives is the part of "rewind list" that the operator reads.
type archives struct {
	Nodes []struct {
		Node   string
		Ranges []struct {
			From, Until time.Time
			Diverged    bool
		}
	}
}

// choosePoint picks a bookmark or a second, and a running node that lists it. Now and then it ignores the list, to provoke a refusal.
func (s *scenario) choosePoint(among []*machine) (restorePoint, *machine) {
	s.readAcks()
	on, bookmark, useBookmark, blindly := pick(s, among), pick(s, s.bookmarks), s.chance(40), s.chance(15)
	if on == nil {
		return restorePoint{}, nil
	}
	if useBookmark && bookmark.run != nil {
		return bookmark, on
	}
	var list archives
	s.counted("rewind list", s.show(on, "rewind", "list", service).Exit)
	s.ask(&list, on, "rewind", "list", service)
	p := pick(s, slices.DeleteFunc(s.judge.seconds(), func(p restorePoint) bool {
		for _, n := range list.Nodes {
			for _, r := range n.Ranges {
				if n.Node == on.name && !r.Diverged && !p.from.Before(r.From) && !p.from.After(r.Until) {
					return false
				}
			}
		}
		return !blindly
	}))
	if p.run == nil {
		return p, nil
	}
	return p, on
}

func (s *scenario) runningReplicas() []*machine {
	return s.all(func(m *machine) bool { return m.replica() && m.running() })
}

// emptyDir returns an empty directory that all hosts see.
func (s *scenario) emptyDir(name string) string {
	dir := filepath.Join(s.Dir, name)
	s.must(os.RemoveAll(dir))
	s.must(os.Mkdir(dir, 0o755))
	return dir
}

// requirePoint compares a copy of the writes with a restore point.
func (s *scenario) requirePoint(dir string, p restorePoint, claim string) {
	names, _, err := readWrites(dir)
	s.must(err)
	found := set{}
	for _, name := range names {
		found[name] = true
	}
	s.readAcks()
	if why := s.judge.mismatch(p, found); why != "" {
		s.violated(wrongPoint, "the copy of restore point %s in %s is wrong: %s", p.when, dir, why)
	}
	s.count(claim)
}

func (s *scenario) restoreFiles() {
	p, on := s.choosePoint(s.runningReplicas())
	if dir := s.emptyDir("restored"); on != nil && s.counted("rewind restore", s.show(on, "rewind", "restore", volume, writesDir, p.when, "--to", dir).Exit) {
		s.requirePoint(dir, p, claimRestore)
	}
}

func (s *scenario) backUp() {
	p, on := s.choosePoint(s.runningAt(s.holder()))
	if dir := s.emptyDir(backupDir); on != nil && s.counted("volume backup", s.show(on, "volume", "backup", service, "copy", "--at", p.when, "--timeout", "40s").Exit) {
		s.requirePoint(dir, p, claimBackup)
	}
}

// drill starts the writer in a sandbox. If its acks or its writes escaped, the judge would see a split brain or an impossible state.
func (s *scenario) drill() {
	p, on := s.choosePoint(s.runningAt(s.holder()))
	if on != nil && s.counted("drill run", s.show(on, "drill", "run", service, "--at", p.when, "--timeout", "60s").Exit) {
		s.audit()
		s.count(claimDrill)
	}
}

// rewindTo rewinds the service, and requires its next start to find exactly the restore point.
func (s *scenario) rewindTo() {
	p, on := s.choosePoint(s.runningAt(s.holder()))
	if on == nil {
		return
	}
	c := command{on: on, args: []string{"rewind", "to", service, p.when}}
	var planned struct{ Rewind struct{ Undo string } }
	if _, _, ok := s.plan(c); !ok || !s.ask(&planned, on, append(c.args, "--plan")...) {
		s.counted("rewind to", exitRefused)
		return
	}
	settled := s.serves(time.Second)
	// A site whose archives missed a rewind uses the name of its undo bookmark again.
	s.bookmarks = slices.DeleteFunc(s.bookmarks, func(b restorePoint) bool { return b.when == planned.Rewind.Undo })
	before, runs := s.judge.current(), len(s.judge.runs)
	w := s.judge.expectRewind(p, time.Now())
	s.lastCommand = on.name + "# hanode rewind to " + service + " " + p.when
	exit := s.show(on, append(c.args, "--yes", "--timeout", "60s")...).Exit
	s.changed = time.Now()
	if exit == exitRefused || exit == exitUsage {
		s.judge.cancelRewind(w)
	}
	if !s.counted("rewind to", exit) {
		return
	}
	if s.stopped {
		s.startService()
	}
	if !s.serves(patience) {
		return // bringUp decides whether that is acceptable
	}
	if !slices.ContainsFunc(s.judge.runs[runs:], func(r *run) bool { return s.judge.startsAt(r, w) }) {
		s.violated(wrongPoint, "the rewind to %s succeeded, but the service did not start with that state: %s", p.when, s.judge.mismatch(p, s.judge.current().found))
	}
	s.count(claimRewind)
	if settled && len(s.judge.runs) == runs+1 { // the bookmark has everything that the previous run did
		end := s.judge.current().first().Began
		s.bookmarks = append(s.bookmarks, restorePoint{planned.Rewind.Undo, before, end, end})
	}
	s.audit()
}

// interruptRewind powers off a node during a rewind. The judge then accepts the previous state or the restore point.
func (s *scenario) interruptRewind() {
	p, on := s.choosePoint(s.runningAt(s.holder()))
	delay, victim := s.upTo(1500*time.Millisecond), pick(s, append(s.standbys(), s.active(), s.active()))
	if on == nil {
		return
	}
	s.judge.expectRewind(p, time.Now())
	s.bookmarks = slices.DeleteFunc(s.bookmarks, func(b restorePoint) bool { // the name of the new undo bookmark is unknown
		return strings.HasPrefix(b.when, "before-rewind-") && s.judge.siteOf(b.run.node) != s.judge.siteOf(on.name)
	})
	s.count("command: rewind to: interrupted")
	s.step("on %s, hanode rewind to %s %s is started", on.name, service, p.when)
	s.shell(on, `"$0" rewind to "$1" "$2" --yes --timeout 30s >/dev/null 2>&1 &`, s.program(on), service, p.when)
	<-time.After(delay)
	s.powerCut(victim)
	s.letNotice()
	s.serves(20 * time.Second)
}

// checkSimulation powers off a member if simulate says that the service survives that in every run.
func (s *scenario) checkSimulation() {
	victim := pick(s, append(s.membersAt(s.holder()), s.active()))
	if s.letNotice(); !s.serves(3*time.Second) || !victim.running() {
		return
	}
	var answer struct {
		Services []struct {
			Outcomes []struct {
				Active    string
				Unhealthy bool
			}
		}
	}
	on, args := s.active(), []string{"simulate", "--runs", "10", victim.name + " dies"}
	exit := s.show(on, args...).Exit
	if exit == 1 {
		s.violated(crash, "simulate failed on %s", on.name)
	}
	// In automatic mode, the service also depends on the other site and the arbiter, which are not simulated.
	if !s.counted("simulate", exit) || !s.ask(&answer, on, args...) || len(answer.Services) == 0 || s.spec.automatic {
		return
	}
	var predicted []string
	for _, o := range answer.Services[0].Outcomes {
		if o.Active == "" || o.Unhealthy {
			return
		}
		predicted = append(predicted, o.Active)
	}
	s.powerCut(victim)
	if s.letNotice(); !s.serves(patience) || !slices.Contains(predicted, s.active().name) {
		s.violated(wrongForecast, "simulate said that the service would run on %v after %s was powered off, but it is down or on another node", predicted, victim.name)
	}
	s.count(claimSimulated)
}
