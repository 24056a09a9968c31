package main

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
)

func TestTheTerminalConsoleRefusesWhatItCannotUse(t *testing.T) {
	w := newWorld(t)
	w.want(2, "", "needs an interactive terminal", "console")
	w.want(2, "", "invalid --fps 0", "console", "--fps", "0")
	w.want(2, "", "hanode operator create", "console", "--credential", filepath.Join(w.dir, "missing"))
}

func TestTheTerminalConsoleListsSavedCredentials(t *testing.T) {
	w := newWorld(t)
	dir := filepath.Join(w.dir, ".config", "hanode")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	valid := (&membership.Pass{Cluster: "paris", ClusterID: "1", Role: "read"}).Encode()
	for name, text := range map[string][]byte{"a.credential": valid, "broken.credential": nil, "notes.txt": valid} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	e := w.env(nil, io.Discard, io.Discard)
	e.socket, e.Getenv = api.DefaultSocket, func(name string) string { return map[string]string{"HOME": w.dir}[name] }
	for _, c := range []struct {
		options consoleOptions
		want    []string
	}{
		{consoleOptions{data: w.dir}, []string{"this node", "paris", "broken.credential"}},
		{consoleOptions{data: w.dir, credentials: []string{filepath.Join(dir, "notes.txt")}}, []string{"paris"}},
	} {
		clusters, hangUp, err := e.consoleClusters(c.options)
		hangUp()
		var names []string
		for _, cluster := range clusters {
			names = append(names, cluster.Name)
		}
		if err != nil || !slices.Equal(names, c.want) {
			t.Errorf("%+v: %q, %v; want %q", c.options, names, err, c.want)
		}
	}
}
