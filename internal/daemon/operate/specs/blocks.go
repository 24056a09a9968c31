package specs

import (
	"sync"

	"github.com/hanode/hanode/cluster/spec"
)

// cachedSpecs exceeds the number of spec versions that a cluster keeps.
const cachedSpecs = 32

// BlockCache caches spec.Blocks by the text of the spec. Callers ask for one service at a time, and
// parsing a large spec for each of them would take longer than the other site waits.
type BlockCache struct {
	mu     sync.Mutex
	bySpec map[string]map[string]string
}

// BlockOf returns the block of a service in the text of a spec, or "" if there is none.
func (c *BlockCache) BlockOf(text, service string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	blocks := c.bySpec[text]
	if blocks == nil {
		if c.bySpec == nil || len(c.bySpec) == cachedSpecs {
			c.bySpec = map[string]map[string]string{}
		}
		blocks = spec.Blocks(text)
		c.bySpec[text] = blocks
	}
	return blocks[service]
}
