package lab

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// testedElsewhere are the pages whose commands are run by dedicated tests: see screens_test.go, volumes_divergent_test.go and volumes_merge_test.go.
var testedElsewhere = []string{"reading-status.md", "divergent-writes.md"}

// documents returns the README and every page of the manual that shows a command after a prompt. Their blocks are typed exactly as written.
func documents(t *testing.T) []string {
	t.Helper()
	files := []string{"../../../README.md"}
	must(t, filepath.WalkDir("../../../docs", func(path string, d fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".md" || slices.Contains(testedElsewhere, d.Name()) {
			return err
		}
		if slices.ContainsFunc(pagesOf(t, path), func(p page) bool { return len(p.commands()) > 0 }) {
			files = append(files, path)
		}
		return nil
	}))
	return files
}

// reader is somebody who has a page open and does what it says, in its order and as it stands.
type reader struct {
	*office
	page page
	left []step
}

// opens opens a page. Who does not come to its end has left something untried, which fails the test.
func (o *office) opens(title string) *reader {
	o.Helper()
	for _, file := range documents(o.T) {
		for _, p := range pagesOf(o.T, file) {
			if p.title != title {
				continue
			}
			r := &reader{office: o, page: p, left: p.steps()}
			o.Cleanup(func() {
				if len(r.left) > 0 && !r.Failed() && !r.Skipped() {
					r.Errorf("the page %q says %q, and nobody has tried it", title, r.left[0].line)
				}
			})
			return r
		}
	}
	o.Fatalf("no document has a page %q", title)
	return nil
}

// next does the next steps of the page, and answers with what the last command printed.
func (r *reader) next(steps int) (out string) {
	r.Helper()
	for range steps {
		if len(r.left) == 0 {
			r.Fatalf("the page %q has ended", r.page.title)
		}
		s := r.left[0]
		r.left = r.left[1:]
		if s.on == nil {
			must(r.T, os.WriteFile(r.at(nodeA, "/root/"+s.line), []byte(withTolerantLease(s.shown)), 0o644))
			continue
		}
		for _, host := range s.on {
			if strings.HasPrefix(s.line, "hanode status") { // its exit status tells of the cluster
				out, _ = r.tries(host, s.line)
			} else {
				out = r.types(host, s.line)
			}
			r.compares(host, s, out)
		}
	}
	return out
}

// upTo does the steps that come before a command.
func (r *reader) upTo(words string) {
	r.Helper()
	for len(r.left) > 0 && !strings.HasPrefix(r.left[0].line, words) {
		r.next(1)
	}
	if len(r.left) == 0 {
		r.Fatalf("the page %q does not say %q, or not here", r.page.title, words)
	}
}

// rest does what is left.
func (r *reader) rest() string {
	r.Helper()
	return r.next(len(r.left))
}

// compares holds a screen against the page's. Somebody who types too early types again: a screen of a state is given some time to become it.
func (r *reader) compares(host string, s step, out string) {
	r.Helper()
	missing := likeShown(s.shown, out)
	for end := time.Now().Add(20 * time.Second); missing != "" && (strings.HasPrefix(s.line, "hanode status") || s.line == "hanode site status") && time.Now().Before(end); missing = likeShown(s.shown, out) {
		must(r.T, sleep(r.ctx, 200*time.Millisecond))
		out, _ = r.sh(host, s.line)
	}
	if missing != "" {
		r.Errorf("the page %q shows %q after %q, and %s prints\n%s", r.page.title, missing, s.line, host, out)
	}
}

// says fails unless the page has a command between its words, and types it.
func (r *reader) says(host, line string) string {
	r.Helper()
	if !strings.Contains(r.page.text, "`"+line+"`") {
		r.Fatalf("the page %q does not say %q", r.page.title, line)
	}
	return r.types(host, line)
}

// edits is what the reader changes in the file that a page opens in an editor next: words of a shell script.
func (o *office) edits(host, script string) {
	o.Helper()
	must(o.T, os.WriteFile(filepath.Join(o.world.Host(host).Dir(), "run/edit"), []byte(script), 0o644))
}

// Every block is tried as it stands by a test that opens its page; a screen says after which command it is seen.
func TestEveryBlockOfTheDocumentsIsTried(t *testing.T) {
	sources, err := filepath.Glob("*_test.go")
	must(t, err)
	checklists, err := os.ReadFile("../../test/machine/life_test.go") // it types these sections on machines with systemd and packages
	must(t, err)
	var tests strings.Builder
	for _, f := range sources {
		b, err := os.ReadFile(f)
		must(t, err)
		tests.Write(b)
	}
	blocks := 0
	first := map[string]string{} // by title: the file in which opens finds it
	for _, file := range documents(t) {
		for i, p := range pagesOf(t, file) {
			if i <= 1 && strings.HasSuffix(file, "README.md") {
				continue // it shows what make can do here
			}
			if strings.Contains(string(checklists), `Page, "`+p.title+`")`) && !strings.Contains(tests.String(), `"`+p.title+`"`) {
				continue
			}
			steps := p.steps()
			if other, taken := first[p.title]; !taken {
				first[p.title] = file
			} else if len(steps) > 0 {
				t.Errorf("%s, %q: tests would open the section with the same title in %s", file, p.title, other)
			}
			for _, s := range steps {
				if blocks++; s.line == "" {
					t.Errorf("%s, %q: no command and no file name stands before %q", file, p.title, s.shown)
				}
			}
			if len(steps) > 0 && !strings.Contains(tests.String(), `"`+p.title+`"`) {
				t.Errorf("%s, %q: no test opens this page", file, p.title)
			}
		}
	}
	if blocks < 50 {
		t.Errorf("only %d steps were found", blocks)
	}
}
