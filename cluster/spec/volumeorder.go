package spec

import (
	"bytes"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/hanode/hanode/cluster"
)

// OrderVolumes sorts the volume blocks in a text that Parse has accepted. The volumes that the current spec has keep their
// order, and new ones follow. Journals and archives identify a volume by its position. The text itself is sorted, because a
// second site compiles it again, possibly with an older version.
func OrderVolumes(src []byte, current *cluster.Spec) []byte {
	if current == nil {
		return src
	}
	type block struct{ from, to, rank int }
	var out []byte
	done := 0
	f, _ := hclsyntax.ParseConfig(src, "", hcl.InitialPos)
	for _, service := range f.Body.(*hclsyntax.Body).Blocks {
		if service.Type != "service" || current.Service(service.Labels[0]) == nil {
			continue
		}
		names := cluster.VolumeNames(current.Service(service.Labels[0]).Volumes)
		var written []block
		for _, b := range service.Body.Blocks {
			if b.Type != "volume" {
				continue
			}
			if !slices.Contains(names, b.Labels[0]) {
				names = append(names, b.Labels[0])
			}
			written = append(written, block{withComments(src, b.Range().Start.Byte), b.Range().End.Byte, slices.Index(names, b.Labels[0])})
		}
		for i, b := range slices.SortedFunc(slices.Values(written), func(x, y block) int { return x.rank - y.rank }) {
			out = append(append(out, src[done:written[i].from]...), src[b.from:b.to]...)
			done = written[i].to
		}
	}
	return append(out, src[done:]...)
}

// withComments returns the offset of the comment lines directly above an offset, or that offset if there are none.
func withComments(src []byte, at int) int {
	for {
		above, first := bytes.CutSuffix(bytes.TrimRight(src[:at], " \t"), []byte("\n"))
		line := bytes.TrimLeft(above[bytes.LastIndexByte(above, '\n')+1:], " \t")
		if comment := bytes.HasPrefix(line, []byte("#")) || bytes.HasPrefix(line, []byte("//")); !first || !comment || bytes.Contains(line, []byte("*/")) {
			return at
		}
		at = len(above) - len(line)
	}
}
