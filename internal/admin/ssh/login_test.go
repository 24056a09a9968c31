package ssh

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// behindLogin is this machine, reached by an ssh program that runs the given login script before the command.
func behindLogin(t *testing.T, login string) Machine {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	program := filepath.Join(t.TempDir(), "ssh")
	if err := os.WriteFile(program, []byte("#!/bin/sh\n"+login+"\nfor command; do :; done\nexec /bin/sh -c \"$command\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return Machine{To: "root@b", Program: program}
}

func TestTheOutputOfALoginIsNotTakenForTheScripts(t *testing.T) {
	for _, login := range []string{"printf 'Welcome'", "echo 'hanode: arch=vax'", `printf '\033]0;b\007'`} {
		var lines []string
		out, err := behindLogin(t, login).Run(t.Context(), Script{Text: "echo one; echo two", Each: func(l string) { lines = append(lines, l) }})
		if err != nil || out != "one\ntwo\n" || strings.Join(lines, ",") != "one,two" {
			t.Errorf("%s: output %q, lines %q, error %v", login, out, lines, err)
		}
	}
}

func TestALoginThatRunsNoCommandsIsQuoted(t *testing.T) {
	for login, want := range map[string]Trouble{
		`echo 'Please login as the user "debian" rather than the user "root".'; echo; exit 142`: {Text: `login as the user "debian"`, Do: "--ssh debian@b"},
		"echo 'This account is for sftp only.'; exit 0":                                         {Text: "sftp only", Do: "--ssh USER@b"},
	} {
		_, err := behindLogin(t, login).Look(t.Context(), 7400, nil)
		if err == nil {
			t.Fatalf("%s: no error", login)
		}
		if got := Explain(err); !strings.Contains(got.Text, want.Text) || !strings.Contains(got.Do, want.Do) {
			t.Errorf("%s: %+v, want %+v", login, got, want)
		}
	}
}

func TestDebianWithAnRpmProgramInstallsDebs(t *testing.T) {
	if os.Geteuid() != 0 || exec.Command("dpkg-query", "-W", "dpkg").Run() != nil {
		t.Skip("needs root on Debian or Ubuntu")
	}
	// An rpm with an empty database, as Debian's package installs it.
	bin := t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "rpm"), []byte("#!/bin/sh\nexit 1\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	out, err := Machine{}.Run(t.Context(), Script{Text: "PATH=" + Quote(bin) + ":$PATH\n" + lookScript, Args: []string{"7400"}})
	if err != nil || !strings.Contains(out, "packages=dpkg") || strings.Contains(out, "packages=rpm") {
		t.Errorf("%v\n%s", err, out)
	}
}
