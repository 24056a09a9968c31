package pacemaker

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/admin/import/cib"
	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/admin/import/drbd"
)

var update = flag.Bool("update", false, "rewrite the expected output in testdata")

func parse(t testing.TB, xml, res string) Input {
	t.Helper()
	root, err := cib.Read(cib.Decode([]byte(xml)))
	if err != nil {
		t.Fatal(err)
	}
	statements, err := drbd.Read("r.res", res)
	if err != nil {
		t.Fatal(err)
	}
	return Input{File: "cib.xml", CIB: root, DRBD: statements, MaySwitchOn: func(string) error { return nil }}
}

func mustImport(t testing.TB, in Input) *Result {
	t.Helper()
	r, err := Import(in)
	if err != nil {
		t.Fatal(err)
	}
	requireValid(t, r)
	return r
}

// requireValid parses the spec as apply does in a cluster of the imported nodes.
func requireValid(t testing.TB, r *Result) {
	t.Helper()
	var members []spec.Member
	for _, name := range r.Nodes {
		members = append(members, spec.Member{Name: name, Role: cluster.RoleNode})
	}
	if _, problems := spec.Parse("", []byte(r.Spec), spec.WithMembers(members...)); len(problems) > 0 {
		t.Fatalf("invalid spec: %v\n%s", problems[0], r.Spec)
	}
}

func render(r *Result) string {
	text := r.Spec + "\n"
	for _, t := range r.Told {
		text += fmt.Sprintf("%v %s %s: %s\n", t.At, t.Kind, t.What, t.How)
	}
	for _, f := range r.Findings {
		text += fmt.Sprintf("%v warning=%v %s (%s)\n", f.At, f.Warning, f.What, f.Do)
	}
	for _, s := range r.Steps {
		text += s.What + "\n  " + strings.Join(s.Commands, "\n  ") + "\n"
	}
	for _, s := range r.Later {
		text += "later: " + s.What + "\nlater: " + strings.Join(s.Commands, "\nlater: ") + "\n"
	}
	return text
}

type sample struct{ name, xml, res string }

func samples(t testing.TB, dir string) (out []sample) {
	files, _ := filepath.Glob(filepath.Join(dir, "*.xml"))
	for _, file := range files {
		name := strings.TrimSuffix(file, ".xml")
		xml, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		res, _ := os.ReadFile(name + ".res")
		out = append(out, sample{name, string(xml), string(res)})
	}
	if len(out) == 0 {
		t.Fatalf("no CIB in %s", dir)
	}
	return out
}

func TestSamples(t *testing.T) {
	for _, s := range samples(t, "testdata") {
		got := render(mustImport(t, parse(t, s.xml, s.res)))
		if strings.Contains(got, "SECRET") {
			t.Errorf("%s: a secret is in the output:\n%s", s.name, got)
		}
		if *update {
			os.WriteFile(s.name+".want", []byte(got), 0o644)
		}
		if want, _ := os.ReadFile(s.name + ".want"); got != string(want) {
			t.Errorf("%s: the output differs from %[1]s.want:\n%s", s.name, got)
		}
	}
}

func elements(root *element) (all []*element) {
	root.Walk(func(e *element) bool {
		all = append(all, e)
		return true
	})
	return all
}

// numbered gives each element a line of its own, so that the report identifies it.
func numbered(in Input) []*element {
	all := elements(in.CIB)
	for i, e := range all {
		e.Line = i + 1
	}
	return all
}

func kindsByLine(r *Result) map[int][]convert.Kind {
	kinds := map[int][]convert.Kind{}
	for _, t := range r.Told {
		if t.At.File == "cib.xml" {
			kinds[t.At.Line] = append(kinds[t.At.Line], t.Kind)
		}
	}
	return kinds
}

// requireAccounted adds an unknown attribute and an unknown child to every element. Each must be reported as not converted, unless the element
// or an ancestor is reported as something other than converted unchanged. Every setting must also be reported in the original.
func requireAccounted(t *testing.T, s sample) {
	in := parse(t, s.xml, s.res)
	all := numbered(in)
	kinds := kindsByLine(mustImport(t, in))
	explained := func(e *element) bool {
		for ; e != nil && e.Name != "cib"; e = e.Parent {
			if slices.ContainsFunc(kinds[e.Line], func(k convert.Kind) bool { return k != convert.Carried }) {
				return true
			}
		}
		return false
	}
	for _, e := range all {
		if slices.Contains([]string{"nvpair", "op", "primitive", "node", "rsc_order", "rsc_colocation", "rule", "fencing-level"}, e.Name) && len(kinds[e.Line]) == 0 && !explained(e) {
			t.Errorf("%s: %s is not in the report", s.name, describe(e))
		}
	}

	in = parse(t, s.xml, s.res)
	all = numbered(in)
	for _, e := range all {
		e.Attrs = append(e.Attrs, cib.Attr{Name: "x-attribute", Value: "SECRET"})
		if e.Name != "rule" { // it would change the rule's meaning
			e.Children = append(e.Children, &element{Name: "x-element", Parent: e, Line: len(all) + e.Line})
		}
	}
	r := mustImport(t, in)
	attributes := map[int]bool{}
	for _, t := range r.Told {
		attributes[t.At.Line] = attributes[t.At.Line] || t.Kind == convert.Missing && strings.Contains(t.What, "x-attribute")
	}
	after := kindsByLine(r)
	for _, e := range all {
		if !explained(e) && (e.Name != "cib" && !attributes[e.Line] || e.Name != "rule" && !slices.Contains(after[len(all)+e.Line], convert.Missing)) {
			t.Errorf("%s: an unknown attribute or child of %s is dropped silently", s.name, describe(e))
		}
	}
	if strings.Contains(render(r), "SECRET") {
		t.Errorf("%s: the value of an unknown attribute is in the output", s.name)
	}
}

func TestEverythingIsAccountedFor(t *testing.T) {
	for _, s := range samples(t, "testdata") {
		requireAccounted(t, s)
	}
}

// An attribute that is read and then ignored would escape the final pass. So each attribute of a converted element is changed in turn.
func TestEveryConvertedAttributeHasAnEffect(t *testing.T) {
	outcome := func(in Input) any {
		r, err := Import(in)
		if err != nil {
			return err.Error()
		}
		requireValid(t, r)
		for i := range r.Told {
			r.Told[i].What = "" // it repeats the value
		}
		return r
	}
	for _, s := range samples(t, "testdata") {
		in := parse(t, s.xml, s.res)
		all := numbered(in)
		base := outcome(in).(*Result)
		kinds := kindsByLine(base)
		for i, e := range all {
			for j, a := range e.Attrs {
				if a.Name == "id" || !slices.Equal(kinds[e.Line], []convert.Kind{convert.Carried}) {
					continue
				}
				if !slices.ContainsFunc([]string{"7", "-INFINITY", "10.1.2.3"}, func(value string) bool {
					in := parse(t, s.xml, s.res)
					numbered(in)[i].Attrs[j].Value = value
					return !reflect.DeepEqual(outcome(in), base)
				}) {
					t.Errorf("%s: %s is reported as converted, but its attribute %s has no effect", s.name, describe(e), a.Name)
				}
			}
		}
	}
}

// HANODE_CIBS names a directory of CIBs (*.xml) and DRBD files (*.res), such as cts/scheduler/xml in Pacemaker's source.
func TestCorpus(t *testing.T) {
	dir := os.Getenv("HANODE_CIBS")
	if dir == "" {
		t.Skip("set HANODE_CIBS to a directory of CIBs")
	}
	var imported, services, comments int
	for _, s := range samples(t, dir) {
		root, err := cib.Read(cib.Decode([]byte(s.xml)))
		var r *Result
		if err == nil {
			r, err = Import(Input{File: "cib.xml", CIB: root})
		}
		if err != nil {
			t.Logf("%s is refused: %v", s.name, err)
			continue
		}
		requireAccounted(t, s)
		imported, services, comments = imported+1, services+strings.Count("\n"+r.Spec, "\nservice "), comments+strings.Count(r.Spec, "\n# service ")
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*.res"))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		if _, err := drbd.Read(file, string(text)); err != nil {
			t.Logf("%s is refused: %v", file, err)
			continue
		}
		mustImport(t, parse(t, samples(t, "testdata")[0].xml, string(text)))
	}
	t.Logf("%d CIBs with %d services and %d comments; %d DRBD files", imported, services, comments, len(files))
}

func FuzzImport(f *testing.F) {
	for _, s := range samples(f, "testdata") {
		f.Add(s.xml, s.res)
	}
	f.Fuzz(func(t *testing.T, xml, res string) {
		root, err := cib.Read(cib.Decode([]byte(xml)))
		if err != nil {
			return
		}
		statements, _ := drbd.Read("r.res", res)
		if r, err := Import(Input{File: "cib.xml", CIB: root, DRBD: statements}); err == nil {
			requireValid(t, r)
		}
	})
}
