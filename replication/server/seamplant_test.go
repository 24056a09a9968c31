package server_test

import (
	"slices"
	"testing"

	"github.com/hanode/hanode/internal/test/mutation"
	"github.com/hanode/hanode/internal/test/tier"
)

// These two bugs compare epochs where they should ask for the tenure, and so take a Bump for its end. Only the
// core and the data path together show them. "make test-mutations" plants the other bugs too.
func TestFaultsBetweenDecidingAndDataAreFound(t *testing.T) {
	tier.Cluster(t) // it builds this package twice
	mayMount(t)
	all, err := mutation.All("../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"write-refused-during-bump", "standby-refuses-bumped-active"} {
		t.Run(name, func(t *testing.T) {
			at := slices.IndexFunc(all, func(m *mutation.Mutation) bool { return m.Name == name })
			if at < 0 {
				t.Fatal("there is no such mutation")
			}
			if out, err := all[at].Catch(all[at].Tests[0], t.TempDir()); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}
