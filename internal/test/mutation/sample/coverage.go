package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hanode/hanode/internal/test/mutation/probe"
	"github.com/hanode/hanode/internal/test/tier"
)

// suite is one measurement.
type suite struct {
	root, work, cache string // directories: the module, this run's files, and the coverage maps
	workers           int
	hang, budget      time.Duration
	verbose           bool
	survey            *survey // nil for a measurement

	env   []string // of the go command and the tests
	goDir struct{ GOCACHE, GOMODCACHE, GOROOT string }
	tests []*test // those that pass without a mutant, cheapest first

	mu  sync.Mutex
	out io.Writer
}

// test is a top-level test, or a subtest of splitTests. Its exported fields are cached.
type test struct {
	Name      string
	Passed    bool
	Took, CPU time.Duration
	Reached   []uint64 // slots, sorted

	dir, program string
	version      uint64 // in a survey: of its source
}

func (t *test) String() string { return t.dir + " " + t.Name }

func (t *test) reaches(m mutant) bool {
	_, found := slices.BinarySearch(t.Reached, m.key%probe.Slots)
	return found
}

func (s *suite) printf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.out, format+"\n", args...)
}

// parallel calls f for each item, until the first error.
func parallel[T any](ctx context.Context, workers int, items []T, f func(context.Context, T) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(workers)
	for _, item := range items {
		g.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return f(ctx, item)
		})
	}
	return g.Wait()
}

func (s *suite) goCommand(ctx context.Context, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.Env, cmd.Stderr = s.root, s.env, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%v: %w\n%s", cmd, err, &stderr)
	}
	return out, nil
}

// prepare builds the tests that could reach one of the mutants, and finds out which ones they do reach.
func (s *suite) prepare(ctx context.Context, sources map[string][]byte, mutants []mutant, patterns []string) error {
	digest, err := s.writeOverlay(sources)
	if err != nil {
		return err
	}
	dirs, err := s.goCommand(ctx, "env", "-json", "GOCACHE", "GOMODCACHE", "GOROOT")
	if err := cmp.Or(err, json.Unmarshal(dirs, &s.goDir), os.MkdirAll(s.cache, 0o755)); err != nil {
		return err
	}
	mutated := map[string]bool{}
	for _, m := range mutants {
		mutated[module+filepath.Dir(m.file)] = true
	}
	const format = `{{.ImportPath}} {{join .Deps " "}}`
	packages, err := s.goCommand(ctx, append([]string{"list", "-test", "-f", format}, patterns...)...)
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(packages)) {
		paths := strings.Fields(line)
		dir, isTest := strings.CutSuffix(strings.TrimPrefix(paths[0], module), ".test")
		switch {
		case !isTest || strings.HasPrefix(dir, "internal/test/mutation"):
		case buildsPrograms(filepath.Join(s.root, dir)):
			err = s.addPackage(ctx, dir, digest)
		case slices.ContainsFunc(paths, func(p string) bool { return mutated[p] }):
			err = s.addPackage(ctx, dir, nil)
		}
		if err != nil {
			return err
		}
	}
	slices.SortStableFunc(s.tests, func(a, b *test) int { return cmp.Compare(a.Took, b.Took) })
	return nil
}

// writeOverlay makes every go command use the sources, and returns a digest of them.
func (s *suite) writeOverlay(sources map[string][]byte) ([]byte, error) {
	replace, digest := map[string]string{}, sha256.New()
	for i, file := range slices.Sorted(maps.Keys(sources)) {
		path := filepath.Join(s.work, fmt.Sprint(i, ".go"))
		replace[filepath.Join(s.root, file)] = path
		digest.Write(sources[file])
		if err := os.WriteFile(path, sources[file], 0o644); err != nil {
			return nil, err
		}
	}
	overlay := filepath.Join(s.work, "overlay.json")
	// The variables of the product would select other tiers and suites.
	s.env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "HANODE_") })
	s.env = append(s.env, "CGO_ENABLED=0", "GOFLAGS=-trimpath -buildvcs=false -overlay="+overlay)
	return digest.Sum(nil), writeJSON(overlay, map[string]any{"Replace": replace})
}

func writeJSON(path string, v any) error {
	text, err := json.Marshal(v)
	return errors.Join(err, os.WriteFile(path, text, 0o644))
}

// buildsPrograms reports whether the tests in dir may run code that they do not import.
func buildsPrograms(dir string) bool {
	files, _ := filepath.Glob(filepath.Join(dir, "*.go")) // a bad pattern finds nothing
	return slices.ContainsFunc(files, func(file string) bool {
		text, err := os.ReadFile(file)
		return err == nil && bytes.Contains(text, []byte(`"go", "build"`)) && bytes.Contains(text, []byte("cmd/"))
	})
}

// addPackage adds the tests of a package. Their cached coverage is valid for the same program and digest.
func (s *suite) addPackage(ctx context.Context, dir string, digest []byte) error {
	began := time.Now()
	program := filepath.Join(s.work, dir, filepath.Base(dir)+".test")
	if _, err := s.goCommand(ctx, "test", "-c", "-vet=off", "-ldflags=-s -w", "-o", program, "./"+dir); err != nil {
		return err
	}
	code, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	cached := filepath.Join(s.cache, fmt.Sprintf("%x.json", sha256.Sum256(append(code, digest...))))
	var tests []*test
	if s.survey != nil {
		tests, err = s.surveyTests(ctx, dir, program)
	} else if text, missing := os.ReadFile(cached); missing != nil || json.Unmarshal(text, &tests) != nil {
		tests, err = s.listTests(ctx, dir, program)
	}
	if err != nil {
		return err
	}
	if err := parallel(ctx, s.workers, tests, func(ctx context.Context, t *test) error {
		if t.dir, t.program = dir, program; t.Passed {
			return nil
		}
		r, err := s.runTest(ctx, t, 0, 5*tier.Hang)
		if t.Passed, t.Took, t.CPU, t.Reached = r.passed, r.took, r.cpu, r.reached; err == nil && !r.passed {
			s.printf("warning: %v is not used, because it fails without a mutant:\n%.1500s", t, r.output)
		}
		if err == nil && s.survey != nil {
			return writeJSON(s.surveyFile(t), t)
		}
		return err
	}); err != nil {
		return err
	}
	for _, t := range tests {
		if t.Passed {
			s.tests = append(s.tests, t)
		}
	}
	s.printf("mapped %d tests of %s in %v", len(tests), dir, time.Since(began).Round(time.Second))
	if s.survey != nil {
		return nil
	}
	return writeJSON(cached, tests)
}

func (s *suite) listTests(ctx context.Context, dir, program string) (tests []*test, _ error) {
	r, err := s.isolate(ctx, dir, 0, limits{wall: tier.Hang}, program, "-test.list=^(Test|Fuzz|Example)")
	if err != nil || !r.passed {
		return nil, errors.Join(fmt.Errorf("cannot list the tests of %s: %s", dir, r.output), err)
	}
	for _, name := range strings.Fields(r.output) {
		names := []string{name}
		if slices.Contains(splitTests, name) {
			// Only a run lists subtests. Without a temporary directory, each of them ends at once.
			r, err := s.isolate(ctx, dir, 0, limits{wall: 5 * tier.Hang}, "/usr/bin/env", "TMPDIR=/dev/null", program, runFlag(name), "-test.v")
			if err != nil {
				return nil, err
			}
			names = leaves(r.output)
		}
		for _, name := range names {
			tests = append(tests, &test{Name: name})
		}
	}
	return tests, nil
}

// splitTests are long tests whose subtests are independent, and are selected one by one.
var splitTests = []string{"TestOperations"}

// leaves returns the tests without subtests from the output of a verbose run.
func leaves(output string) (names []string) {
	for line := range strings.Lines(output) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "=== RUN   "); ok {
			names = append(slices.DeleteFunc(names, func(parent string) bool { return strings.HasPrefix(name, parent+"/") }), name)
		}
	}
	return names
}

func runFlag(names ...string) string {
	separators := strings.NewReplacer("/", "$/^", " ", "$|^")
	return "-test.run=^" + separators.Replace(regexp.QuoteMeta(strings.Join(names, " "))) + "$"
}

// runTest runs a test with the mutant that has a key, or with none for 0.
func (s *suite) runTest(ctx context.Context, t *test, key uint64, limit time.Duration) (result, error) {
	return s.isolate(ctx, t.dir, key, limits{wall: limit}, t.program, runFlag(t.Name), "-test.failfast")
}

func (s *suite) covering(m mutant) []*test {
	return slices.DeleteFunc(slices.Clone(s.tests), func(t *test) bool { return !t.reaches(m) })
}

// reportCoverage prints how many mutants are reached, which is an upper bound of the kill rate.
func (s *suite) reportCoverage(mutants []mutant, listUncovered bool) {
	total, reached := map[string]int{}, map[string]int{}
	for _, m := range mutants {
		covered := len(s.covering(m)) > 0
		if !covered && listUncovered {
			s.printf("%-10s %v", uncovered, m)
		}
		for _, group := range []string{filepath.Dir(m.file), "total", "total, " + m.kind} {
			if total[group]++; covered {
				reached[group]++
			}
		}
	}
	for _, group := range slices.Sorted(maps.Keys(total)) {
		s.printf("reached %5d of %5d (%3d%%) %s", reached[group], total[group], 100*reached[group]/total[group], group)
	}
}
