package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/hanode/hanode/internal/test/tier"
)

// The kinds of entries, which are also make targets.
const (
	suite = "suite"
	bench = "bench"
)

// entry is a long suite or a benchmark.
type entry struct {
	kind, name   string
	takes, about string
	needs        string // in addition to Go and root
	steps        []step
}

// step is a shell command, or a run of go test. The shell expands all fields.
type step struct {
	shell string // if it fails, the remaining steps do not run

	env, packages, run, skip string
	timeout                  string // by default, there is none
	flags                    string

	expand func() ([]step, error) // if set, its result replaces this step
}

func (s step) script() string {
	if s.shell != "" {
		return s.shell
	}
	line := fmt.Sprintf(`MAKEFLAGS= %s $GO test %s -json -p 1 -count=1 -vet=off -timeout %s`,
		s.env, s.packages, cmp.Or(s.timeout, "0"))
	if s.run != "" {
		line += ` -run "` + s.run + `"`
	}
	if s.skip != "" {
		line += ` -skip "` + s.skip + `"`
	}
	return line + " " + s.flags
}

// variables returns the make variables that the steps use, with their defaults.
func (e entry) variables() (all []string) {
	reference := regexp.MustCompile(`\$\{?([A-Z_]+)(?::-([^}$]*)\})?`)
	seen := []string{"GO", "MAKE", "PWD", "AXE", "OIDC"}
	for _, s := range e.steps {
		for _, m := range reference.FindAllStringSubmatch(s.script(), -1) {
			name, value := m[1], m[2]
			if strings.Contains(value, " ") {
				value = `"` + value + `"`
			}
			if !slices.Contains(seen, name) {
				seen, all = append(seen, name), append(all, name+"="+value)
			}
		}
	}
	return all
}

// prelude defines what steps can use, in addition to the temporary directory $scratch.
const prelude = `set -e; : "${GO:=go}" "${MAKE:=make}"; abs() { [ -z "$1" ] || realpath -ms -- "$1"; }; `

func shell(ctx context.Context, script string, env ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", prelude+script)
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	return cmd
}

// run runs an entry. It has the machine to itself, so time bounds are enforced unless a step selects another tier.
func (e entry) run(ctx context.Context, out io.Writer) error {
	e.describe(out)
	scratch, err := os.MkdirTemp("", "hanode-suite-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	r := runner{out: out, env: []string{"scratch=" + scratch, tier.Variable + "=timing"}}
	if e.kind == suite {
		r.env = append(r.env, "HANODE_SEED="+cmp.Or(os.Getenv("HANODE_SEED"), "random"))
	}
	err = r.runSteps(ctx, e.steps)
	if err = errors.Join(append(r.problems, err)...); err != nil {
		return fmt.Errorf("%s %s failed:\n%w", e.kind, e.name, err)
	}
	fmt.Fprintf(out, "%s %s passed\n", e.kind, e.name)
	return nil
}

// runner runs the steps of one entry.
type runner struct {
	out      io.Writer
	env      []string
	problems []error // tests that failed or were skipped
}

func (r *runner) runSteps(ctx context.Context, steps []step) error {
	for _, s := range steps {
		if err := r.runStep(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) runStep(ctx context.Context, s step) error {
	if s.expand != nil {
		steps, err := s.expand()
		if err != nil {
			return err
		}
		return r.runSteps(ctx, steps)
	}
	fmt.Fprintln(r.out, "+", s.script())
	cmd := shell(ctx, s.script(), r.env...)
	if s.shell != "" {
		cmd.Stdout = r.out
		return cmd.Run()
	}
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	problems := readEvents(events, r.out)
	if err := errors.Join(append(problems, cmd.Wait())...); err != nil {
		r.problems = append(r.problems, fmt.Errorf("go test %s (%s):\n%w", s.packages, cmp.Or(s.env, "no variables"), err))
	}
	return nil
}

// readEvents copies the text in the output of go test -json. It returns the tests that failed or had to skip.
func readEvents(events io.Reader, out io.Writer) (problems []error) {
	lastLine := map[string]string{} // of each test
	passed := false
	for in := bufio.NewReader(events); ; {
		line, err := in.ReadBytes('\n')
		var e struct{ Action, Test, Output string }
		if json.Unmarshal(line, &e) != nil {
			e.Output = string(line)
		}
		fmt.Fprint(out, e.Output)
		switch text := strings.TrimSpace(e.Output); {
		case e.Test == "":
		case e.Action == "pass":
			passed = true
		case e.Action == "fail":
			problems = append(problems, fmt.Errorf("  %s failed", e.Test))
		case e.Action == "skip" && !isPermittedSkip(lastLine[e.Test]):
			problems = append(problems, fmt.Errorf("  %s had to skip: %s", e.Test, lastLine[e.Test]))
		case text != "" && !strings.HasPrefix(text, "--- ") && !strings.HasPrefix(text, "=== "):
			lastLine[e.Test] = text
		}
		if err != nil {
			break
		}
	}
	if !passed && len(problems) == 0 {
		return []error{errors.New("  no test ran")}
	}
	return problems
}

func isPermittedSkip(line string) bool {
	return strings.HasSuffix(line, ": "+tier.NotSelected) || strings.HasSuffix(line, ": "+tier.Replayed)
}
