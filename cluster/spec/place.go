package spec

import (
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// Place finds where in the text of a spec, which Parse has accepted, each problem has its cause: the key, else its block, else the service. The
// answers stand in the order of the problems; one that no line is to blame for has line 0.
func Place(filename string, src []byte, problems []Problem) []Diagnostic {
	d := &decoder{journal: newJournal(filename, src), src: src, pos: map[string]hcl.Range{}}
	if d.acceptable() {
		if f, _ := hclsyntax.ParseConfig(src, filename, hcl.InitialPos); f != nil && f.Body != nil {
			root, s := Root(), new(cluster.Spec)
			root.fill(s)
			d.body(root, s, f.Body.(*hclsyntax.Body), "", "")
		}
	}
	out := make([]Diagnostic, len(problems))
	for i, p := range problems {
		at, known := d.find(p)
		d.found = nil
		d.add(at, p.place(), p.What, p.Remedy)
		if out[i] = d.found[0]; !known {
			out[i].Line, out[i].Column, out[i].Source = 0, 0, ""
		}
	}
	return out
}

// place is the block and the key in words.
func (p Problem) place() string {
	if p.Service == "" {
		return p.Where
	}
	return strings.TrimSuffix("service "+quote(p.Service)+", "+p.Where, ", ")
}

var wordsOfWhere = lazyregexp.New(`"[^"]*"|[^\s"]+`)

func (d *decoder) find(p Problem) (hcl.Range, bool) {
	words := wordsOfWhere.FindAllString(p.Where, -1)
	for i := range words {
		words[i] = strings.Trim(words[i], `"`)
	}
	root := "/cluster"
	if p.Service != "" {
		root = "/service/" + p.Service
	} else if len(words) > 1 && (words[0] == "node" || words[0] == "witness" || words[0] == "alert" || words[0] == "fence_device") {
		root = "" // a block next to the cluster block
	}
	for n := len(words); n >= 0; n-- {
		path := strings.Join(append([]string{root}, words[:n]...), "/")
		if at, ok := d.pos[path]; ok && (n > 0 || p.Service != "") {
			return at, true
		}
	}
	return hcl.Range{Start: hcl.InitialPos, End: hcl.InitialPos}, false
}
