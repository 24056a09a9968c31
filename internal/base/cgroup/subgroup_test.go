package cgroup

import (
	"os"
	"path/filepath"
	"testing"
)

// The scenario podman of the suite vms tests the same with systemd and real controllers.

func writeFiles(t *testing.T, top string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(top, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestTheDaemonLeavesOnlyTheCgroupOfAUnit(t *testing.T) {
	for own, want := range map[string]string{"hanode.service": "0", "hanode.service/daemon": "", "session-1.scope": ""} {
		top := t.TempDir()
		procs := own + "/daemon/cgroup.procs"
		writeFiles(t, top, map[string]string{procs: ""})
		err := enterSubgroup(filepath.Join(top, own))
		if got, _ := os.ReadFile(filepath.Join(top, procs)); err != nil || string(got) != want {
			t.Errorf("in %s: wrote %q, want %q: %v", own, got, want, err)
		}
	}
}

func TestResetDisablesTheControllersOfItsUnitOnly(t *testing.T) {
	const file = "/cgroup.subtree_control"
	top := t.TempDir()
	writeFiles(t, top, map[string]string{file: "pids\n", "other.service" + file: "pids\n", "hanode.service/.control" + file: "",
		"hanode.service" + file: "memory pids\n", "hanode.service/hanode-a/db/run" + file: "io\n"})
	if err := reset(top + "/hanode.service"); err == nil {
		t.Error("reset ran outside ExecStopPost= of a delegated unit")
	}
	if err := reset(top + "/hanode.service/.control"); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]string{"": "pids\n", "/other.service": "pids\n", "/hanode.service": "-memory -pids", "/hanode.service/hanode-a/db/run": "-io"} {
		if got, _ := os.ReadFile(top + dir + file); string(got) != want {
			t.Errorf("%s: got %q, want %q", dir, got, want)
		}
	}
}
