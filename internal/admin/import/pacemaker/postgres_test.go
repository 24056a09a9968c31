package pacemaker

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestImportedSpecsFailOver runs this command with PostgreSQL. Here a script records the arguments of runuser.
func TestOnlyADemotedPrimaryIsPromoted(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "runuser"), []byte("#!/bin/sh\nprintf '%s|' \"$@\"; echo\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	expect := func(want string) {
		t.Helper()
		cmd := exec.Command("/bin/sh", "-ec", promoteCommand("postgres", "/pg bin", "/conf", dir, []string{"-c", "config_file=/a b"}))
		cmd.Env = []string{"PATH=" + dir}
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != want {
			t.Errorf("got %q (%v), want %q", out, err, want)
		}
	}
	expect("")
	if err := os.WriteFile(filepath.Join(dir, "standby.signal"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	const control = "-u|postgres|--|/pg bin/pg_ctl|-t|3600|-D|"
	expect(control + "/conf|-o|'-c' 'config_file=/a b' -c listen_addresses=|start|\n" + control + dir + "|promote|\n" + control + dir + "|stop|\n")
}
