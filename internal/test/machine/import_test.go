package machine

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// importTools replaces what the machines lack. A directory or a file takes the place of each DRBD device.
const importTools = `
pcs() { :; }; vgchange() { :; }
apt() { shift; dpkg -s "$@" >/dev/null; }
mount() { command mount --bind -o ro "$3" "$4"; }
editor() { echo secret-password > "$1"; }
hanode() { case "$1 $2" in "volume adopt" | apply*) command hanode "$@" --yes ;; *) command hanode "$@" ;; esac; }
prepare() { :; }; fill() { :; }; adapt() { :; }
cd /root/case; . ./case.sh
`

// TestImportedSpecsFailOver imports Pacemaker configurations, runs the printed steps, and then fails each service over under a client.
//
// Each directory in testdata/imports, or in HANODE_IMPORTS, has the files to import, a list of Debian packages, and case.sh. That script sets
// arguments for the import, and defines these functions:
//
//	prepare   on each node, set up the programs as they were under Pacemaker (optional)
//	fill      on a, create the data (optional)
//	adapt     change the spec in the file FILE to fit the machines' network (optional)
//	put N     on the client, store the number N
//	get N     on the client, succeed if N and the initial data are stored
func TestImportedSpecsFailOver(t *testing.T) {
	lists, _ := filepath.Glob(filepath.Join(cmp.Or(os.Getenv("HANODE_IMPORTS"), "testdata/imports"), "*", "packages"))
	if len(lists) == 0 {
		t.Fatal("there is no directory with a file named packages")
	}
	more := []string{"rsync", "crmsh"}
	for _, list := range lists {
		text, err := os.ReadFile(list)
		if err != nil {
			t.Fatal(err)
		}
		more = append(more, strings.Fields(string(text))...)
	}
	for _, list := range lists {
		t.Run(filepath.Base(filepath.Dir(list)), func(t *testing.T) { importAndFailOver(t, filepath.Dir(list), more) })
	}
}

func importAndFailOver(t *testing.T, dir string, packages []string) {
	ms := StartWith(t, packages, "a", "b", "w")
	a, b, client := ms[0], ms[1], ms[2]
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	for _, m := range ms {
		for _, file := range files {
			m.Copy(file, "/root/case/"+filepath.Base(file))
		}
		m.Sh("for u in nginx apache2 mariadb postgresql postgresql@15-main tgt nfs-ganesha nfs-ganesha-lock; do systemctl disable --now $u 2>/dev/null || true; done")
	}
	run := func(m *Machine, line string) string { t.Helper(); return m.Sh(importTools + line) }
	Join(t, ms)
	run(a, "prepare")
	run(b, "prepare")
	run(a, "fill")

	var imported struct {
		Text  string
		Steps []struct {
			What     string
			Commands []string
		}
	}
	if err := json.Unmarshal([]byte(run(a, "hanode import pacemaker --json $arguments 2>/dev/null || [ $? = 1 ]")), &imported); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(imported.Text, "# service ") {
		t.Fatalf("a service is a comment:\n%s", imported.Text)
	}
	a.Write("/root/case/FILE", imported.Text, 0o644)
	run(a, "adapt")
	var waits []string
	for _, step := range imported.Steps {
		on := []*Machine{a}
		if strings.HasPrefix(step.What, "On every node") {
			on = append(on, b)
		} else if strings.HasPrefix(step.What, "On the other nodes") {
			on = []*Machine{b}
		}
		for _, m := range on {
			for _, command := range step.Commands {
				run(m, command+" 2>&1")
			}
		}
		waits = slices.DeleteFunc(step.Commands, func(c string) bool { return !strings.HasPrefix(c, "hanode wait ") })
	}
	eventually := func(line string) { t.Helper(); client.Await(2*time.Minute, "set -e\n"+importTools+line) }
	eventually("put 1")
	a.Die()
	eventually("get 1")
	eventually("put 2")
	a.Boot()
	for _, wait := range waits {
		b.Await(3*time.Minute, wait+" --timeout 60s")
		b.Await(time.Minute, "hanode switchover --yes --to a "+strings.Fields(wait)[2])
	}
	b.Die()
	eventually("get 1; get 2")
}
