package spec

import (
	"bytes"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// BlockOf is the text of a service's block in a spec that Parse has accepted; nil: there is none.
func BlockOf(src []byte, service string) []byte {
	at, found := rangeOfService(src, service)
	if !found {
		return nil
	}
	return at.SliceBytes(src)
}

// WithBlock returns the text of a spec with block in the place of the service's, or else at its
// end. A nil block removes the service. The rest of the text stays as it is.
func WithBlock(src []byte, service string, block []byte) []byte {
	if at, found := rangeOfService(src, service); found {
		return slices.Concat(src[:at.Start.Byte], block, src[at.End.Byte:])
	}
	if block == nil {
		return src
	}
	if src = bytes.TrimRight(src, "\r\n"); len(src) > 0 {
		src = slices.Concat(src, []byte("\n\n"))
	}
	return slices.Concat(src, block, []byte("\n"))
}

func rangeOfService(src []byte, service string) (hcl.Range, bool) {
	f, _ := hclsyntax.ParseConfig(src, "", hcl.InitialPos)
	for _, b := range f.Body.(*hclsyntax.Body).Blocks {
		if b.Type == "service" && slices.Equal(b.Labels, []string{service}) {
			return b.Range(), true
		}
	}
	return hcl.Range{}, false
}
