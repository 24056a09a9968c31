package keepalived

import (
	"strings"
	"testing"
)

// FuzzRead looks for texts that the reader does not survive, or of which it says something that cannot be.
func FuzzRead(f *testing.F) {
	for _, s := range []string{"a \"b c\" {\n d # e\n}\n", "$A= \\\n x ${B} \\\n}\n$B=2\n~SEQ(N, 1, 3) $A\n", "@a x\n@^a y {", "~LST({A,B}, {1,2}) z$A\ninclude q", "script \"a 'b' \\x41\\c\"", "}}{{\n\\"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		open := lazily(func(string, string) ([]Source, error) { return []Source{{"i", []byte(text)}}, nil })
		file := Read(Source{"a", []byte(text)}, Options{ID: "a", Open: open})
		last := strings.Count(text, "\n") + strings.Count(text, "\r") + 1
		for _, p := range file.Problems {
			if p.What == "" || p.At.Line < 1 || p.At.Line > last {
				t.Errorf("%+v", p)
			}
		}
		var look func([]*Statement, int)
		look = func(list []*Statement, deep int) {
			for _, s := range list {
				if len(s.Words) == 0 || s.At.Line < 1 || s.At.Line > last || deep > MaxDepth {
					t.Errorf("%+v, %d deep", s, deep)
				}
				s.Command()
				look(s.Block, deep+1)
			}
		}
		look(file.Statements, 0)
	})
}
