package api

import (
	"os/user"
	"testing"
)

func TestRolesOnTheSocket(t *testing.T) {
	_, err := user.LookupGroup(AdminGroup)
	widest := mayAll
	if err == nil {
		widest = mayOperate
	}
	for _, c := range []struct {
		uid    uint32
		groups string
		want   role
	}{{0, "", mayAll}, {0, ReadGroup, mayAll}, {7, ReadGroup, mayRead}, {7, AdminGroup, mayAll}, {7, "", widest}} {
		if got := roleOf(c.uid, func(g string) bool { return g == c.groups }); got != c.want {
			t.Errorf("uid %d in %q: %d, want %d", c.uid, c.groups, got, c.want)
		}
	}
}
