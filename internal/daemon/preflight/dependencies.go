package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/hanode/hanode/cluster/spec"
)

// systemTargets belong to the machine and not to a service: those of the boot, and those that systemd.special(7) offers to all services.
var systemTargets = strings.Fields(`default.target multi-user.target basic.target sysinit.target sockets.target local-fs.target remote-fs.target remote-fs-pre.target
	network.target network-pre.target network-online.target nss-lookup.target nss-user-lookup.target rpcbind.target time-set.target time-sync.target
	rescue.target emergency.target reboot.target poweroff.target`)

// maxDependencies bounds a walk through the units of a machine.
const maxDependencies = 4096

// startedBy returns the units that a unit starts, by its directives and by the links in its .wants, .requires and .upholds directories.
func (m machine) startedBy(name string, facts spec.UnitFacts) []spec.UnitDependency {
	out := facts.Starts
	for _, dir := range m.units {
		for _, n := range slices.Compact([]string{name, templateOf(name)}) {
			for _, directive := range []string{"Wants", "Requires", "Upholds"} {
				links, _ := os.ReadDir(filepath.Join(dir, n+"."+strings.ToLower(directive))) // most do not exist
				for _, l := range links {
					out = append(out, spec.UnitDependency{Directive: directive, Unit: instantiate(l.Name(), name)})
				}
			}
		}
	}
	return out
}

// systemUnits returns the units that run on this machine without hanode: those that start at boot, and the services of their sockets.
// It skips drop-ins, which are costly to find. A unit that it misses for that reason is reported.
func (m machine) systemUnits() map[string]bool {
	found := map[string]bool{}
	for next := slices.Clone(systemTargets); len(next) > 0 && len(found) < maxDependencies; next = next[1:] {
		if found[next[0]] {
			continue
		}
		name, path := m.fragment(next[0])
		found[next[0]], found[name] = true, true
		text, _ := readLimited(path, spec.MaxUnitBytes)
		for _, d := range m.startedBy(name, spec.ReadUnitFacts(name, []string{string(text)})) {
			if !strings.HasPrefix(d.Directive, "On") {
				next = append(next, d.Unit)
			}
		}
		if base, ok := strings.CutSuffix(name, ".socket"); ok {
			next = append(next, base+".service")
		}
	}
	return found
}

// pulledIn is a service unit that systemd starts along with a unit of hanode, and leaves running after a failover.
type pulledIn struct {
	spec.UnitDependency
	by string
}

func (p pulledIn) describe() (what, remedy string) {
	return fmt.Sprintf("%s starts %s (%s=), which runs outside the service's cgroup, where hanode cannot fence it", p.by, p.Unit, p.Directive),
		fmt.Sprintf(`add it to the service with process "NAME" { systemd = %q }, or enable it if every node needs it`, p.Unit)
}

// unfencedDependencies returns the long-running services that a unit starts, directly or through other services and targets.
// It omits the units of the system, and those in managed, which hanode runs itself.
func (m machine) unfencedDependencies(unit string, managed []string) (out []pulledIn) {
	system := sync.OnceValue(m.systemUnits)
	isManaged := func(name string) bool {
		return slices.ContainsFunc(managed, func(other string) bool { primary, _ := m.fragment(other); return primary == name })
	}
	root, _ := m.fragment(unit)
	seen := map[string]bool{}
	for next := []pulledIn{{UnitDependency: spec.UnitDependency{Unit: root}}}; len(next) > 0 && len(seen) < maxDependencies; next = next[1:] {
		p := next[0]
		isService := serviceName.MatchString(p.Unit)
		if !isService && !strings.HasSuffix(p.Unit, ".target") || slices.Contains(systemTargets, p.Unit) {
			continue
		}
		if p.Unit, _ = m.fragment(p.Unit); seen[p.Unit] {
			continue
		}
		seen[p.Unit] = true
		texts, err := m.text(p.Unit)
		if err != nil || p.Unit != root && (isManaged(p.Unit) || system()[p.Unit]) { // a missing or masked unit does not start
			continue
		}
		facts := spec.ReadUnitFacts(p.Unit, texts)
		if p.Unit != root && isService && !facts.Oneshot && !facts.OnBus {
			out = append(out, p)
		}
		for _, d := range m.startedBy(p.Unit, facts) {
			// A failure handler is usually a notification that exits, whatever its Type. It is typically an instance, such as notify@%n.service.
			if !strings.HasPrefix(d.Directive, "On") || !strings.Contains(d.Unit, "@") {
				next = append(next, pulledIn{d, p.Unit})
			}
		}
	}
	return out
}

// runsUnmanaged reports whether a unit has processes in system.slice, so that it was not started by hanode.
func (m machine) runsUnmanaged(unit string) bool {
	name, _ := m.fragment(unit)
	dirs, _ := filepath.Glob(filepath.Join(m.run, "*.slice")) // of templates
	return slices.ContainsFunc(append(dirs, m.run), func(dir string) bool {
		events, _ := os.ReadFile(filepath.Join(dir, name, "cgroup.events"))
		return strings.Contains(string(events), "populated 1")
	})
}
