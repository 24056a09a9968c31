// Package mutation plants known bugs in the product's code, to show that a test finds each of them.
//
// A mutation is a file NAME.txt in testdata. It is applied through the -overlay flag of the go
// command, so the working tree is never changed:
//
//	# What the bug is.
//	test ./internal/daemon/tickets TestTheArbiterRefusesATakeover
//	want two sites are active
//	file internal/daemon/tickets/takeover.go
//	-	if !vote.Yes {
//	+	if false {
//
// Each "test" line names a package and a test that must fail, followed by any flags of the test.
// A "want" line is a regular expression for the output of the test before it, and "env" (NAME=VALUE)
// sets a variable for it. A run of "-" lines must occur exactly once in the file. The "+" lines
// after it take its place.
//
// "make test-mutations" runs them all. "make test" checks that each still matches the source.
package mutation

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// Mutation is one bug, and the tests that must find it.
type Mutation struct {
	Name  string
	Tests []Test
	root  string // of the module
	edits []edit
}

// Test is a test that must fail with a mutation.
type Test struct {
	Package, Name string
	Flags, Env    []string
	Want          string
}

type edit struct {
	file     string
	old, new []string
}

// All reads the mutations of the module whose root directory is root.
func All(root string) ([]*Mutation, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	files, err := filepath.Glob(filepath.Join(root, "internal/test/mutation/testdata/*.txt"))
	if err != nil {
		return nil, err
	}
	var all []*Mutation
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		m := &Mutation{Name: strings.TrimSuffix(filepath.Base(file), ".txt"), root: root}
		if err := m.parse(string(text)); err != nil {
			return nil, fmt.Errorf("mutation %s: %w", m.Name, err)
		}
		all = append(all, m)
	}
	return all, nil
}

func (m *Mutation) parse(text string) error {
	file, inOld := "", false
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		key, value, _ := strings.Cut(line, " ")
		words, t, e := strings.Fields(value), len(m.Tests)-1, len(m.edits)-1
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '-' && inOld:
			m.edits[e].old = append(m.edits[e].old, line[1:])
		case line[0] == '-' && file != "":
			m.edits = append(m.edits, edit{file: file, old: []string{line[1:]}})
		case line[0] == '+' && e >= 0:
			m.edits[e].new = append(m.edits[e].new, line[1:])
		case key == "file":
			file = value
		case key == "test" && len(words) >= 2:
			m.Tests = append(m.Tests, Test{Package: words[0], Name: words[1], Flags: words[2:]})
		case key == "want" && t >= 0:
			m.Tests[t].Want = value
		case key == "env" && t >= 0:
			m.Tests[t].Env = append(m.Tests[t].Env, value)
		default:
			return fmt.Errorf("unexpected line %q", line)
		}
		inOld = strings.HasPrefix(line, "-")
	}
	if len(m.Tests) == 0 || len(m.edits) == 0 {
		return errors.New("it needs a test and an edit")
	}
	return nil
}

// Overlay writes the changed files to dir, and returns the value for the go command's -overlay flag.
func (m *Mutation) Overlay(dir string) (string, error) {
	replace := map[string]string{}
	for _, e := range m.edits {
		path := filepath.Join(m.root, e.file)
		from, changed := replace[path]
		if !changed {
			from, replace[path] = path, filepath.Join(dir, strings.ReplaceAll(e.file, "/", "-"))
		}
		text, err := os.ReadFile(from)
		if err != nil {
			return "", err
		}
		old := strings.Join(e.old, "\n")
		if n := strings.Count(string(text), old); n != 1 {
			return "", fmt.Errorf("%s contains %q %d times, not once: update internal/test/mutation/testdata/%s.txt", e.file, old, n, m.Name)
		}
		if err := os.WriteFile(replace[path], []byte(strings.Replace(string(text), old, strings.Join(e.new, "\n"), 1)), 0o600); err != nil {
			return "", err
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, text, 0o600)
}

// Catch runs a test with the mutation, and returns its output. The error is nil only if that test
// failed as expected. A build error does not count. Programs that the test builds have the bug too.
func (m *Mutation) Catch(t Test, dir string) (string, error) {
	overlay, err := m.Overlay(dir)
	if err != nil {
		return "", err
	}
	want, err := regexp.Compile(t.Want)
	if err != nil {
		return "", err
	}
	cmd := exec.Command("go", append([]string{"test", "-vet=off", "-count=1", "-timeout=1h", t.Package, "-run=^" + t.Name + "$"}, t.Flags...)...)
	cmd.Dir, cmd.Env = m.root, append(append(os.Environ(), t.Env...), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay)
	out, err := cmd.CombinedOutput()
	switch {
	case err == nil:
		return string(out), fmt.Errorf("%s passes, or is skipped, with the mutation %s", t.Name, m.Name)
	case !strings.Contains(string(out), "--- FAIL: "+t.Name+" "):
		return string(out), fmt.Errorf("%s did not run to its end with the mutation %s: %w", t.Name, m.Name, err)
	case !want.Match(out):
		return string(out), fmt.Errorf("%s fails with the mutation %s, but its output does not match %q", t.Name, m.Name, t.Want)
	}
	return string(out), nil
}
