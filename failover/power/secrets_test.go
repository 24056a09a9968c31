package power

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSecretsAreReadStrictlyAndNeverShown(t *testing.T) {
	for _, x := range []struct {
		text    string
		mode    os.FileMode
		refusal string
	}{
		{"# ipmi\npassword=hunter2\n", 0o600, ""},
		{"\ufeffpassword = hunter2\r\n\r\n", 0o400, ""},
		{"password=hunter2", 0o640, "mode 600"},
		{"hunter2\n", 0o600, "line 1"},
		{"password=hunter2\raction=on", 0o600, "line 1"},
		{"password=hunter2\naction=on\n", 0o600, "sets action"},
		{strings.Repeat("password=hunter2\n", 2000), 0o600, "larger than"},
	} {
		file := filepath.Join(t.TempDir(), "secrets")
		if err := os.WriteFile(file, []byte(x.text), 0o600); err != nil || os.Chmod(file, x.mode) != nil {
			t.Fatal(err)
		}
		got, err := readSecrets(file)
		if x.refusal == "" && (err != nil || got["password"] != "hunter2") {
			t.Errorf("%q: got %v, %v", x.text, got, err)
		}
		if x.refusal != "" && (err == nil || !strings.Contains(err.Error(), x.refusal) || strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("%.40q: got %v, want a refusal with %q", x.text, err, x.refusal)
		}
	}
	for output, want := range map[string]string{
		"DEBUG: start\n2026-01-01 ERROR: login with hunter2 failed\nuse -h": "login with *** failed",
		"the output ends in hunt": "the output ends in ***",
	} {
		if got := reason([]byte(output), map[string]string{"password": `"hunter2"`}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestOnlyAWatchdogIsOpened(t *testing.T) {
	if _, err := OpenWatchdog("/dev/null", 0); err == nil || !strings.Contains(err.Error(), "not a watchdog") {
		t.Errorf("got %v", err)
	}
}
