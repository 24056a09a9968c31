package operator

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

type lifeVolume struct {
	name, mode string
	image      bool
}

// backing is the volume's backing directory, relative to /srv.
func (v lifeVolume) backing() string { return ".hanode-" + v.name }

// lifeSpec is the block of the service. After a removal, it is the block that the operator applies again.
type lifeSpec struct {
	exists   bool
	revision int
	nodes    []string
	volumes  []lifeVolume
}

func (sp lifeSpec) volumeNames() (all []string) {
	for _, v := range sp.volumes {
		all = append(all, v.name)
	}
	return all
}

func (sp lifeSpec) has(v lifeVolume) bool { return slices.Contains(sp.volumeNames(), v.name) }
func (sp lifeSpec) marker() string        { return fmt.Sprintf("# revision %d\n", sp.revision) }

func (l *life) specText(sp lifeSpec) string {
	var b strings.Builder
	if b.WriteString(sp.marker() + clusterBlock); !sp.exists {
		return b.String()
	}
	fmt.Fprintf(&b, "service %q {\n  nodes = %s\n  cold_start_wait = \"5s\"\n", service, quoted(sp.nodes))
	backup := []string{"/bin/cp", "-rp", "-t", filepath.Join(l.Dir, backupDir)}
	for _, v := range sp.volumes {
		fmt.Fprintf(&b, "  volume %q {\n    path = %q\n    mode = %q\n    journal_size = \"%dMiB\"\n", v.name, mountPoint(v.name), v.mode, journalMiB)
		if v.image {
			b.WriteString("    layout = \"image\"\n    size = \"128MiB\"\n")
		}
		b.WriteString("  }\n")
		backup = append(backup, mountPoint(v.name))
	}
	if l.archived && len(sp.volumes) > 0 {
		fmt.Fprintf(&b, "  rewind {\n    keep = \"1h\"\n  }\n  backup \"copy\" {\n    exec = %s\n  }\n", quoted(backup))
	}
	arg := strings.Join(append([]string{l.Dir}, sp.volumeNames()...), string(filepath.ListSeparator))
	fmt.Fprintf(&b, "  process \"writer\" {\n    start = %s\n    ready = \"started\"\n  }\n}\n", quoted([]string{l.Self, lifeWriterCommand, arg}))
	return b.String()
}

// wanted is a copy of the spec in which the service exists and has its adopted volumes.
func (l *life) wanted() lifeSpec {
	return lifeSpec{exists: true, nodes: slices.Clone(l.applied.nodes), volumes: slices.Concat(l.applied.volumes, l.adopted)}
}

// command runs a command and confirms it. If on is nil, the operator chooses a node.
func (l *life) command(on *machine, args ...string) world.Result {
	if on == nil {
		on = l.console(l.paris)
	}
	if on == nil || !on.running() {
		return world.Result{Exit: exitRefused}
	}
	res := l.show(on, append(slices.Clip(args), "--yes", "--timeout", "30s")...)
	if res.Exit == exitUsage && args[0] != "apply" { // apply also uses it if a node cannot validate the spec
		l.must(fmt.Errorf("hanode %s: %s", strings.Join(args, " "), res.Stderr))
	}
	if l.counted(verb(args), res.Exit) {
		l.changed = time.Now()
	}
	return res
}

// apply tries a spec. If a node is unreachable, the operator usually takes it out of the list, as the error suggests.
func (l *life) apply(next lifeSpec) bool {
	res := l.tryApply(next)
	rest := slices.DeleteFunc(slices.Clone(next.nodes), func(node string) bool {
		return strings.Contains(string(res.Stderr), " "+node+" is unreachable")
	})
	if res.Exit == exitUsage && len(rest) > 0 && len(rest) < len(next.nodes) && l.chance(75) {
		next.nodes = rest
		res = l.tryApply(next)
	}
	return res.Exit == 0
}

func (l *life) tryApply(next lifeSpec, flags ...string) world.Result {
	if l.uncertain != nil {
		return world.Result{Exit: exitRefused}
	}
	l.revisions++
	next.revision = l.revisions
	l.note("the new spec is %+v", next)
	args := append([]string{"apply", l.specFile(l.specText(next))}, flags...)
	if !next.exists {
		args = append(args, "--remove", service)
	}
	res := l.command(nil, args...)
	if res.Exit == 0 {
		l.accept(next)
	} else if res.Exit != exitRefused && res.Exit != exitUsage {
		l.uncertain = &next
	}
	return res
}

// accept records that a spec has taken effect.
func (l *life) accept(next lifeSpec) {
	l.removed = slices.DeleteFunc(slices.Concat(l.removed, l.applied.volumes), next.has)
	l.adopted = slices.DeleteFunc(l.adopted, next.has)
	l.applied, l.stopped = next, l.stopped && next.exists
	for _, node := range next.nodes {
		l.everNode[node] = true
	}
}

// resolveApply finds out whether a failed apply has taken effect.
func (l *life) resolveApply(on *machine) {
	if res := l.exec(on, "spec", "show"); res.Exit == 0 {
		if strings.Contains(string(res.Stdout), l.uncertain.marker()) {
			l.accept(*l.uncertain)
		}
		l.uncertain = nil
	}
}

func (v lifeVolume) modes() []string {
	if v.image {
		return []string{"sync-on-fsync", "async"}
	}
	return []string{"sync", "sync-on-fsync", "async"}
}

func (l *life) newVolume(mayBeImage bool) lifeVolume {
	l.volumesAdded++
	v := lifeVolume{name: fmt.Sprint("v", l.volumesAdded), image: l.chance(50) && mayBeImage && !l.archived}
	modes := v.modes()
	if len(l.applied.volumes) == 0 { // a service with only asynchronous volumes is never protected
		modes = modes[:len(modes)-1]
	}
	v.mode = pick(l.scenario, modes)
	return v
}

// addVolume adds an empty volume, or one that was removed earlier.
func (l *life) addVolume(*machine) {
	next, v := l.wanted(), l.newVolume(true)
	if old := pick(l.scenario, l.removed); old.name != "" && l.chance(70) {
		v = old
	}
	if next.volumes = append(next.volumes, v); l.apply(next) {
		l.count("volume added")
	}
}

// removeVolume removes any volume but the first, which has to stay. If there is no other, it adds one first.
func (l *life) removeVolume(m *machine) {
	if len(l.applied.volumes) < 2 {
		if l.addVolume(m); len(l.applied.volumes) < 2 {
			return
		}
		l.serves(patience / 4)
	}
	next, at := l.wanted(), 1+l.rand.IntN(len(l.applied.volumes)-1)
	if next.volumes = slices.Delete(next.volumes, at, at+1); l.apply(next) {
		l.count("volume removed")
	}
}

func (l *life) changeMode(*machine) {
	next := l.wanted()
	v := &next.volumes[l.rand.IntN(len(next.volumes))]
	v.mode = pick(l.scenario, slices.DeleteFunc(v.modes(), func(mode string) bool { return mode == v.mode }))
	if restart := l.chance(40); l.apply(next) && restart {
		l.restart()
	}
}

// someNodes chooses at least two nodes, in random order.
func (l *life) someNodes() []string {
	nodes := names(l.all(func(m *machine) bool { return !m.witness }))
	l.rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes[:2+l.rand.IntN(len(nodes)-1)]
}

func (l *life) changeNodes(m *machine) {
	next := l.wanted()
	if next.nodes = l.someNodes(); l.chance(60) {
		next.nodes = slices.DeleteFunc(next.nodes, func(node string) bool { return node == m.name })
	}
	l.apply(next)
}

// removeService keeps the files. The next change of the spec creates the service again.
func (l *life) removeService(*machine) {
	if next := l.applied; next.exists {
		next.exists = false
		l.apply(next)
	}
}

func (l *life) adoptAndApply(m *machine) {
	if l.usable(m) && l.adoptNew(m) && l.chance(80) {
		l.apply(l.wanted())
	}
}

// adoptNew adopts a directory whose files exist nowhere else.
func (l *life) adoptNew(m *machine) bool {
	if len(l.adopted) > 0 { // no node would have all volumes
		return false
	}
	v, a := l.newVolume(false), newAuthor(l.Dir, operatorName)
	dir := filepath.Join(m.srv(), v.name)
	l.must(os.Mkdir(dir, 0o755))
	l.must(syncDir(m.srv()))
	for _, file := range []string{"", "", pinnedFile} {
		a.write(dir, v.name, file, true)
	}
	l.must(a.err)
	if l.adopt(m, v) {
		return true
	}
	l.removed = append(l.removed, v) // the files still have to exist
	return false
}

func (l *life) adopt(m *machine, v lifeVolume) bool {
	l.ledger.touched = true
	if l.command(m, "volume", "adopt", service+"/"+v.name, "--from", mountPoint(v.name)).Exit != 0 {
		return false
	}
	l.adopted, l.everNode[m.name] = append(l.adopted, v), true
	return true
}

func (l *life) stopOrStart(*machine) {
	switch {
	case !l.applied.exists:
	case l.stopped:
		l.stopped = l.command(nil, "service", "start", service).Exit != 0
	default:
		l.stopped = l.command(nil, "service", "stop", service).Exit != exitRefused
	}
}

// restart makes a change of mode take effect.
func (l *life) restart() {
	l.stopOrStart(nil)
	if l.stopped {
		l.stopOrStart(nil)
	}
}

func (l *life) switchover() {
	if l.applied.exists && len(l.standbys()) > 0 {
		l.command(nil, "switchover", service, "--to", l.standby().name)
	}
}

// force loses the active node while its standbys are behind, and promotes one of them. That gives up no write:
// the old active node returns with its disk.
func (l *life) force(*machine) {
	if !l.applied.exists || len(l.standbys()) == 0 {
		return
	}
	to := l.standby()
	if l.usable(to) && !l.partitioned {
		l.stopDaemons(to)
		l.overwrite(nil)
	}
	old := l.active()
	l.powerCut(old)
	l.healNetwork()
	l.powerOn(l.all(func(m *machine) bool { return m != old })...)
	l.within(patience/4, time.Second, func() bool {
		return l.serves(3*time.Second) || l.command(to, "force", service, "--to", to.name, "--accept-loss", declaration, old.name).Exit == 0
	})
}

func (l *life) rebuildReplica(m *machine) {
	if l.applied.exists && slices.Contains(l.replicas(), m) {
		l.command(m, "volume", pick(l.scenario, []string{"resync", "replace"}), service, "--node", m.name)
	}
}

func (l *life) firstVolume() string { return service + "/" + l.applied.volumes[0].name }
