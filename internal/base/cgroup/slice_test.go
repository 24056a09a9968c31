package cgroup

import (
	"slices"
	"testing"
)

func TestASliceIsNamedAfterItsGroupAndLiesInThoseOfServiceAndNode(t *testing.T) {
	g := &Group{mark: "hanode-db-1/web"}
	want := `hanode-db\x2d1-web-nginx.slice`
	if got := g.SliceName("nginx"); got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
	parents := []string{"hanode.slice", `hanode-db\x2d1.slice`, `hanode-db\x2d1-web.slice`, want}
	if got := SliceParents(want); !slices.Equal(got, parents) {
		t.Fatalf("got %q, want %q", got, parents)
	}
}
