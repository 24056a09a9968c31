package preflight

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
)

// Debian and others start a service when its package is installed, and at each boot. Beside a process of hanode it holds the port and answers the checks.

// machine is where systemd keeps its units. The first of several units with one name counts.
type machine struct {
	units []string // directories
	run   string   // the cgroups of what systemd runs

	links *unitLinks // shared by the lookups of many units; nil: each reads them
}

var thisMachine = machine{units: unitPath, run: "/sys/fs/cgroup/system.slice"}

// unit is a service of systemd that is enabled or runs.
type unit struct {
	name    string // nginx.service
	argv    []string
	enabled bool
	running bool
}

func (u unit) state() string {
	switch {
	case u.enabled && u.running:
		return "is enabled and running"
	case u.running:
		return "runs"
	}
	return "is enabled and will start at the next boot"
}

// busy lists them. What cannot be read is left out: it is about a warning.
func (m machine) busy() []unit {
	found := map[string]*unit{}
	note := func(name string) *unit {
		if found[name] == nil {
			found[name] = &unit{name: name}
		}
		return found[name]
	}
	for _, dir := range m.units {
		for _, kind := range []string{"wants", "requires"} {
			links, _ := filepath.Glob(filepath.Join(dir, "*."+kind, "*.service")) // the pattern is right
			for _, l := range links {
				note(filepath.Base(l)).enabled = true
			}
		}
	}
	groups, _ := filepath.Glob(filepath.Join(m.run, "*.service"))
	for _, g := range groups {
		if b, err := os.ReadFile(filepath.Join(g, "cgroup.events")); err == nil && bytes.Contains(b, []byte("populated 1")) {
			note(filepath.Base(g)).running = true
		}
	}
	m.links = m.readLinks()
	var out []unit
	for _, u := range found {
		if texts, err := m.text(u.name); err == nil {
			u.argv = spec.UnitProgram(u.name, texts)
		}
		if len(u.argv) > 0 {
			out = append(out, *u)
		}
	}
	slices.SortFunc(out, func(a, b unit) int { return strings.Compare(a.name, b.name) })
	return out
}

// sameProgram says whether two command lines start the same program. For an interpreter or podman, the arguments count too.
func sameProgram(a, b []string) bool {
	if len(a) == 0 || len(b) == 0 || resolved(a[0]) != resolved(b[0]) {
		return false
	}
	base := strings.TrimRight(filepath.Base(resolved(a[0])), "0123456789.")
	if !slices.Contains([]string{"python", "perl", "ruby", "node", "java", "php", "sh", "bash", "dash", "env", "busybox", "podman"}, base) {
		return true
	}
	return slices.Equal(a[1:], b[1:])
}

func resolved(path string) string {
	if p, err := filepath.EvalSymlinks(path); err == nil {
		return p
	}
	return path
}

// besideSystemd warns of the processes of a spec whose programs systemd starts, too.
func (m machine) besideSystemd(s *cluster.Spec, self string) []api.Obstacle {
	if launch.Simulated() {
		return nil // the units of the machine that runs the test do not count
	}
	var out []api.Obstacle
	var busy []unit
	for i := range s.Services {
		sv := &s.Services[i]
		if !slices.Contains(sv.Nodes, self) {
			continue
		}
		for k := range sv.Processes {
			if busy == nil {
				busy = m.busy()
			}
			for _, u := range busy {
				if p := &sv.Processes[k]; sameProgram(cluster.Program(u.argv), cluster.Program(p.Start)) {
					out = append(out, api.Obstacle{Service: sv.Name, Where: fmt.Sprintf("process %q start", p.Name),
						What: fmt.Sprintf("systemd also starts %s: %s %s", cluster.Program(p.Start)[0], u.name, u.state()), Remedy: "on " + self + ": systemctl disable --now " + strings.TrimSuffix(u.name, ".service")})
				}
			}
		}
	}
	return out
}
