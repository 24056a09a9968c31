package mutation

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const root = "../../.."

func all(t *testing.T) []*Mutation {
	all, err := All(root)
	if err != nil || len(all) == 0 {
		t.Fatalf("found %d mutations: %v", len(all), err)
	}
	return all
}

func TestEveryMutationMatchesTheSource(t *testing.T) {
	for _, m := range all(t) {
		if _, err := m.Overlay(t.TempDir()); err != nil {
			t.Error(err)
		}
		for _, test := range m.Tests {
			files, _ := filepath.Glob(filepath.Join(root, test.Package, "*_test.go")) // a bad pattern finds nothing
			if !slices.ContainsFunc(files, func(file string) bool {
				text, err := os.ReadFile(file)
				return err == nil && strings.Contains(string(text), "func "+test.Name+"(")
			}) {
				t.Errorf("mutation %s names %s, which is not in %s", m.Name, test.Name, test.Package)
			}
		}
	}
}

// HANODE_MUTATIONS is "all", or names of mutations with commas between them.
func TestEveryMutationIsCaught(t *testing.T) {
	chosen := os.Getenv("HANODE_MUTATIONS")
	if chosen == "" {
		t.Skip("builds the product once for each mutation: make test-mutations")
	}
	mutations := all(t)
	if chosen != "all" {
		names := strings.Split(chosen, ",")
		mutations = slices.DeleteFunc(mutations, func(m *Mutation) bool { return !slices.Contains(names, m.Name) })
		if len(mutations) != len(names) {
			t.Fatalf("HANODE_MUTATIONS=%s names a mutation that is not in testdata", chosen)
		}
	}
	for _, m := range mutations {
		for _, test := range m.Tests {
			t.Run(m.Name+"/"+test.Name, func(t *testing.T) {
				out, err := m.Catch(test, t.TempDir())
				if err != nil {
					t.Fatalf("%v\n%s", err, out)
				}
				t.Logf("%.600s", strings.ReplaceAll(out, "--- FAIL: ", "caught by "))
			})
		}
	}
}
