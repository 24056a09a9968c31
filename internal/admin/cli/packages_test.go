package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A package that starts or stops a daemon moves services at a moment that nobody chose. A removal only disables the units.
func TestPackagesTouchNoDaemon(t *testing.T) {
	for script, disables := range map[string]bool{
		"postinstall configure": false, "postinstall 1": false, "postinstall 2": false,
		"preremove upgrade": false, "preremove failed-upgrade": false, "preremove 1": false, "preremove remove": true, "preremove 0": true,
	} {
		bin := t.TempDir()
		for _, program := range []string{"systemctl", "getent", "groupadd", "useradd", "ldconfig"} {
			if err := os.WriteFile(filepath.Join(bin, program), []byte("#!/bin/sh\necho "+program+` "$@" >>`+bin+"/calls\n"), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		cmd := exec.Command("/bin/sh", strings.Fields("../../../contrib/packages/"+script)...)
		cmd.Env = []string{"PATH=" + bin} // any other program fails the script
		if out, err := cmd.CombinedOutput(); err != nil || strings.Contains(string(out), "not found") {
			t.Errorf("%s: %v: %s", script, err, out)
		}
		b, _ := os.ReadFile(bin + "/calls")
		calls := string(b)
		if strings.Contains(calls, "disable hanode.service hanode-web.service") != disables {
			t.Errorf("%s: disables the units: want %v\n%s", script, disables, calls)
		}
		for _, word := range []string{"start", "stop", "kill", " enable", "--now"} {
			if strings.Contains(calls, word) {
				t.Errorf("%s:\n%s", script, calls)
			}
		}
	}
}

// dpkg and rpm compare digits as numbers, letters as text, and take ~ for earlier than nothing.
func TestVersionsOfPackagesSort(t *testing.T) {
	version := func(described string) string {
		b, err := exec.Command("../../../contrib/packages/version", described).Output()
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(b))
	}
	for described, want := range map[string]string{
		"v0.2.0": "0.2.0", "v0.2.0-3-g5eec390": "0.2.0+3.g5eec390", "v0.2.0-3-g5eec390-dirty": "0.2.0+3.g5eec390.dirty", "v0.3.0-rc1": "0.3.0~rc1",
		"v0.3.0-rc1-3-g5eec390": "0.3.0~rc1+3.g5eec390",
	} {
		if got := version(described); got != want {
			t.Errorf("%s is %s, want %s", described, got, want)
		}
	}
	if got := version("1.0.0-dev.d737c06"); !strings.HasPrefix(got, "1.0.0~dev.") || !strings.HasSuffix(got, ".d737c06") {
		t.Errorf("a commit without a tag is %s", got)
	}
}

func TestEachCommitHasALaterVersion(t *testing.T) {
	script, err := filepath.Abs("../../../contrib/packages/version")
	if _, missing := exec.LookPath("dpkg"); err != nil || missing != nil {
		t.Skip("needs dpkg")
	}
	repository := t.TempDir()
	earlier := "0.0~git20261226.34251dde" // a released version
	for _, step := range []struct{ at, change, program string }{
		{"00:00:01", "git init -q; declare 1.0.0-rc1", `1.0.0-rc1-dev\.[0-9a-f]{7}`},
		{"00:00:01", "commit", `1.0.0-rc1-dev\.[0-9a-f]{7}`},
		{"09:00:00", "commit; git tag other", `1.0.0-rc1-dev\.[0-9a-f]{7}`},
		{"09:00:00", "git tag v1.0.0-rc1", `1.0.0-rc1`},
		{"10:00:00", "declare 1.0.0; git tag v1.0.0", `1.0.0`},
		{"10:00:00", "echo >>VERSION", `1.0.0-dirty`},
		{"11:00:00", "declare 1.0.1", `1.0.1-dev\.[0-9a-f]{7}`},
		{"11:00:00", "git tag v1.0.1; commit", `1.0.1-1-g[0-9a-f]{7}`},
	} {
		cmd := exec.Command("sh", "-ec", `commit() { git -c user.name=test -c user.email=test@example.org commit -q --allow-empty -m next; }
declare() { echo $1 >VERSION; git add VERSION; commit; }
`+step.change+`; "$0"; "$0" "$("$0")"`, script)
		cmd.Dir, cmd.Env = repository, []string{"PATH=" + os.Getenv("PATH"), "GIT_COMMITTER_DATE=2026-12-26T" + step.at + "Z"}
		out, err := cmd.Output()
		program, later, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
		if !regexp.MustCompile("^" + step.program + "$").MatchString(program) {
			t.Errorf("after %s, the program reports %q, want %s", step.change, program, step.program)
		}
		if err != nil || exec.Command("dpkg", "--compare-versions", earlier, "lt", later).Run() != nil {
			t.Errorf("%q does not sort after %q (%v)", later, earlier, err)
		}
		earlier = later
	}
}

func TestAUnitOfThePackageIsNotWrittenAgain(t *testing.T) {
	root := t.TempDir()
	u := Unit{Name: "hanode", Description: "hanode node", Exec: []string{"/usr/bin/hanode", "run"}, Runtime: "hanode", Node: true}
	packaged := filepath.Join(root, packagedDir, "hanode.service")
	if err := os.MkdirAll(filepath.Dir(packaged), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(packaged, []byte(u.Text()), 0o644); err != nil {
		t.Fatal(err)
	}
	if path, err := u.Install(root); err != nil || path != packaged {
		t.Errorf("%s, %v", path, err)
	}
	u.Exec = append(u.Exec, "--data", "/srv/state")
	if path, err := u.Install(root); err != nil || path != filepath.Join(root, unitDir, "hanode.service") {
		t.Errorf("another state directory: %s, %v", path, err)
	}
}
