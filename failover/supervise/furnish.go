package supervise

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
)

// furnish makes what a program finds on the machine when it starts, as units of systemd have it: its environment file, and its directory below /run.
func (p *proc) furnish() (err error) {
	p.fileEnv, err = furnish(&p.spec)
	return err
}

// furnish creates the runtime directory of a process and returns the variables of its environment file.
func furnish(spec *cluster.ProcessSpec) (fileEnv []string, err error) {
	if spec.EnvFile != "" {
		b, err := os.ReadFile(spec.EnvFile)
		if err != nil {
			return nil, fmt.Errorf("cannot read environment_file: %w", err)
		}
		fileEnv = environmentOf(string(b))
	}
	if spec.RuntimeDir == "" {
		return fileEnv, nil
	}
	id, err := launch.Lookup(spec.User, spec.Group)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(spec.RuntimeDir, 0o755); err != nil {
		return nil, fmt.Errorf("cannot create runtime_directory: %w", err)
	}
	if err := os.Lchown(spec.RuntimeDir, int(id.UID), int(id.GID)); err != nil {
		return nil, fmt.Errorf("cannot set the owner of runtime_directory %s: %w", filepath.Clean(spec.RuntimeDir), err)
	}
	return fileEnv, nil
}

// programOf is a command with the settings of a process. The process's env is applied after the given variables.
func programOf(spec *cluster.ProcessSpec, argv []string, env ...[]string) launch.Program {
	all := slices.Concat(launch.BaseEnv(spec.User, spec.Group), slices.Concat(env...))
	for k, v := range spec.Env {
		all = append(all, k+"="+v)
	}
	return launch.Program{
		Argv: argv, Env: lastOfEach(all), Dir: spec.Dir, User: spec.User, Group: spec.Group, Groups: spec.Groups,
		Umask: spec.Umask, NoNewPrivs: spec.NoNewPrivs, FilesMax: spec.FilesMax, Caps: capNumbers(spec.Capabilities),
	}
}

// HookProgram is what to start for a hook of sv, with env added to its environment. If the hook names a process, HookProgram
// reads that process's environment file and creates its runtime directory.
func HookProgram(sv *cluster.ServiceSpec, h *cluster.HookSpec, env []string) (launch.Program, error) {
	var spec cluster.ProcessSpec
	if h.Process != "" {
		p := sv.Process(h.Process)
		if p == nil {
			return launch.Program{}, fmt.Errorf("unknown process %q", h.Process)
		}
		spec = *p
	}
	fileEnv, err := furnish(&spec)
	if err != nil {
		return launch.Program{}, err
	}
	if h.User != "" {
		spec.User, spec.Group, spec.Groups, spec.Capabilities, spec.NoNewPrivs = h.User, "", nil, nil, false
	}
	if h.Group != "" {
		spec.Group = h.Group
	}
	program := programOf(&spec, h.Exec, fileEnv, env)
	program.Hostname = sv.Hostname
	return program, nil
}

// environmentOf reads NAME=value lines. A value may stand in quotes.
func environmentOf(text string) (env []string) {
	for line := range strings.Lines(text) {
		name, value, ok := strings.Cut(strings.TrimSpace(line), "=")
		name = strings.TrimSpace(strings.TrimPrefix(name, "export "))
		if !ok || name == "" || name[0] == '#' || name[0] == ';' {
			continue
		}
		value = strings.TrimSpace(value)
		if n := len(value); n >= 2 && (value[0] == '"' || value[0] == '\'') && value[n-1] == value[0] {
			value = value[1 : n-1]
		}
		env = append(env, name+"="+value)
	}
	return env
}

// capNumbers are the kernel's numbers of capabilities, whose names the spec has checked.
func capNumbers(names []string) (out []int) {
	for _, name := range names {
		if n := slices.Index(cluster.Capabilities, name); n >= 0 {
			out = append(out, n)
		}
	}
	return out
}
