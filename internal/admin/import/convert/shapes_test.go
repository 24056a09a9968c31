package convert

import (
	"errors"
	"flag"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/admin/import/keepalived"
	"github.com/hanode/hanode/internal/test/tier"
)

var update = flag.Bool("update", false, "write the golden files anew; read the difference before you commit it")

// setup reads the files of a directory as those of its nodes.
func setup(t *testing.T, dir string) []Node {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.conf"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%s: %v", dir, err)
	}
	open := func(from, pattern string) iter.Seq2[keepalived.Source, error] {
		return func(yield func(keepalived.Source, error) bool) {
			names, _ := filepath.Glob(filepath.Join(dir, filepath.Dir(from), pattern))
			if len(names) == 0 {
				yield(keepalived.Source{}, errors.New("there is no such file"))
			}
			for _, name := range names {
				b, err := os.ReadFile(name)
				rel, _ := filepath.Rel(dir, name)
				if !yield(keepalived.Source{Name: rel, Text: b}, err) {
					return
				}
			}
		}
	}
	read := func(file, id string) *keepalived.File {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return keepalived.Read(keepalived.Source{Name: filepath.Base(file), Text: b}, keepalived.Options{ID: id, Open: open})
	}
	var trees []*keepalived.File
	for _, f := range files {
		trees = append(trees, read(f, ""))
	}
	var nodes []Node
	if ids := trees[0].IDs; len(ids) > 0 {
		for _, id := range ids {
			nodes = append(nodes, Node{id, read(files[0], id)})
		}
		return nodes
	}
	for k, name := range Names(files, trees) {
		nodes = append(nodes, Node{name, trees[k]})
	}
	if len(nodes) == 1 {
		nodes = append(nodes, Node{Name: "b"})
	}
	return nodes
}

// others writes /srv/open.
func others(path string) string {
	if strings.HasPrefix(path, "/srv/open/") {
		return "every user of this machine may write " + path
	}
	return ""
}

// Each directory of testdata is a set-up as people have them. want.hcl is the spec that does the same; want.txt says what became of each line, and what is wrong in it.
func TestEachSetUpBecomesItsSpecAndIsToldWhatIsWrong(t *testing.T) {
	dirs, err := filepath.Glob("testdata/*/*.conf")
	if err != nil {
		t.Fatal(err)
	}
	for i := range dirs {
		dirs[i] = filepath.Dir(dirs[i])
	}
	dirs = slices.Compact(dirs)
	if len(dirs) < 20 {
		t.Errorf("only %d set-ups", len(dirs))
	}
	for _, dir := range dirs {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			nodes := setup(t, dir)
			r := Keepalived(nodes, Machine{Changeable: others})
			s, wrong := spec.Parse("want.hcl", []byte(r.Spec))
			if len(wrong) > 0 {
				t.Fatalf("the spec is not valid: %v\n%s", wrong, r.Spec)
			}
			if p := spec.Unsupported(s, spec.NotYet()); len(p) > 0 {
				t.Errorf("this version does not run the spec: %v", p)
			}
			var b strings.Builder
			for _, x := range r.Told {
				fmt.Fprintf(&b, "%v %s: %s\n    %s\n", x.At, x.Kind, x.What, x.How)
			}
			b.WriteString("\nwrong as it is:\n")
			for _, f := range Diagnose(nodes, Machine{Changeable: others}) {
				fmt.Fprintf(&b, "%v %s: %s\n    %s\n", f.At, map[bool]string{true: "risky", false: "broken"}[f.Warning], f.What, f.Do)
			}
			golden(t, filepath.Join(dir, "want.hcl"), r.Spec)
			golden(t, filepath.Join(dir, "want.txt"), b.String())
		})
	}
}

func golden(t *testing.T, file, got string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatalf("%v; go test -update writes it", err)
	}
	if got != string(want) {
		t.Errorf("%s is\n%s\nwant\n%s", file, got, want)
	}
}

// A file of the largest size that is read is refused where it is too much, and quickly.
func TestAVeryLargeSetUpIsConvertedQuickly(t *testing.T) {
	const about = " { interface eth0\n virtual_router_id 1\n priority 10\n"
	for name, text := range map[string]string{
		"addresses": "vrrp_instance a" + about + "virtual_ipaddress {\n~SEQ(A, 0, 9) ~SEQ(B, 1, 250) 10.0.$A.$B\n}}",
		"instances": "$X= \\\n vrrp_instance a$N" + strings.ReplaceAll(about, "\n", " \\\n") + " virtual_ipaddress { \\\n 10.0.0.$N \\\n } \\\n }\n~SEQ(N, 1, 1200) $X",
		"checks":    "~SEQ(N, 1, 300) vrrp_script a$N { script /bin/" + strings.Repeat("x", 800) + " }\nvrrp_instance a" + about + "track_script {\n~SEQ(N, 1, 300) a$N weight 1\n}}",
	} {
		began := time.Now()
		nodes := []Node{{"a", keepalived.Read(keepalived.Source{Name: "a", Text: []byte(text)}, keepalived.Options{})}, {"b", keepalived.Read(keepalived.Source{Name: "b", Text: []byte(text)}, keepalived.Options{})}}
		r := Keepalived(nodes, Machine{})
		Diagnose(nodes, Machine{})
		if _, wrong := spec.Parse("", []byte(r.Spec)); len(wrong) > 0 {
			t.Errorf("%s: %v", name, wrong[0])
		}
		if !slices.ContainsFunc(r.Told, func(x Told) bool { return x.Kind == Missing }) {
			t.Errorf("%s: all of it is carried, into %d bytes", name, len(r.Spec))
		}
		tier.AtMost(t, name, time.Since(began), 10*time.Second)
	}
}
