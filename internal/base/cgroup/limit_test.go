package cgroup

import (
	"errors"
	"os"
	"testing"
)

func TestAServiceLeavesAQuarterOfTheTasks(t *testing.T) {
	for _, c := range []struct{ shared, procs, want string }{
		{"600\n", "", "+pids+pids450"},
		{"max\n", "", ""},
		{"600\n", "17\n", ""}, // enabling the controller would make the services' cgroups unusable
	} {
		top := t.TempDir()
		written := []string{"/cgroup.subtree_control", "/a/cgroup.subtree_control", "/a/db/pids.max"}
		err := os.MkdirAll(top+"/a/db", 0o755)
		for name, text := range map[string]string{"/pids.max": c.shared, "/cgroup.procs": c.procs, "/cgroup.type": "domain\n", written[0]: "", written[1]: "", written[2]: ""} {
			err = errors.Join(err, os.WriteFile(top+name, []byte(text), 0o644))
		}
		r := &Root{dir: top + "/a", report: Report{Controllers: []string{"pids"}}}
		g, groupErr := r.Group("db")
		if err := errors.Join(err, groupErr); err != nil {
			t.Fatal(err)
		}
		err = errors.Join(g.LimitTasks(), g.Close())
		got := ""
		for _, name := range written {
			text, _ := os.ReadFile(top + name)
			got += string(text)
		}
		if got != c.want || (err != nil) != (c.procs != "") {
			t.Errorf("%q: wrote %q: %v", c, got, err)
		}
	}
}
