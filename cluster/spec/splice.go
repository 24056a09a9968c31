package spec

import (
	"bytes"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// ServiceText is the text of a service's block.
type ServiceText struct{ Service, Text string }

// Blocks returns the text of each service's block, by name, in a spec that Parse has accepted.
func Blocks(src string) map[string]string {
	texts := map[string]string{}
	for _, b := range serviceBlocks(src) {
		texts[b.Labels[0]] = src[b.Range().Start.Byte:b.Range().End.Byte]
	}
	return texts
}

// WithBlocks returns the text of a spec with each block in the place of its service's, or else at the
// end. An empty block removes the service. The rest of the text stays as it is.
func WithBlocks(src string, blocks ...ServiceText) string {
	if len(blocks) == 0 {
		return src
	}
	pending := map[string]string{}
	for _, b := range blocks {
		pending[b.Service] = b.Text
	}
	var out []byte
	copied := 0
	for _, b := range serviceBlocks(src) {
		if text, ok := pending[b.Labels[0]]; ok {
			out = append(out, src[copied:b.Range().Start.Byte]+text...)
			copied = b.Range().End.Byte
			delete(pending, b.Labels[0])
		}
	}
	out = append(out, src[copied:]...)
	for _, b := range blocks {
		if text := pending[b.Service]; text != "" {
			if out = bytes.TrimRight(out, "\r\n"); len(out) > 0 {
				out = append(out, "\n\n"...)
			}
			out = append(out, text+"\n"...)
			delete(pending, b.Service)
		}
	}
	return string(out)
}

// BlockOf is Blocks for one service. It returns nil if the spec has no such service.
func BlockOf(src []byte, service string) []byte {
	if text, ok := Blocks(string(src))[service]; ok {
		return []byte(text)
	}
	return nil
}

// WithBlock is WithBlocks for one service.
func WithBlock(src []byte, service string, block []byte) []byte {
	return []byte(WithBlocks(string(src), ServiceText{service, string(block)}))
}

// serviceBlocks tolerates syntax errors, because apply adds blocks to a file before it validates it.
func serviceBlocks(src string) (blocks []*hclsyntax.Block) {
	d := &decoder{journal: newJournal("", nil), src: []byte(src), pos: map[string]hcl.Range{}}
	if !d.acceptable() {
		return nil
	}
	f, _ := hclsyntax.ParseConfig(d.src, "", hcl.InitialPos)
	end := 0
	for _, b := range f.Body.(*hclsyntax.Body).Blocks {
		if at := b.Range(); b.Type == "service" && len(b.Labels) == 1 && end <= at.Start.Byte && at.CanSliceBytes(f.Bytes) {
			blocks, end = append(blocks, b), at.End.Byte
		}
	}
	return blocks
}
