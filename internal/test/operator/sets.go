package operator

import (
	"os"
	"path/filepath"
	"slices"
	"time"
)

// auditSets is called when all replicas follow. A write that the service is missing is then no longer safe
// on just any disk: the operator has to be able to restore it from a listed divergent set with a true label.
func (s *scenario) auditSets() {
	s.readAcks()
	inService := set{}
	for _, a := range s.judge.history(s.judge.current()) {
		inService[a.name()] = true
	}
	leftBehind, restored := missingFrom(inService, s.judge.kept()), set{}
	s.savedOn = map[string][]*machine{}
	if !s.within(patience/2, 2*time.Second, func() bool {
		for _, m := range s.runningReplicas() {
			s.restoreLeftBehind(m, leftBehind, restored)
		}
		return len(missingFrom(restored, leftBehind)) == 0
	}) {
		s.violated(writeLost, "neither the service nor a listed divergent set has %s, and no discard was confirmed", describe(missingFrom(restored, leftBehind)))
	}
	s.count(claimAccounted)
}

// restoreLeftBehind restores writes from the sets of one node, and adds those that are intact to restored.
func (s *scenario) restoreLeftBehind(m *machine, writes []ack, restored set) {
	var answer setList
	if len(writes) == 0 || !s.ask(&answer, m, "volume", "divergent", "list", volume, "--node", m.name) {
		return
	}
	sv, _, _ := s.status(m)
	for _, d := range answer.Sets {
		listed := set{}
		for _, f := range d.Files {
			for _, path := range f.Paths {
				listed[filepath.Base(path)] = true
			}
		}
		inSet := slices.DeleteFunc(slices.Clone(writes), func(a ack) bool { return !listed[a.name()] })
		if label := sv.labelOf(d.Node, d.Set); len(inSet) > 0 && (label == neverAcknowledged || label == neverFsynced) {
			s.violated(falseLabel, "set %s on %s is labeled %q, but has %s", d.Set, d.Node, label, describe(inSet))
		}
		s.count(claimLabel)
		for _, a := range inSet {
			s.savedOn[a.name()] = append(s.savedOn[a.name()], m)
		}
		for _, a := range missingFrom(restored, inSet) {
			to := filepath.Join(s.emptyDir("restored"), a.name())
			s.counted("volume divergent restore", s.show(m, "volume", "divergent", "restore", volume, d.Set, filepath.Join(writesDir, a.name()), "--to", to, "--node", m.name, "--yes").Exit)
			content, _ := os.ReadFile(to) // absent if the command has failed
			match := writePattern.FindSubmatch(content)
			restored[a.name()] = match != nil && string(match[1]) == a.name()
		}
	}
}
