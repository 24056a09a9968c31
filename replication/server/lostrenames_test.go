package server

import (
	"os/exec"
	"testing"
)

// Both nodes lose power. The journal ends with a rename that cannot be replayed, because later operations reached only the files.
func TestAReplayKeepsWhatALostRenameHasMovedBack(t *testing.T) {
	g := newPowerRig(t, newCrashWorld(t, 1, "sync-on-fsync"), 256<<20)
	cases := []struct{ name, synced, unsynced, check string }{
		{"file", "echo data >a; mv a b", "mv b a; touch b", "grep data a"},
		{"directory", "mkdir a; echo data >a/f; mv a b", "mv b a; mkdir b", "grep data a/f"},
		{"nesting", "mkdir d p; echo data >p/f; mv d e; mv e p/d", "mv p/d d; mv p d/p", "grep data d/p/f"},
		{"symlink", "ln -s x a; mv a b", "mv b a; touch b", "test -L a"},
		{"saved twice", "echo 1 >tmp; mv tmp f", "echo 2 >tmp; mv tmp f", "test ! -e tmp; grep 2 f"},
		{"open", "echo 1 >tmp; mv tmp f", "exec 3<f; sleep 5 >/dev/null 2>&1 & echo 2 >tmp; mv tmp f", "test ! -e tmp; grep 2 f"},
		{"deleted", "touch a; mv a b; rm b", "touch b", "test ! -e a"},
		{"replaced", "touch a c; mv a b; mv c b", "mv b d; touch b", "test ! -e a -a ! -e c"},
	}
	sh := func(name, script string) {
		if out, err := exec.Command("sh", "-ec", `mkdir -p "$0"; cd "$0"; `+script, g.active.base+"/mnt/"+name).CombinedOutput(); err != nil {
			t.Errorf("%s: %s: %v: %s", name, script, err, out)
		}
	}
	for _, c := range cases {
		sh(c.name, c.synced)
	}
	g.commit()
	for _, c := range cases {
		sh(c.name, c.unsynced)
	}
	g.cut(g.active, g.standby)
	g.start(g.active)
	g.promote(g.active, false)
	for _, c := range cases {
		sh(c.name, c.check)
	}
	g.rejoin()
}
