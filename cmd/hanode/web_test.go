package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/admin/action"
)

func TestTheConsoleListensOnlyWhereNobodyCanReadAlong(t *testing.T) {
	w := newWorld(t)
	w.want(2, "", "refusing to listen on 10.0.0.11:7443 without HTTPS", "web", "--listen", "10.0.0.11:7443")
	w.want(2, "", "refusing to listen on :7443 without HTTPS", "web", "--listen", ":7443")
	w.want(2, "", "--cert and --key must be used together", "web", "--cert", "x")
	w.want(2, "", "expected an address and port", "web", "--listen", "7443")
	file := filepath.Join(t.TempDir(), "x.pass")
	if err := os.WriteFile(file, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	w.want(2, "", "is not a valid credential file", "web", "--open", "--pass", file)
	for range 20 {
		ln, url, err := (&webOptions{open: true}).listener()
		if err != nil {
			t.Fatal(err)
		}
		ln.Close()
		if !strings.HasPrefix(url, "http://127.") || strings.HasSuffix(url, ":0") {
			t.Errorf("it listens on %s", url)
		}
	}
}

// What the console shows to be typed is taken by the command line.
func TestTheCommandsOfTheConsoleExist(t *testing.T) {
	e := newWorld(t).env(strings.NewReader(""), nil, nil)
	for _, line := range action.Commands() {
		args := strings.Fields(line)[1:]
		cmd, rest, err := commands(e).Find(args)
		if err == nil {
			err = cmd.ParseFlags(rest)
		}
		if err == nil {
			err = cmd.ValidateArgs(cmd.Flags().Args())
		}
		if err != nil || cmd.RunE == nil {
			t.Errorf("%s: %v", line, err)
		}
	}
}
