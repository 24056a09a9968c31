package examples

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster/spec"
)

func TestThePostgresHookRemovesOnlyAStalePidFile(t *testing.T) {
	s, wrong := spec.Parse("postgres", []byte(Find("postgres").Text))
	if len(wrong) > 0 {
		t.Fatal(wrong)
	}
	sv := s.Services[0]
	if len(sv.Hooks) != 1 || sv.Hooks[0].At != "before-start" {
		t.Fatalf("want one before-start hook, got %+v", sv.Hooks)
	}
	data := filepath.Join(t.TempDir(), "data directory")
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(data, link); err != nil {
		t.Fatal(err)
	}
	// A postmaster always has the data directory as its working directory.
	pidFileOf := func(dir string) string {
		cmd := exec.Command("sleep", "600")
		cmd.Dir = dir
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
		return fmt.Sprintf("%d\n%s\n1700000000\n5432\n", cmd.Process.Pid, data)
	}
	running, pidFile := pidFileOf(data), filepath.Join(data, "postmaster.pid")
	for _, c := range []struct {
		name, dir, content string
		absent, kept       bool
	}{
		{name: "the server runs", dir: data, content: running, kept: true},
		{name: "the server runs, and the path is a symbolic link", dir: link, content: running, kept: true},
		{name: "another process has the PID", dir: data, content: pidFileOf(t.TempDir())},
		{name: "no process has the PID", dir: data, content: "99999999\n"},
		{name: "the file is empty", dir: data},
		{name: "there is no file", dir: data, absent: true},
	} {
		os.Remove(pidFile)
		if !c.absent {
			if err := os.WriteFile(pidFile, []byte(c.content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		argv := slices.Clone(sv.Hooks[0].Exec)
		argv[slices.Index(argv, sv.Volumes[0].Path)] = c.dir
		if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
			t.Errorf("%s: the hook fails: %v\n%s", c.name, err, out)
		}
		if _, err := os.Stat(pidFile); (err == nil) != c.kept {
			t.Errorf("%s: postmaster.pid exists: %v, want %v", c.name, err == nil, c.kept)
		}
	}
}
