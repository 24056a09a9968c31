package spec

import (
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// SetsRestarts reports whether the text of a spec sets restarts for a service, or for the named check of that service.
// A compiled spec cannot distinguish the default from an explicit setting of the same value.
func SetsRestarts(source []byte, service, check string) bool {
	f, _ := hclsyntax.ParseConfig(source, "", hcl.InitialPos) // apply has accepted it
	var sets func(*hclsyntax.Block) bool
	sets = func(b *hclsyntax.Block) bool {
		if b.Type == "service" && slices.Contains(b.Labels, service) || b.Type == "check" && slices.Contains(b.Labels, check) {
			return slices.ContainsFunc(b.Body.Blocks, sets)
		}
		return b.Type == "on_failure" && b.Body.Attributes["restarts"] != nil
	}
	return slices.ContainsFunc(f.Body.(*hclsyntax.Body).Blocks, sets)
}
