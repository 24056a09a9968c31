package convert

import (
	"flag"
	"fmt"
	"math/rand/v2"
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

// FuzzKeepalived looks for files that become a spec which is not valid.
func FuzzKeepalived(f *testing.F) {
	files, err := filepath.Glob("testdata/*/*.conf")
	if err != nil || len(files) == 0 {
		f.Fatal(err)
	}
	last := ""
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(string(b), last)
		last = string(b)
	}
	f.Fuzz(converts)
}

// converts checks what two files become, whatever they say.
func converts(t *testing.T, a, b string) {
	t.Helper()
	nodes := []Node{{"a", keepalived.Read(keepalived.Source{Name: "a.conf", Text: []byte(a)}, keepalived.Options{ID: "a"})},
		{"b", keepalived.Read(keepalived.Source{Name: "b\n.conf", Text: []byte(b)}, keepalived.Options{ID: "b"})}, {Name: "c"}}
	r := Keepalived(nodes, Machine{})
	if _, wrong := spec.Parse("", []byte(r.Spec)); len(wrong) > 0 {
		t.Errorf("%v\n%s", wrong, r.Spec)
	}
	for _, x := range r.Told {
		if x.What == "" || x.How == "" || x.At.Line < 1 {
			t.Errorf("%+v", x)
		}
	}
	for _, x := range Diagnose(nodes, Machine{}) {
		if x.What == "" || x.Do == "" && !x.Warning && x.At.Line < 1 {
			t.Errorf("%+v", x)
		}
	}
}

var seed = flag.Uint64("seed", 1, "of the files that are made up")

// The set-ups of testdata with lines exchanged, left out, doubled and cut: each becomes a valid spec, and quickly.
func TestFilesThatWereEditedBadlyBecomeAValidSpec(t *testing.T) {
	files, err := filepath.Glob("testdata/*/*.conf")
	if err != nil || len(files) == 0 {
		t.Fatal(err)
	}
	var lines []string
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, strings.Split(string(b), "\n")...)
	}
	r := rand.New(rand.NewPCG(*seed, 0))
	some := func() string {
		at := r.IntN(len(lines))
		out := slices.Clone(lines[at:min(at+r.IntN(80), len(lines))])
		for range r.IntN(6) {
			if len(out) > 0 {
				k := r.IntN(len(out))
				switch l := out[k]; r.IntN(3) {
				case 0:
					out[k] = lines[r.IntN(len(lines))]
				case 1:
					out[k] = l[:r.IntN(len(l)+1)]
				case 2:
					out = slices.Insert(out, k, l)
				}
			}
		}
		return strings.Join(out, "\n")
	}
	for n := range 150 {
		began := time.Now()
		a, b := some(), some()
		if converts(t, a, b); t.Failed() {
			t.Fatalf("file %d of -seed=%d, after %v:\n%s\n--- and\n%s", n, *seed, time.Since(began), a, b)
		}
		tier.AtMost(t, fmt.Sprint("file ", n), time.Since(began), 5*time.Second)
	}
}
