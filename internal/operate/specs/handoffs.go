package specs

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
)

// Unfenced is a command of a service that starts work which this node cannot fence, or a script that could not be examined.
type Unfenced struct {
	spec.Problem
	Unread bool // nothing is known against it

	command string
	inHook  bool
}

// FindUnfenced examines the processes and hooks of a service. volumes are those of this node: their scripts are not read, because that could wait for a standby.
// untracked says why this node cannot follow processes that leave their cgroup, or returns nil.
func FindUnfenced(sv *cluster.ServiceSpec, volumes []cluster.VolumeSpec, untracked func() error) []Unfenced {
	return thisMachine.findUnfenced(sv, volumes, untracked)
}

func (m machine) findUnfenced(sv *cluster.ServiceSpec, volumes []cluster.VolumeSpec, untracked func() error) (out []Unfenced) {
	if sv.Run == "everywhere" { // it has no lease to enforce
		return nil
	}
	examine := func(where string, c handoff.Command) {
		for _, f := range handoff.Find(c, scriptReader(volumes)) {
			if f.Kind != handoff.Leaves || untracked() != nil {
				what, remedy := describeHandoff(f, untracked)
				out = append(out, Unfenced{spec.Problem{Service: sv.Name, Where: where, What: what, Remedy: remedy}, f.Kind == handoff.Unread, f.Command, c.Hook})
			}
		}
	}
	for _, p := range sv.Processes {
		where := fmt.Sprintf("process %q ", p.Name)
		switch {
		case p.AllowUnfenced:
		case p.Systemd != "":
			texts, _ := m.text(p.Systemd) // Validate reports a missing unit
			for _, argv := range spec.UnitStartCommands(p.Systemd, texts) {
				examine(where+"systemd", handoff.Command{Argv: argv, ByInit: true})
			}
		default:
			examine(where+"start", handoff.Command{Argv: p.Start, Env: p.Env, Unprivileged: isUnprivileged(p.User)})
			examine(where+"promote", handoff.Command{Argv: p.Promote, Env: p.Env, Unprivileged: isUnprivileged(p.User)})
		}
	}
	for _, h := range sv.Hooks {
		if h.IsFenced() && !h.AllowUnfenced {
			examine(fmt.Sprintf("hook %q exec", h.Name), handoff.Command{Argv: h.Exec, Hook: true, Unprivileged: isUnprivileged(h.User)})
		}
	}
	return out
}

func isUnprivileged(user string) bool { return user != "" && user != "root" }

func describeHandoff(f handoff.Finding, untracked func() error) (what, remedy string) {
	const accept = "; if it is safe for this work to run on two nodes at once, set allow_unfenced = true"
	command := "`" + f.Command + "`"
	if f.File != "" {
		command += fmt.Sprintf(" (%s, line %d)", f.File, f.Line)
	}
	switch f.Kind {
	case handoff.Daemon:
		return fmt.Sprintf("%s hands the work to %s, outside the service's cgroup, where hanode cannot fence it", command, f.To), f.Remedy + accept
	case handoff.Leaves:
		return fmt.Sprintf("%s leaves the service's cgroup, and this node cannot follow it because %v", command, untracked()), f.Remedy + accept
	}
	return "hanode could not check whether it starts work outside the service's cgroup: " + f.Command, "compare it with the table in docs/fencing.md"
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
			return "", "", fmt.Errorf("%s is larger than %d KiB", path, handoff.MaxScript>>10)
		}
		text, err := io.ReadAll(io.LimitReader(f, handoff.MaxScript))
		return string(text), path, err
	}
}

// unfenced sorts what this node could not fence into refusals and warnings. Only a process is refused, and only for a command that the spec in force lacks.
// all are the services of the new spec, and changed those to examine.
func (m machine) unfenced(all, changed []cluster.ServiceSpec, now *cluster.Spec, node string, untracked func() error) (refused, warned []spec.Problem) {
	var volumes []cluster.VolumeSpec
	for i := range all {
		volumes = append(volumes, all[i].Volumes...)
	}
	for i := range changed {
		sv := &changed[i]
		if !slices.Contains(sv.Nodes, node) {
			continue
		}
		found := m.findUnfenced(sv, volumes, untracked)
		var old []Unfenced
		if len(found) > 0 && now != nil && now.Service(sv.Name) != nil {
			old = m.findUnfenced(now.Service(sv.Name), volumes, untracked)
		}
		for _, u := range found {
			inForce := slices.ContainsFunc(old, func(o Unfenced) bool { return o.Where == u.Where && o.command == u.command })
			switch {
			case u.Unread:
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

func (b *Orders) whyUntracked() error {
	if b.Cfg.Untracked == nil {
		return nil
	}
	return b.Cfg.Untracked()
}
