package spec

import (
	"strings"

	"github.com/hanode/hanode/cluster"
)

// Render writes a compiled spec as text: what Parse makes of that text equals s. Only what differs from the defaults is
// written. Member blocks come in the order of their names, everything else in that of s.
func Render(s *cluster.Spec) []byte {
	var b strings.Builder
	root := Root()
	for _, c := range root.Blocks {
		render(&b, c, s, "")
	}
	return Format([]byte(b.String()))
}

// render writes the blocks of one kind that stand in parent.
func render(b *strings.Builder, blk *Block, parent any, indent string) {
	blk.each(parent, func(v any) {
		var in strings.Builder
		keys := blk.presetKeys(parent, v)
		for i := range keys {
			k := &keys[i]
			if f := k.field(v); blk.given(k, v) || k.Required && !equalsDefault(k, f) {
				in.WriteString(indent + "  " + k.Name + " = " + literalOf(k, f) + "\n")
			}
		}
		for _, c := range blk.Blocks {
			render(&in, c, v, indent+"  ")
		}
		body := strings.TrimPrefix(in.String(), "\n")
		if body == "" && blk.Always {
			return
		}
		b.WriteString("\n" + indent + blk.Name)
		if blk.label != nil {
			b.WriteString(" " + quote(blk.label(v)))
		}
		if body == "" {
			b.WriteString(" {}\n")
			return
		}
		b.WriteString(" {\n" + body + indent + "}\n")
	})
}
