package preflight

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/spec/handoff"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/human"
)

// Unfenced is a command or dependency of a service that starts work which this node cannot fence, or a script that could not be examined.
type Unfenced struct {
	spec.Problem
	Uncertain bool // a script was not read, or only searched as text: apply warns, and the service can be protected

	command string
	inHook  bool // or in a check
}

// Host is what the search for unfenced work needs to know about this node.
type Host struct {
	Node      string
	Services  []cluster.ServiceSpec // of the whole spec
	Level     uint64                // the feature level of the cluster
	Untracked func() error          // says why this node cannot follow processes that leave their cgroup, or returns nil
}

// scripts does not read scripts on volumes, because that could wait for a standby.
func (h Host) scripts(sv *cluster.ServiceSpec) handoff.Scripts {
	volumes := slices.Clone(sv.Volumes)
	for i := range h.Services {
		volumes = append(volumes, h.Services[i].Volumes...)
	}
	return scriptReader(volumes)
}

// units are those that hanode runs on this node.
func (h Host) units() (out []string) {
	for i := range h.Services {
		for _, p := range h.Services[i].Processes {
			if p.Systemd != "" && slices.Contains(h.Services[i].Nodes, h.Node) {
				out = append(out, p.Systemd)
			}
		}
	}
	return out
}

// orAccept is the end of each remedy.
func (h Host) orAccept() string {
	const accept = "; if it is safe for this work to run on two nodes at once, set allow_unfenced = true"
	if h.Level < cluster.LevelMachines {
		return accept + " (available after hanode upgrade finish; a rolling upgrade can continue despite this finding)"
	}
	return accept
}

// FindUnfenced examines the processes, hooks and checks of a service.
func FindUnfenced(sv *cluster.ServiceSpec, h Host) []Unfenced { return thisMachine.findUnfenced(sv, h) }

func (m machine) findUnfenced(sv *cluster.ServiceSpec, h Host) (out []Unfenced) {
	if sv.Run == "everywhere" { // it has no lease to enforce
		return nil
	}
	scripts := h.scripts(sv)
	examine := func(where string, c handoff.Command) {
		for _, f := range handoff.Find(c, scripts) {
			if f.Kind != handoff.Leaves || h.Untracked() != nil {
				what, remedy := h.describe(f)
				out = append(out, Unfenced{spec.Problem{Service: sv.Name, Where: where, What: what, Remedy: remedy}, f.Kind == handoff.Unread || f.Kind == handoff.Suspected, f.Command, c.Hook})
			}
		}
	}
	for _, p := range sv.Processes {
		where := fmt.Sprintf("process %q ", p.Name)
		switch {
		case p.AllowUnfenced:
		case p.Systemd != "":
			for _, c := range m.startCommands(p.Systemd) {
				examine(where+"systemd", c)
			}
			for _, d := range m.unfencedDependencies(p.Systemd, h.units()) {
				what, remedy := d.describe()
				out = append(out, Unfenced{Problem: spec.Problem{Service: sv.Name, Where: where + "systemd", What: what, Remedy: remedy + h.orAccept()}, command: d.Unit})
			}
		default:
			examine(where+"start", handoff.Command{Argv: p.Start, Env: p.Env, Unprivileged: isUnprivileged(p.User)})
			examine(where+"promote", handoff.Command{Argv: p.Promote, Env: p.Env, Unprivileged: isUnprivileged(p.User)})
		}
	}
	for _, k := range sv.Hooks {
		if k.IsFenced() && !k.AllowUnfenced {
			examine(fmt.Sprintf("hook %q exec", k.Name), handoff.Command{Argv: k.Exec, Hook: true, Unprivileged: isUnprivileged(k.User)})
		}
	}
	for _, c := range sv.Checks {
		if !c.AllowUnfenced {
			examine(fmt.Sprintf("check %q %s", c.Name, c.Kind), handoff.Command{Argv: c.Argv, Hook: true, Unprivileged: isUnprivileged(c.User)})
		}
	}
	return out
}

func (m machine) startCommands(unit string) (out []handoff.Command) {
	texts, _ := m.text(unit) // Validate reports a missing unit
	for _, argv := range spec.UnitStartCommands(unit, texts) {
		out = append(out, handoff.Command{Argv: argv, ByInit: true})
	}
	return out
}

func isUnprivileged(user string) bool { return user != "" && user != "root" }

func quoteCommand(f handoff.Finding) string {
	if f.File == "" {
		return "`" + f.Command + "`"
	}
	return fmt.Sprintf("`%s` (%s, line %d)", f.Command, f.File, f.Line)
}

func (h Host) describe(f handoff.Finding) (what, remedy string) {
	command, remedy := quoteCommand(f), f.Remedy+h.orAccept()
	switch f.Kind {
	case handoff.Daemon:
		return fmt.Sprintf("%s delegates the work to %s, outside the service's cgroup, where hanode cannot fence it", command, f.To), remedy
	case handoff.Suspected:
		return fmt.Sprintf("a script appears to run %s, which delegates the work to %s, where hanode cannot fence it. No alarm will report this", command, f.To), remedy
	case handoff.Leaves:
		return fmt.Sprintf("%s leaves the service's cgroup, and this node cannot track it because %v", command, h.Untracked()), remedy
	}
	return "hanode could not check whether it starts work outside the service's cgroup: " + f.Command, "compare it with the table in docs/concepts/fencing.md"
}

// alreadyEscaped refuses to take over a running unit whose processes may have left its cgroup. They carry no mark, so hanode would never stop them.
// inForce are the units that hanode already runs.
func (m machine) alreadyEscaped(sv *cluster.ServiceSpec, h Host, inForce []string) (out []spec.Problem) {
	for _, p := range sv.Processes {
		if p.Systemd == "" || p.AllowUnfenced || sv.Run == "everywhere" || slices.Contains(inForce, p.Systemd) || !m.runsUnmanaged(p.Systemd) {
			continue
		}
		var found []handoff.Finding
		for _, c := range m.startCommands(p.Systemd) {
			found = append(found, handoff.Find(c, h.scripts(sv))...)
		}
		if i := slices.IndexFunc(found, func(f handoff.Finding) bool { return f.Kind == handoff.Leaves }); i >= 0 {
			out = append(out, spec.Problem{Service: sv.Name, Where: fmt.Sprintf("process %q systemd", p.Name),
				What:   fmt.Sprintf("%s is already running, and %s moves processes out of its cgroup. hanode cannot fence those that it did not start", p.Systemd, quoteCommand(found[i])),
				Remedy: fmt.Sprintf("run systemctl stop %s on %s, kill its remaining processes (systemd-cgls shows them, usually in user.slice), and apply again", p.Systemd, h.Node)})
		}
	}
	return out
}

// scriptReader reads scripts of this machine, except those on volumes.
func scriptReader(volumes []cluster.VolumeSpec) handoff.Scripts {
	onVolume := func(path string) bool {
		return slices.ContainsFunc(volumes, func(v cluster.VolumeSpec) bool { return strings.HasPrefix(filepath.Clean(path), v.Path+"/") })
	}
	return func(name string, sourced bool) (string, string, error) {
		path := name
		if !strings.Contains(name, "/") {
			path, _ = launch.LookPath(name, launch.BaseEnv("", ""))
		}
		if !filepath.IsAbs(path) || onVolume(path) {
			return "", "", nil
		}
		// Opening a device can have effects, and files of /proc and /sys claim a size that they do not have.
		st, err := os.Stat(path)
		if err != nil || !st.Mode().IsRegular() || st.Size() < 2 {
			return "", "", nil
		}
		f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
		if err != nil {
			return "", "", err
		}
		defer f.Close()
		head := make([]byte, 256)
		n, _ := f.ReadAt(head, 0)
		if !sourced && !handoff.IsScript(string(head[:n])) {
			return "", "", nil
		}
		if st.Size() > handoff.MaxScript {
			return "", "", fmt.Errorf("%s is larger than %s", path, human.Bytes(handoff.MaxScript))
		}
		text, err := io.ReadAll(io.LimitReader(f, handoff.MaxScript))
		return string(text), path, err
	}
}

// unfenced sorts what this node could not fence into refusals and warnings. Only a process is refused, and only for a command that the spec in force lacks.
// h has the services of the new spec, and changed are those to examine.
func (m machine) unfenced(changed []cluster.ServiceSpec, now *cluster.Spec, h Host) (refused, warned []spec.Problem) {
	before := h
	if before.Services = nil; now != nil {
		before.Services = now.Services
	}
	for i := range changed {
		sv := &changed[i]
		if !slices.Contains(sv.Nodes, h.Node) {
			continue
		}
		refused = append(refused, m.alreadyEscaped(sv, h, before.units())...)
		found := m.findUnfenced(sv, h)
		var old []Unfenced
		if len(found) > 0 && now != nil && now.Service(sv.Name) != nil {
			old = m.findUnfenced(now.Service(sv.Name), before)
		}
		for _, u := range found {
			inForce := slices.ContainsFunc(old, func(o Unfenced) bool { return o.Where == u.Where && o.command == u.command })
			switch {
			case u.Uncertain:
				warned = append(warned, u.Problem)
			case u.inHook || inForce:
				u.What += ". The service will not be shown as PROTECTED"
				warned = append(warned, u.Problem)
			default:
				refused = append(refused, u.Problem)
			}
		}
	}
	return refused, warned
}

func (b *Checker) whyUntracked() error {
	if b.Untracked == nil {
		return nil
	}
	return b.Untracked()
}
