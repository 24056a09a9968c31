package main

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
)

const root = "../../.."

var treeTests = sync.OnceValues(func() (tests, error) { return loadTests(root) })

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func matching(all tests, pattern string) tests {
	top, _, _ := strings.Cut(pattern, "/")
	re := regexp.MustCompile(top)
	return all.where(func(t test) bool { return re.MatchString(t.name) })
}

func (s step) selects(all tests) tests {
	skip := regexp.MustCompile(s.skip)
	return matching(all.in(strings.Fields(s.packages)...), s.run).where(func(t test) bool {
		return s.skip == "" || !skip.MatchString(t.name)
	})
}

func TestTheTableMatchesTheTests(t *testing.T) {
	all := must(treeTests())
	seen := map[string]bool{}
	for _, e := range table {
		name := e.kind + " " + e.name
		if seen[name] || e.takes == "" || e.about == "" || len(e.steps) == 0 {
			t.Errorf("%s is incomplete or listed twice", name)
		}
		seen[name] = true
		for _, s := range e.steps {
			selected := s.selects(all)
			for pkg := range strings.FieldsSeq(s.packages) {
				if len(selected.in(pkg)) == 0 {
					t.Errorf("%s: %q matches no test in %s", name, s.run, pkg)
				}
			}
			for _, word := range regexp.MustCompile(`\w*[a-z]\w*`).FindAllString(s.run, -1) {
				if len(matching(selected, word)) == 0 {
					t.Errorf("%s: %q matches no test in %s", name, word, s.packages)
				}
			}
			for _, test := range selected {
				for _, needed := range test.switches {
					if !regexp.MustCompile(" " + needed + "[ =]").MatchString(s.script()) {
						t.Errorf("%s: %s would skip without %s", name, test.name, needed)
					}
				}
			}
		}
	}
	for _, pkg := range slices.Concat(concurrent, simulations, exclusive) {
		if len(all.in(pkg)) == 0 {
			t.Errorf("the cluster tier names %s, which has no tests", pkg)
		}
	}
}

// A test without a switch is in a tier by construction.
func TestEveryTestIsInATierOrSuite(t *testing.T) {
	childProcess := []string{"HANODE_DRIVER", "HANODE_CRASH_CHILD"} // another test sets these
	optional := must(treeTests()).where(func(t test) bool {
		return len(t.switches) > 0 && !slices.Contains(childProcess, t.switches[0])
	})
	if len(optional) < 100 {
		t.Fatalf("only %d tests with a switch were found", len(optional))
	}
	listed := map[string]bool{}
	for _, e := range table {
		for _, s := range e.steps {
			for _, test := range s.selects(optional) {
				listed[test.pkg+test.name] = true
			}
		}
	}
	for _, test := range optional {
		if !listed[test.pkg+test.name] {
			t.Errorf("%s in %s skips without %v, and no entry of table.go runs it", test.name, test.pkg, test.switches)
		}
	}
}

func TestTestsAreClassifiedThroughTheirHelpers(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"internal/test/tier/tier.go": {Data: must(os.ReadFile(filepath.Join(root, "internal/test/tier/tier.go")))},
		"internal/test/help/help.go": {Data: []byte(`package help
			import "` + module + `internal/test/tier"
			type Bed struct{}
			func (Bed) Start() { tier.Cluster(nil) }`)},
		"p/p_test.go": {Data: []byte(`package p
			import ("flag"; "os"; "testing"; "` + module + `internal/test/tier"; "` + module + `internal/test/help")
			const variable = "HANODE_X"
			var seeds = flag.Int("seeds", tier.Size(1, 9), "")
			var measure = flag.Bool("measure", false, "")
			type slow struct{ *testing.T }
			type fast struct{ *testing.T }
			func (s slow) wait() { tier.AtMost(s, "", 0, 0) }
			func (fast) wait() {}
			func need(t *testing.T) { v := os.Getenv(variable); if v == "" { t.Skip() } }
			func TestPlain(t *testing.T) { fast{t}.wait(); if os.Getuid() != 0 { t.Skip() } }
			func TestMethod(t *testing.T) { t.Run("", func(t *testing.T) { slow{t}.wait() }) }
			func TestInterface(t *testing.T) { var w interface{ wait() } = slow{t}; w.wait() }
			func TestVariable(t *testing.T) { for range *seeds {} }
			func TestOtherPackage(t *testing.T) { help.Bed{}.Start() }
			func TestSwitches(t *testing.T) { need(t); if !*measure { t.Skip() } }`)},
	})
	if err != nil {
		t.Fatal(err)
	}
	want := tests{
		{pkg: "./p", name: "TestPlain"},
		{pkg: "./p", name: "TestMethod", timing: true},
		{pkg: "./p", name: "TestInterface", timing: true},
		{pkg: "./p", name: "TestVariable", cluster: true},
		{pkg: "./p", name: "TestOtherPackage", cluster: true},
		{pkg: "./p", name: "TestSwitches", switches: []string{"-measure", "HANODE_X"}},
	}
	if got := must(loadTests(dir)); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}
