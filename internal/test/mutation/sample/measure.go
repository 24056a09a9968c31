package main

import (
	"context"
	"fmt"
	"sync"
	"time"
)

type verdict string

const (
	killed     verdict = "killed"
	hung       verdict = "hung"
	survived   verdict = "SURVIVED"
	uncovered  verdict = "UNCOVERED"
	equivalent verdict = "equivalent"
)

// measure prints the verdict on each mutant, and returns an error if too few are killed.
func (s *suite) measure(ctx context.Context, mutants []mutant, reasons map[string]string) error {
	var mu sync.Mutex
	count := map[verdict]int{}
	err := parallel(ctx, s.workers, mutants, func(ctx context.Context, m mutant) (err error) {
		v, detail, began := equivalent, reasons[m.id()], time.Now()
		if detail == "" {
			if v, detail, err = s.judge(ctx, m); err != nil {
				return fmt.Errorf("mutant %v: %w", m, err)
			}
		}
		s.printf("%-10s %v: %s (%v)", v, m, detail, time.Since(began).Round(time.Second))
		mu.Lock()
		defer mu.Unlock()
		count[v]++
		return nil
	})
	if err != nil {
		return err
	}
	kills := count[killed] + count[hung]
	s.printf("Killed %d of %d (%d by a hang). Survived: %d, uncovered: %d, equivalent: %d.",
		kills, len(mutants), count[hung], count[survived], count[uncovered], count[equivalent])
	if percent := 100 * kills / len(mutants); percent < requiredPercent {
		return fmt.Errorf("the tests killed %d%% of the mutants; %d%% are required", percent, requiredPercent)
	}
	return nil
}

func (s *suite) judge(ctx context.Context, m mutant) (_ verdict, detail string, _ error) {
	tests, began := s.covering(m), time.Now()
	if len(tests) == 0 {
		return uncovered, "no test reaches it", nil
	}
	for i, t := range tests {
		if s.budget > 0 && time.Since(began) > s.budget {
			return survived, fmt.Sprintf("the budget ended after %d of %d tests", i, len(tests)), nil
		}
		if v, err := s.try(ctx, t, m); err != nil || v != survived {
			return v, t.String(), err
		}
	}
	return survived, fmt.Sprintf("tests that reach it: %d", len(tests)), nil
}

// try runs one test against a mutant. Only the run that confirms a failure gets the full time limit.
func (s *suite) try(ctx context.Context, t *test, m mutant) (verdict, error) {
	limit := s.hang + 3*t.Took
	first, err := s.runTest(ctx, t, m.key, s.hang/6+2*t.Took)
	if err != nil || first.passed {
		return survived, err
	}
	control, err := s.runTest(ctx, t, 0, limit)
	if err != nil {
		return survived, err
	}
	if !control.passed {
		s.printf("warning: %v has now failed without a mutant:\n%.1500s", t, control.output)
		return survived, nil
	}
	second, err := s.runTest(ctx, t, m.key, limit)
	if err != nil || second.passed {
		return survived, err
	}
	if s.verbose {
		s.printf("%.4000s", second.output)
	}
	if second.took >= limit {
		return hung, nil
	}
	return killed, nil
}
