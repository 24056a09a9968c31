package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func (w *world) file(name, text string) string {
	w.t.Helper()
	name = filepath.Join(w.dir, name)
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		w.t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o755); err != nil {
		w.t.Fatal(err)
	}
	return name
}

func TestTheSpecIsEditedInPlace(t *testing.T) {
	w := newWorld(t)
	t.Setenv("TMPDIR", w.dir)
	left := func() int {
		found, _ := filepath.Glob(filepath.Join(w.dir, "hanode-spec-*.hcl"))
		return len(found)
	}
	w.editor = "true"
	w.want(0, "the spec was not changed", "", "spec", "edit")
	w.editor = w.file("an editor", "#!/bin/sh\necho \"$1\" \"$2\" >> '"+w.dir+"/calls'\necho '# more' >> \"$2\"\n")
	w.editor = "'" + w.editor + "' --wait" // a command line, as git takes it
	w.want(0, "service db, check sql: every", "your changes are saved in "+w.dir, "spec", "edit", "--plan")
	if left() != 1 {
		t.Errorf("%d texts are kept, want that of the plan", left())
	}
	w.want(0, "spec version 2 is in effect", "", "spec", "edit")
	if s := w.want(0, "# more", "", "spec", "show"); left() != 1 || strings.Count(s.out, "# more") != 1 {
		t.Errorf("%d texts are kept; the spec:\n%s", left(), s.out)
	}
	if calls, _ := os.ReadFile(filepath.Join(w.dir, "calls")); !strings.HasPrefix(string(calls), "--wait "+w.dir) {
		t.Errorf("the editor was called with %q", calls)
	}
	w.Broken = []api.Diagnostic{{File: "x", Line: 2, Column: 1, Text: "no such key"}}
	w.want(2, "", "your changes are saved in", "spec", "edit")
	w.person = true
	w.want(2, "", "Reopen the editor?", "spec", "edit")
	w.person, w.editor = false, "false"
	w.want(1, "", "the spec was not changed", "spec", "edit")
}

func TestAnOlderSpecIsMadeThePresentOne(t *testing.T) {
	w := newWorld(t)
	w.want(0, "is identical to the current version", "", "spec", "revert", "1")
	w.want(0, "spec version 2", "", "apply", w.file("new.hcl", "service \"db\" {}\n"))
	w.want(0, "hanode spec revert 1 --base 2", "", "spec", "revert", "1", "--plan")
	w.want(0, "spec version 3 is in effect", "", "spec", "revert", "1")
	if now, first := w.want(0, "service", "", "spec", "show"), w.want(0, "service", "", "spec", "show", "1"); now.out != first.out {
		t.Errorf("%s\nis not\n%s", now.out, first.out)
	}
	w.want(0, "revert to version 1", "", "spec", "log")
	w.want(3, "", "the spec is version 3, not 2", "spec", "revert", "2", "--base", "2")
	w.want(2, "", "no spec version 9", "spec", "revert", "9")
}

func TestAFolderIsOneSpec(t *testing.T) {
	w := newWorld(t)
	w.file("ha/20-db.hcl", "service \"db\" {\n  broken\n}\n")
	w.file("ha/10-web.hcl", "# web\n# more")
	w.file("ha/.#10-web.hcl", "an editor's")
	w.file("ha/README", "no spec")
	dir := filepath.Join(w.dir, "ha")
	w.want(0, "spec version 2 is in effect", "", "apply", dir)
	if s := w.run("spec", "show"); s.out != "# web\n# more\nservice \"db\" {\n  broken\n}\n" {
		t.Errorf("%s", s.out)
	}
	w.Broken = []api.Diagnostic{{File: dir, Line: 4, Column: 3, Text: "no such key"}}
	w.want(2, "", "20-db.hcl:2:3: error: no such key", "apply", dir)
	w.want(2, "", "contains no .hcl files", "apply", t.TempDir())
}

func TestAServiceIsAddedInOneLine(t *testing.T) {
	w := newWorld(t)
	args := []string{"service", "add", "web", "--vip", "10.0.0.50/24", "--port", "80", "--", "/usr/sbin/nginx", "-g", "daemon off;"}
	w.want(0, "next:  hanode service add web --vip 10.0.0.50/24 --node a --node b --port 80 -- /usr/sbin/nginx -g 'daemon off;'\n", "", append([]string{"service", "add", "--plan"}, args[2:]...)...)
	w.want(0, "spec version 2 is in effect", "", args...)
	s := w.want(0, "start = [\"/usr/sbin/nginx\", \"-g\", \"daemon off;\"]", "", "spec", "show")
	if !strings.Contains(s.out, "service \"db\"") || !strings.Contains(s.out, "nodes = [\"a\", \"b\"]") {
		t.Errorf("%s", s.out)
	}
	w.want(0, "spec version 3 is in effect", "", "service", "add", "php", "--systemd", "php8.2-fpm")
	w.want(0, `systemd = "php8.2-fpm.service"`, "", "spec", "show")
	w.want(2, "", "cannot be combined with a program or --user", "service", "add", "x", "--systemd", "nginx", "--", "/usr/sbin/nginx")
	w.want(2, "", "put -- between", "service", "add", "web", "/usr/sbin/nginx")
	w.want(2, "", "NAME", "service", "add", "--", "/usr/sbin/nginx")
	w.want(2, "", "must be between 1 and 65535", "service", "add", "web", "--port", "80000")
}

func TestASpecThatSomebodyElseChangedMeanwhileIsNotOverwritten(t *testing.T) {
	w := newWorld(t)
	t.Setenv("TMPDIR", w.dir)
	w.editor = "'" + w.file("slow", "#!/bin/sh\ntouch '"+w.dir+"/open'\nwhile [ ! -e '"+w.dir+"/changed' ]; do sleep 0.01; done\necho '# mine' >> \"$1\"\n") + "'"
	go func() {
		for open := false; !open && t.Context().Err() == nil; time.Sleep(time.Millisecond) {
			_, err := os.Stat(filepath.Join(w.dir, "open"))
			open = err == nil
		}
		_, err := w.Apply(t.Context(), api.ApplyRequest{Text: "service \"db\" {}\n# theirs\n"}, func(api.Step) {})
		if err = errors.Join(err, os.WriteFile(filepath.Join(w.dir, "changed"), nil, 0o600)); err != nil {
			t.Error(err)
		}
	}()
	w.want(3, "", "the spec is version 2, not 1", "spec", "edit")
	w.want(0, "# theirs", "", "spec", "show")
}
