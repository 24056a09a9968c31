package operator

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// backingTree is where the manual says that a node keeps the files of the volume, below its /srv.
const backingTree = ".hanode-db/tree"

// archiveDir has the restore points. They expire, so they do not count as a replica.
const archiveDir = ".hanode-db.rewind"

// readAcks passes the service's new reports to the judge, and ends the scenario if they show a violation.
func (s *scenario) readAcks() {
	all, err := os.ReadFile(filepath.Join(s.Dir, acksFile))
	s.must(err)
	fresh := all[s.acksRead : bytes.LastIndexByte(all, '\n')+1]
	s.acksRead += len(fresh)
	for line := range bytes.Lines(fresh) {
		var a ack
		if json.Unmarshal(line, &a) != nil {
			continue // empty, or cut short by a kill
		}
		s.judge.add(a)
		s.count("writes acknowledged")
		if a.N == 1 {
			s.count(claimCompleteStart)
			s.note("the service started on %s at %s and found %d writes", a.Node, clock(a.At), len(a.Found))
			s.machine(a.Node).retired, s.moveTried = false, false
		}
	}
	if len(fresh) == 0 {
		return
	}
	if v := s.judge.verdict(); v != nil {
		s.violated(v.kind, "%s", v.detail)
	}
}

// absentFrom returns the writes that no file on the given machines contains. Any file counts: a replica, a divergent set, a journal.
func absentFrom(machines []*machine, want []ack) []ack {
	have := writesInTrees(machines...)
	for _, m := range machines {
		if len(missingFrom(have, want)) == 0 {
			return nil
		}
		_ = filepath.WalkDir(m.srv(), func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() && d.Name() == archiveDir {
				return fs.SkipDir
			}
			if err == nil && d.Type().IsRegular() {
				content, _ := os.ReadFile(path) // the product may have moved it; callers look again
				for _, match := range writePattern.FindAllSubmatch(content, -1) {
					have[string(match[1])] = true
				}
			}
			return nil
		})
	}
	return missingFrom(have, want)
}

// lacks is the number of owed writes that are not in a node's replica.
func (s *scenario) lacks(m *machine) int {
	names, _, _ := readWrites(filepath.Join(m.srv(), backingTree)) // after an error, it lacks everything
	have := set{}
	for _, name := range names {
		have[name] = true
	}
	return len(missingFrom(have, s.judge.owed()))
}

// complete reports whether a node of the service has every owed write.
func (s *scenario) complete(m *machine) bool {
	return m.replica() && len(s.judge.owed()) > 0 && s.lacks(m) == 0
}

// audit checks that every acknowledged write still exists on some disk.
func (s *scenario) audit() {
	s.requireOn(s.all(func(m *machine) bool { return !m.witness }), s.judge.kept, "are on no disk any more")
	s.count(claimOnDisk)
}

func (s *scenario) requireOn(machines []*machine, writes func() []ack, otherwise string) {
	s.readAcks()
	want := writes()
	if !s.within(15*time.Second, time.Second, func() bool { want = absentFrom(machines, want); return len(want) == 0 }) {
		s.violated(lastReplica, "%s %s; the last command was: %s", describe(want), otherwise, s.lastCommand)
	}
}

// writeOff tells the judge that a fault or a confirmed discard destroys the data on some machines.
// Call it when they no longer take writes.
func (s *scenario) writeOff(destroyed ...*machine) {
	s.readAcks()
	others := s.all(func(m *machine) bool {
		return m.replica() && !slices.Contains(destroyed, m) && (!slices.Contains(s.overwritten, m) || m == s.active())
	})
	// A write at the very moment of a restore point is not among the kept ones, but is owed if the rewound service has it.
	gone := slices.CompactFunc(absentFrom(others, append(s.judge.kept(), s.judge.owed()...)), func(a, b ack) bool { return a.name() == b.name() })
	// A write that only divergent sets had is gone with them, even if an unused journal segment elsewhere still has its bytes.
	for _, a := range s.judge.kept() {
		holders, saved := s.savedOn[a.name()]
		if !saved || s.judge.current().found[a.name()] {
			continue
		}
		s.savedOn[a.name()] = slices.DeleteFunc(holders, func(m *machine) bool { return slices.Contains(destroyed, m) })
		if len(s.savedOn[a.name()]) == 0 && !slices.ContainsFunc(gone, func(g ack) bool { return g.name() == a.name() }) {
			gone = missingFrom(nil, append(gone, a))
		}
	}
	for _, a := range gone {
		s.judge.gone[a.name()] = true
	}
	if len(gone) > 0 {
		s.note("this destroys the last replica of %s", describe(gone))
	}
}

// writesInTrees lists the writes that the replicas on some machines have applied.
func writesInTrees(machines ...*machine) set {
	have := set{}
	for _, m := range machines {
		entries, _ := os.ReadDir(filepath.Join(m.srv(), backingTree, writesDir)) // absent on an empty disk
		for _, e := range entries {
			if info, err := e.Info(); err == nil && info.Size() > 0 {
				have[e.Name()] = true
			}
		}
	}
	return have
}
