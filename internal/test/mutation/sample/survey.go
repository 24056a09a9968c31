package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// survey lists the mutants that still need a test. It trades accuracy for speed, so its result is not a measurement:
// a failure is not confirmed, a killed mutant is never tried again, and the results of a test are reused until the
// file that declares it changes.
type survey struct {
	only  *regexp.Regexp // the tests to use
	fresh bool           // do not reuse their results
	cpu   time.Duration  // for the expensive tests of one mutant

	mu      sync.Mutex
	log     *os.File
	results map[[2]uint64]bool // a mutant and a test that it has passed, or 0 if it was killed
}

// Tests below cheapTest share one process, because starting it is most of their cost.
const (
	cheapTest = 100 * time.Millisecond
	maxBatch  = 40
)

// surveyTests returns the selected tests of a package, with their coverage if it is known.
func (s *suite) surveyTests(ctx context.Context, dir, program string) ([]*test, error) {
	tests, err := s.listTests(ctx, dir, program)
	if err != nil {
		return nil, err
	}
	tests = slices.DeleteFunc(tests, func(t *test) bool { return !s.survey.only.MatchString(t.Name) })
	files, _ := filepath.Glob(filepath.Join(s.root, dir, "*_test.go")) // a bad pattern finds nothing
	for _, file := range files {
		raw, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		source := string(raw)
		for _, t := range tests {
			if function, _, _ := strings.Cut(t.Name, "/"); strings.Contains(source, "func "+function+"(") {
				t.version = hash(dir, t.Name, source)
				if text, err := os.ReadFile(s.surveyFile(t)); err == nil && !s.survey.fresh {
					_ = json.Unmarshal(text, t) // otherwise the test runs again
				}
			}
		}
	}
	return tests, nil
}

func (s *suite) surveyFile(t *test) string {
	return filepath.Join(s.cache, fmt.Sprintf("survey-%010x.json", t.version))
}

func (v *survey) open(path string) (err error) {
	if v.log, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644); err != nil {
		return err
	}
	text, err := os.ReadFile(path)
	v.results = map[[2]uint64]bool{}
	for line := range strings.Lines(string(text)) {
		var r [2]uint64
		if _, err := fmt.Sscanf(line, "%x %x\n", &r[0], &r[1]); err == nil {
			v.results[r] = true
		}
	}
	return err
}

func (v *survey) has(m mutant, version uint64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.results[[2]uint64{m.key, version}]
}

func (v *survey) add(m mutant, version uint64) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.results[[2]uint64{m.key, version}] = true
	_, err := fmt.Fprintf(v.log, "%s %x\n", m.id(), version)
	return err
}

// runSurvey prints the mutants that are not killed, in the order of the source.
func (s *suite) runSurvey(ctx context.Context, mutants []mutant) error {
	if err := s.survey.open(filepath.Join(s.cache, "survey.log")); err != nil {
		return err
	}
	defer s.survey.log.Close()
	slices.SortStableFunc(s.tests, func(a, b *test) int { return cmp.Compare(a.CPU, b.CPU) })
	isKilled := func(m mutant) bool { return s.survey.has(m, 0) }
	alive := slices.DeleteFunc(slices.Clone(mutants), isKilled)
	if err := parallel(ctx, s.workers, alive, s.tryBatches); err != nil {
		return err
	}
	alive = slices.DeleteFunc(alive, isKilled)
	for _, m := range alive {
		if len(s.covering(m)) == 0 {
			s.printf("%-10s %v", uncovered, m)
		} else {
			s.printf("%-10s %v", survived, m)
		}
	}
	s.printf("%d of %d mutants have not failed a test.", len(alive), len(mutants))
	return nil
}

// batches groups the tests that are still to be tried against a mutant. Each group runs in one process.
func (s *suite) batches(m mutant) (batches [][]*test) {
	left := s.survey.cpu
	for _, t := range s.covering(m) {
		if t.CPU >= cheapTest {
			if left <= 0 {
				break
			}
			left -= t.CPU
		}
		if s.survey.has(m, t.version) && !s.survey.fresh {
			continue
		}
		fits := func(b []*test) bool { return t.CPU < cheapTest && b[0].program == t.program && len(b) < maxBatch }
		if i := slices.IndexFunc(batches, fits); i >= 0 {
			batches[i] = append(batches[i], t)
		} else {
			batches = append(batches, []*test{t})
		}
	}
	return batches
}

func (s *suite) tryBatches(ctx context.Context, m mutant) error {
	for _, batch := range s.batches(m) {
		limit := limits{wall: s.hang / 10, cpu: time.Second}
		var names []string
		for _, t := range batch {
			limit.wall, limit.cpu, names = limit.wall+2*t.Took, limit.cpu+2*t.CPU, append(names, t.Name)
		}
		r, err := s.isolate(ctx, batch[0].dir, m.key, limit, batch[0].program, runFlag(names...), "-test.failfast")
		if err != nil {
			return err
		}
		if !r.passed {
			return s.survey.add(m, 0)
		}
		for _, t := range batch {
			if err := s.survey.add(m, t.version); err != nil {
				return err
			}
		}
	}
	return nil
}
