package operator

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

const (
	claimAccounted = "claim: every fsynced write is in the service or in a divergent set, or was discarded"
	claimLabel     = "claim: the label of a divergent set is true"
	claimUpToDate  = "claim: an up-to-date replica has every write of the service"
	claimProtected = "claim: the service is protected again after the faults"
	claimShutdown  = "claim: an orderly shutdown keeps unsynced writes"

	imageFile = "hanode-image.ext4"
)

// checkpoint ends all faults, follows the product's remedies until the service is protected, and judges all data.
// A violation counts once it has persisted: the product needs time to list a set, and has a minute to notice an outside change.
func (l *life) checkpoint() {
	if l.settled {
		return
	}
	l.note("CHECKPOINT")
	l.endFaults()
	var first time.Time
	for {
		l.restoreProtection()
		v := l.examine()
		if v == nil {
			break
		}
		l.note("not passed yet: %s: %s", v.kind, v.detail)
		if first.IsZero() {
			first = time.Now()
		}
		grace := patience + 15*time.Second
		if (v.kind == writeLost || v.kind == staleReplica) && !l.tampered {
			grace = 25 * time.Second
		}
		if time.Since(first) > grace || slices.Contains([]string{falseLabel, needlessSet, splitBrain}, v.kind) {
			l.violated(v.kind, "%s", v.detail)
		}
		l.letRun(min(time.Second+time.Since(first)/4, 5*time.Second))
	}
	l.count(claimProtected)
	l.count(claimAccounted)
	if l.settled = true; l.chance(50) {
		l.discardSets(l.machines...)
	}
	if l.archived && !exists(l.Dir, quietFile) {
		l.mark()
	}
}

// examine compares the ledger with the service, the divergent sets and the standbys.
func (l *life) examine() *violation {
	l.readLedger()
	owed, start := l.ledger.owed(), l.ledger.start
	inService, ok := l.readService()
	if !ok {
		return &violation{noWayForward, "the service is protected, but its volumes cannot be read"}
	}
	served, missing := inService.split(owed)
	for _, m := range l.machines {
		_, missing = l.readBacking(m, l.removed).split(missing)
	}
	for _, moved := range l.movedOut {
		_, missing = moved.split(missing)
	}
	if why := l.readSets(missing); why != "" {
		return &violation{notProtected, why}
	}
	if l.readLedger(); l.ledger.start.At != start.At {
		return &violation{notProtected, "the service keeps restarting"}
	}
	if v := l.ledger.verdict(missing, l.sets); v != nil {
		return v
	}
	for _, m := range l.standbys() {
		has := l.readBacking(m, l.applied.volumes)
		l.readLedger()
		if _, behind := has.split(served); len(behind) > 0 {
			return &violation{staleReplica, m.name + " is in sync, but is missing " + describeWrites(behind)}
		}
		l.count(claimUpToDate)
	}
	l.note("the service has %d of %d owed writes, and %d are in %d divergent sets", len(served), len(owed), len(missing), len(l.sets))
	l.result.Counts[claimLabel] += len(l.sets)
	l.result.Counts["fsynced writes restored from a divergent set"] += len(missing)
	l.ledger.passCheckpoint(inService, l.sets)
	l.verified, l.replicated, l.tampered = inService, served, false
	return nil
}

// readService reads all volumes as a program on the active node sees them.
func (l *life) readService() (contents, bool) {
	all, on := contents{}, l.active()
	if !l.usable(on) {
		return nil, false
	}
	start := l.ledger.start
	for _, name := range l.applied.volumeNames() {
		var found files
		res, err := on.host.Exec(l.ctx, world.Cmd{Argv: []string{l.Self, readCommand, mountPoint(name)}, Timeout: patience})
		if l.must(err); res.Exit != 0 || json.Unmarshal(res.Stdout, &found) != nil {
			l.note("cannot read volume %s on %s: %s", name, on.name, res.Stderr)
			return nil, false
		}
		all[name] = found
	}
	return all, l.serves(5*time.Second) && l.ledger.start.At == start.At
}

// readBacking reads a node's own files of some volumes. What cannot be read counts as missing.
func (l *life) readBacking(m *machine, volumes []lifeVolume) contents {
	all := contents{}
	for _, v := range volumes {
		switch tree := filepath.Join(m.srv(), v.backing(), "tree"); {
		case !exists(tree):
			all[v.name], _ = readFiles(filepath.Join(m.srv(), v.name)) // released, or never adopted
		case v.image:
			all[v.name], _ = readImage(filepath.Join(tree, imageFile), l.emptyDir("image"))
		default:
			all[v.name], _ = readFiles(tree)
		}
	}
	return all
}

// readSets lists the divergent sets with their labels, and restores from them the files of the given writes.
// It returns why that is not possible, or "".
func (l *life) readSets(wanted []*write) (why string) {
	var sets []*divergentSet
	for _, v := range l.applied.volumes {
		var answer setList
		if !l.ask(&answer, l.active(), "volume", "divergent", "list", service+"/"+v.name) {
			l.show(l.active(), "volume", "divergent", "list", service+"/"+v.name)
			return "the divergent sets cannot be listed"
		}
		for _, listed := range answer.Sets {
			d := &divergentSet{node: listed.Node, name: listed.Set, listed: set{}, restored: contents{}}
			if i := slices.IndexFunc(l.sets, func(old *divergentSet) bool { return old.node == d.node && old.name == d.name }); i >= 0 {
				d = l.sets[i]
			} else {
				l.sets = append(l.sets, d)
			}
			if !slices.Contains(sets, d) {
				sv, _, _ := l.status(l.machine(d.node))
				if d.label = sv.labelOf(d.node, d.name); d.label == "" {
					return "the status does not show set " + d.name + " on " + d.node
				}
				l.note("set %s on %s has %d files and is labeled %q", d.name, d.node, len(listed.Files), d.label)
				sets = append(sets, d)
			}
			for _, f := range listed.Files {
				for _, path := range f.Paths {
					d.listed[filepath.Base(path)] = true
					l.restoreFromSet(d, f.Volume, filepath.Base(path), wanted)
				}
			}
		}
	}
	l.sets = sets
	return ""
}

func (l *life) restoreFromSet(d *divergentSet, volume, file string, wanted []*write) {
	if !slices.ContainsFunc(wanted, func(w *write) bool {
		return w.Volume == volume && (w.File == file || file == imageFile) && !d.restored.has(w)
	}) {
		return
	}
	to, through := filepath.Join(l.emptyDir("restored"), file), l.firstVolume()
	if l.applied.has(lifeVolume{name: volume}) {
		through = service + "/" + volume
	}
	res := l.exec(l.machine(d.node), "volume", "divergent", "restore", through, d.name, volume+":"+file, "--to", to, "--node", d.node, "--yes")
	if !l.counted("volume divergent restore", res.Exit) {
		l.note("cannot restore %s from set %s: %s", file, d.name, strings.TrimSpace(string(res.Stderr)))
	} else if file == imageFile {
		d.restored[volume], _ = readImage(to, l.emptyDir("image")) // what cannot be read counts as missing
	} else {
		content, _ := os.ReadFile(to) // the same
		d.restored.put(volume, file, writesIn(file, content))
	}
}

// discardSets deletes the sets on some nodes, directly after a checkpoint has judged them.
func (l *life) discardSets(on ...*machine) {
	l.sets = slices.DeleteFunc(l.sets, func(d *divergentSet) bool {
		m := l.machine(d.node)
		if !slices.Contains(on, m) {
			return false
		}
		_, missing := l.verified.split(l.ledger.owed())
		inSet, _ := d.restored.split(missing)
		l.waive(inSet, "volume divergent discard")
		return l.command(m, "volume", "divergent", "discard", service, d.name, "--node", d.node).Exit == 0
	})
}

func (l *life) waive(writes []*write, by string) {
	for _, w := range writes {
		w.waived = true
	}
	if len(writes) > 0 {
		l.note("%s gives up %s", by, describeWrites(writes))
		l.result.Counts["writes given up by "+by] += len(writes)
	}
}
