package peers

import (
	"context"
	"time"
)

// SilentAfter is the time after which another site counts as not heard. A linked node speaks every second.
const SilentAfter = 5 * time.Second

// CallName asks a node of another site for its name.
const CallName = "node-name"

// SiteCaller sends a request to a node of another site.
type SiteCaller interface {
	Call(ctx context.Context, site, node, kind string, request, reply any) error
}

// CallOne puts a question to the node of another site that answers first.
func CallOne(ctx context.Context, sites SiteCaller, other, kind string, request, reply any) error {
	finding, cancel := context.WithTimeout(ctx, SilentAfter)
	defer cancel()
	var node string
	if err := sites.Call(finding, other, "", CallName, nil, &node); err != nil {
		return err
	}
	return sites.Call(ctx, other, node, kind, request, reply)
}
