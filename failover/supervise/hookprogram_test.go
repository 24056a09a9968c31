package supervise

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestAHookInheritsTheSettingsOfItsProcess(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/env", []byte("A=file\nB=file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	process := cluster.ProcessSpec{Name: "p", EnvFile: dir + "/env", RuntimeDir: dir + "/run", NoNewPrivs: true,
		Env: map[string]string{"B": "spec"}, Capabilities: cluster.Capabilities[3:4]}
	sv, hook := &cluster.ServiceSpec{Processes: []cluster.ProcessSpec{process}}, &cluster.HookSpec{Process: "p"}
	p, err := HookProgram(sv, hook, nil)
	if err != nil || !slices.Contains(p.Env, "A=file") || !slices.Contains(p.Env, "B=spec") || !slices.Equal(p.Caps, []int{3}) {
		t.Errorf("the hook is %+v, %v", p, err)
	}
	if _, err := os.Stat(process.RuntimeDir); err != nil {
		t.Error(err)
	}
	hook.User, hook.Group = "root", "adm"
	if p, err := HookProgram(sv, hook, nil); err != nil || p.User != "root" || p.Group != "adm" || p.Caps != nil || p.NoNewPrivs {
		t.Errorf("the hook with its own account is %+v, %v", p, err)
	}
	for why, change := range map[string]func(*cluster.ProcessSpec){
		"unknown process":   func(p *cluster.ProcessSpec) { p.Name = "q" },
		"environment_file":  func(p *cluster.ProcessSpec) { p.EnvFile += ".missing" },
		"runtime_directory": func(p *cluster.ProcessSpec) { p.RuntimeDir = p.EnvFile },
		"no-such-user":      func(p *cluster.ProcessSpec) { p.User = "no-such-user" },
	} {
		sv.Processes[0] = process
		change(&sv.Processes[0])
		if _, err := HookProgram(sv, hook, nil); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("got %v, want an error about %s", err, why)
		}
	}
}
