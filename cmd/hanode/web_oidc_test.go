package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTheConsoleRefusesAnUnsafeOrIncompleteLoginSetup(t *testing.T) {
	w := newWorld(t)
	const valid = "--url https://ops.example.org --oidc-issuer https://id.example.org --oidc-client-id hanode --oidc-role read:groups=staff"
	for flags, want := range map[string]string{
		"--url http://ops.example.org":                  "use https",
		"--url ops.example.org":                         "expected an address such as",
		"--url https://ops.example.org/login":           "for its own pages",
		"--oidc-issuer https://id.example.org":          "requires --url",
		"--url https://x --oidc-client-id hanode":       "--oidc-role is required",
		valid + " --oidc-issuer http://id.example.org":  "invalid --oidc-issuer",
		valid + " --oidc-role root:groups=staff":        `"root" is not a role`,
		valid + " --oidc-role admin=staff":              "ROLE:CLAIM=VALUE",
		valid + " --oidc-client-secret-file /not/there": "no such file",
	} {
		w.want(2, "", want, strings.Fields("web --listen 127.0.0.1:0 "+flags)...)
	}
}

func TestTheClientSecretIsOneLineInAPrivateFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	for _, c := range []struct {
		text string
		mode os.FileMode
		ok   bool
	}{{"s3cret", 0o600, true}, {"\ufeffs3cret\r\n", 0o640, true}, {"s3cret", 0o644, false}, {"s3cret", 0o602, false}, {"\xff\xfes\x003\x00", 0o600, false},
		{"\n", 0o600, false}, {"id\ns3cret", 0o600, false}, {strings.Repeat("s", 5000), 0o600, false}} {
		if os.WriteFile(file, []byte(c.text), 0o600) != nil || os.Chmod(file, c.mode) != nil {
			t.Fatal("cannot write", file)
		}
		if got, err := readClientSecret(file); (err == nil) != c.ok || c.ok && got != "s3cret" {
			t.Errorf("%.20q with mode %v: %.20q, %v", c.text, c.mode, got, err)
		}
	}
}
