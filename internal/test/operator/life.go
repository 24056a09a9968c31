package operator

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// firstLifeSeed is the first seed of the lifecycle scenarios. Lower seeds are two-site scenarios.
const firstLifeSeed = 100000

const journalMiB = 16

// life is a lifecycle scenario: one site, whose service is set up, changed, damaged and restored in random order.
type life struct {
	*scenario
	ledger     *ledger
	ledgerRead int

	applied   lifeSpec
	uncertain *lifeSpec // an apply has failed, and may still have taken effect
	revisions int
	adopted   []lifeVolume // not in the spec yet
	removed   []lifeVolume // no longer in the spec; their files remain on the nodes
	everNode  set          // the nodes that the spec has ever listed, or that have adopted a volume
	movedOut  []contents   // files that were never in a volume, and that the operator has moved away

	sets       []*divergentSet
	verified   contents // what the service had at the last checkpoint
	replicated []*write // the writes that every replica had then
	settled    bool     // nothing has happened since that checkpoint
	tampered   bool     // a backing directory has been changed from outside since then
	hungUntil  time.Time
	points     []savedPoint
}

// role selects the node of a step when the step begins.
type role string

const (
	onActive  role = "active"
	onStandby role = "standby"
)

// lifeStep is something that happens to the service. A fault lasts until "end faults" or the end of its episode.
// A step that does not apply to the present state does nothing.
type lifeStep struct {
	name   string
	weight int
	do     func(*life, *machine)
}

var (
	lifeFaults = []lifeStep{
		{"power cut", 4, func(l *life, m *machine) { l.powerCut(m) }},
		{"power cycle", 2, (*life).powerCycle},
		{"blackout", 2, (*life).blackout},
		{"crash", 2, (*life).crash},
		{"daemon stop", 4, func(l *life, m *machine) { l.stopDaemons(m) }},
		{"shutdown of all", 2, (*life).shutDownAll},
		{"partition", 3, func(l *life, m *machine) { l.partition(m, l.chance(50)) }},
		{"hung disk", 4, (*life).hangDisk},
		{"starvation", 3, (*life).starve},
		{"outside change", 2, (*life).changeFromOutside},
		{"older copy", 2, (*life).restoreOlderCopy},
	}
	lifeActions = []lifeStep{
		{"end faults", 2, func(l *life, _ *machine) { l.endFaults() }},
		{"adopt", 3, (*life).adoptAndApply},
		{"add volume", 2, (*life).addVolume},
		{"remove volume", 2, (*life).removeVolume},
		{"change mode", 3, (*life).changeMode},
		{"change nodes", 2, (*life).changeNodes},
		{"remove service", 2, (*life).removeService},
		{"recreate service", 2, func(l *life, m *machine) { l.removeService(m); l.apply(l.wanted()) }},
		{"stop or start", 1, (*life).stopOrStart},
		{"switchover", 2, func(l *life, _ *machine) { l.switchover() }},
		{"force", 2, (*life).force},
		{"rebuild replica", 1, (*life).rebuildReplica},
		{"restore volumes", 1, (*life).restoreVolumes},
		{"restore cluster", 1, (*life).restoreCluster},
	}
	rewindStep = lifeStep{"rewind", 8, (*life).rewind}
	// The weight of a workload is the percentage of faults that it follows. It follows other steps a third as often.
	lifeWorkloads = []lifeStep{{"overwrite", 75, (*life).overwrite}, {"overflow", 45, (*life).overflow}}
)

type plannedStep struct {
	lifeStep
	on role
}

// planEpisode draws one to five faults and actions, and the workloads between them. It usually begins with a fault.
func planEpisode(seed uint64, episode int, archived bool) (steps []plannedStep) {
	r := rand.New(rand.NewPCG(seed, ^uint64(episode)))
	for _, faultPercent := range []int{70, 25, 35, 35, 35}[:1+r.IntN(5)] {
		from, odds := lifeActions, 300
		if r.IntN(100) < faultPercent {
			from, odds = lifeFaults, 100
		} else if archived {
			from = append(slices.Clip(from), rewindStep)
		}
		var urn []lifeStep
		for _, step := range from {
			urn = append(urn, slices.Repeat([]lifeStep{step}, step.weight)...)
		}
		steps = append(steps, plannedStep{urn[r.IntN(len(urn))], []role{onActive, onStandby}[r.IntN(2)]})
		for _, load := range lifeWorkloads {
			if r.IntN(odds) < load.weight {
				steps = append(steps, plannedStep{load, onActive})
			}
		}
	}
	return steps
}

func playLife(s *scenario) {
	l := &life{scenario: s, ledger: newLedger(), everNode: set{}}
	defer l.thawDisks()
	l.build()
	for episode := range l.Episodes {
		stage := 100 * (episode + 1)
		for i, step := range planEpisode(l.Seed, episode, l.archived) {
			l.reseed(stage + 2 + i)
			m := l.standby()
			if step.on == onActive {
				m = l.active()
			}
			l.begin(step.name, m)
			step.do(l, m)
			l.settled = false
			if pause := l.upTo(2 * time.Second); l.chance(70) && l.comesUp() {
				l.letRun(pause)
			}
		}
		l.reseed(stage)
		l.checkpoint()
		l.reseed(stage + 1)
		l.proveProtection()
	}
}

func (l *life) begin(step string, m *machine) {
	l.result.Situations = append(l.result.Situations, step)
	l.count("step: " + step)
	l.note("STEP %s (%s)", step, m.name)
}

// build creates the cluster and the service. The first volume is empty or adopted, and is added before or after the first start.
func (l *life) build() {
	layout, bare, adopt := pick(l.scenario, []string{"abw", "abw", "abe"}), l.chance(25), l.chance(50)
	l.archived = l.chance(35) && l.Archive != "never" || l.Archive == "always"
	l.paris, l.lyon = &site{"paris", 0}, &site{"lyon", 1}
	for name := range strings.SplitSeq(layout, "") {
		l.must(record(l.Dir, event{Kind: eventOn, Node: l.addMachine(name, l.paris, name == "w").name}))
	}
	l.setUp("make the cluster", func() bool { return l.found(l.machines) })
	l.applied.nodes = l.someNodes()
	owner := l.machine(pick(l.scenario, l.applied.nodes))
	if bare {
		l.setUp("start a service without volumes", func() bool { return l.apply(l.wanted()) && l.serves(patience) })
	}
	if adopt {
		l.begin("adopt", owner)
		l.adoptNew(owner)
	}
	if len(l.adopted) == 0 {
		next := l.wanted()
		next.volumes = []lifeVolume{l.newVolume(true)}
		l.setUp("apply the spec", func() bool { return l.apply(next) })
	}
	l.checkpoint()
}

// proveProtection takes the active node away from a protected service, and judges what its successor has.
func (l *life) proveProtection() {
	old := l.active()
	how := pick(l.scenario, []lifeStep{
		{name: "switchover", do: func(l *life, _ *machine) { l.switchover() }},
		{name: "power cut", do: func(l *life, m *machine) { l.powerCut(m) }},
		{name: "crash", do: (*life).crashHost},
	})
	l.begin("final "+how.name, old)
	l.settled = false
	if how.do(l, old); !l.serves(patience) {
		l.violated(noTakeover, "the service was protected, but is down %v after the %s on %s", patience, how.name, old.name)
	}
	l.checkpoint()
}

func (l *life) readLedger() {
	all, err := os.ReadFile(filepath.Join(l.Dir, ledgerFile))
	l.must(err)
	fresh := all[l.ledgerRead : bytes.LastIndexByte(all, '\n')+1]
	l.ledgerRead += len(fresh)
	for line := range bytes.Lines(fresh) {
		var e event
		if json.Unmarshal(line, &e) != nil {
			continue // empty, or cut short by a kill
		}
		switch l.ledger.add(e); e.Kind {
		case eventSynced:
			l.count("writes acknowledged")
		case eventStart:
			l.note("the service started on %s at %s in epoch %d", e.Node, clock(e.At), e.Epoch)
		}
	}
}

// active is the node on which the service has started last.
func (l *life) active() *machine {
	if l.readLedger(); l.ledger.start.Node == "" {
		return l.machine(l.applied.nodes[0])
	}
	return l.machine(l.ledger.start.Node)
}

func (l *life) replicas() []*machine {
	return l.all(func(m *machine) bool { return slices.Contains(l.applied.nodes, m.name) })
}

func (l *life) standbys() []*machine {
	active := l.active()
	return slices.DeleteFunc(l.replicas(), func(m *machine) bool { return m == active })
}

// standby chooses another node of the service, or else any other node.
func (l *life) standby() *machine {
	active, others := l.active(), l.standbys()
	if len(others) == 0 {
		others = l.all(func(m *machine) bool { return !m.witness && m != active })
	}
	return pick(l.scenario, others)
}

// serves waits until the service has completed a round of writes with the volumes of the spec.
func (l *life) serves(within time.Duration) bool {
	since := time.Now().Add(writeEvery)
	return l.within(within, writeEvery/2, func() bool {
		l.readLedger()
		return l.ledger.last.At.After(since) && slices.Equal(l.ledger.last.Volumes, l.applied.volumeNames())
	})
}

// comesUp gives the service time to recover from the last fault or command. No verdict depends on that time.
func (l *life) comesUp() bool {
	return l.applied.exists && !l.stopped && l.serves(max(2*time.Second, time.Until(l.changed.Add(12*time.Second))))
}

// request asks the service for special writes, and reports whether it has made them.
func (l *life) request(file string) bool {
	if !l.comesUp() {
		return false
	}
	l.must(os.WriteFile(filepath.Join(l.Dir, file), nil, 0o644))
	done := l.within(patience/2, writeEvery, func() bool { return !exists(l.Dir, file) })
	l.must(os.RemoveAll(filepath.Join(l.Dir, file)))
	return done
}

func (l *life) overwrite(*machine) {
	if l.request(overwriteFile) {
		l.count("overwrites that preserve size and modification time")
	}
}

// overflow writes until the journal no longer has the earlier records. It is trimmed every 10 s.
func (l *life) overflow(*machine) {
	if l.request(floodFile) {
		l.fault("writes beyond journal_size", fmt.Sprint(3*journalMiB, " MiB"))
		l.letRun(11 * time.Second)
	}
}

// whileIdle calls f while the service runs but does not write. It does nothing if the service is down.
func (l *life) whileIdle(f func()) {
	path, since := filepath.Join(l.Dir, quietFile), time.Now()
	l.must(os.WriteFile(path, nil, 0o644))
	if l.applied.exists && l.within(10*time.Second, writeEvery/2, func() bool {
		l.readLedger()
		return l.ledger.last.Kind == eventIdle && l.ledger.last.At.After(since)
	}) {
		f()
	}
	l.must(os.RemoveAll(path))
}
