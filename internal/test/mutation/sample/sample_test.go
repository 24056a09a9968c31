package main

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestMain(m *testing.M) {
	runAsInit()
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// shop returns the example's text, and the kind and verdict that its comments expect in each line.
func shop(t *testing.T) ([]byte, map[int][]string) {
	text, err := os.ReadFile("testdata/shop/shop.go")
	must(t, err)
	want := map[int][]string{}
	for i, line := range strings.Split(string(text), "\n") {
		if _, comment, ok := strings.Cut(line, " // "); ok {
			want[i+1] = strings.Fields(comment)
		}
	}
	return text, want
}

func TestMutantsAreFoundAndKeepTheirIDsWhenLinesMove(t *testing.T) {
	text, want := shop(t)
	found, _, err := instrument("shop.go", text)
	must(t, err)
	moved, _, err := instrument("shop.go", append([]byte("\n\n"), text...))
	must(t, err)
	if len(found) != len(want) {
		t.Fatalf("found %v, want %v", found, want)
	}
	for i, m := range found {
		if !slices.Contains(want[m.line], m.kind) || moved[i].id() != m.id() {
			t.Errorf("found %v, and then %v; want %v", m, moved[i], want[m.line])
		}
	}
	first := sample(found, 1, 4)
	slices.Reverse(found)
	if len(first) != 4 || !slices.Equal(first, sample(found, 1, 4)) || slices.Equal(first, sample(found, 2, 4)) {
		t.Errorf("the sample does not depend on the seed alone: %v", first)
	}
}

func TestEveryEquivalentMutantExistsAndHasAReason(t *testing.T) {
	all, _, err := instrumentTree("../../../..", targets)
	must(t, err)
	for id, reason := range equivalents() {
		if _, err := filter(all, nil, []string{id}); err != nil || reason == "" {
			t.Errorf("equivalent.txt lists %s with the reason %q: %v", id, reason, err)
		}
	}
	for _, dir := range targets {
		if some, err := filter(all, []string{"./" + dir}, nil); err != nil || len(some) == len(all) {
			t.Errorf("%s has %d of %d mutants: %v", dir, len(some), len(all), err)
		}
	}
}

// A process that outlived its test would keep its cgroup from being removed, which is an error of the suite.
func TestVerdicts(t *testing.T) {
	tier.Cluster(t)
	nstest.NeedRoot(t)
	var out strings.Builder
	s := &suite{root: t.TempDir(), work: t.TempDir(), cache: t.TempDir(), workers: 2, hang: 10 * time.Second, out: &out}
	must(t, cmp.Or(os.CopyFS(s.root, os.DirFS("testdata")),
		os.CopyFS(s.root+"/internal/test/mutation/probe", os.DirFS("../probe")),
		os.WriteFile(s.root+"/go.mod", []byte("module "+strings.TrimSuffix(module, "/")+"\ngo 1.27\n"), 0o600)))
	mutants, sources, err := instrumentTree(s.root, []string{"shop"})
	must(t, err)
	must(t, s.prepare(t.Context(), sources, mutants, []string{"./..."}))
	if err := s.measure(t.Context(), mutants, nil); err == nil || !strings.Contains(err.Error(), "killed 44%") {
		t.Errorf("four kills of nine give the error %v", err)
	}
	_, want := shop(t)
	for _, m := range mutants {
		if line := fmt.Sprintf("%-10s %v", want[m.line][1], m); !strings.Contains(out.String(), line) {
			t.Errorf("missing: %s", line)
		}
	}
	must(t, s.measure(t.Context(), mutants[:1], nil))
	if s.measure(t.Context(), mutants[:1], map[string]string{mutants[0].id(): "a reason"}) == nil {
		t.Error("an equivalent mutant counts as killed")
	}
	t.Log(out.String())

	out.Reset()
	s.tests, s.survey = nil, &survey{only: regexp.MustCompile(""), cpu: time.Minute}
	s.hang = time.Minute // a survey does not confirm a hang
	must(t, s.prepare(t.Context(), sources, mutants, []string{"./..."}))
	must(t, s.runSurvey(t.Context(), mutants))
	for _, m := range mutants {
		if v := verdict(want[m.line][1]); strings.Contains(out.String(), m.id()) == (v == killed || v == hung) {
			t.Errorf("%v is %s, but the survey lists:\n%s", m, v, &out)
		}
	}
}
