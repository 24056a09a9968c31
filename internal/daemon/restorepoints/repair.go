package restorepoints

import (
	"context"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// CallFetch asks a node of the other site for a part of its archive.
const CallFetch = "archive-fetch"

// fetchWait allows for a search of all checksums in a large archive.
const fetchWait = 5 * time.Minute

// Repair repairs this node's archive of a service from the other archives, those of this site first.
func (b *Catalog) Repair(ctx context.Context, service string) error {
	all, err := b.Archives(ctx, service)
	if err != nil {
		return err
	}
	var nodes []string
	archives := map[string]api.Archive{}
	for _, a := range all.Nodes {
		name := a.Node
		if a.Site != "" {
			name += " at site " + a.Site
		}
		if name != b.Self {
			nodes, archives[name] = append(nodes, name), a
		}
	}
	return b.Recorder(service).Repair(ctx, nodes, func(node string, request []byte) ([]byte, error) {
		out, err := b.fetch(ctx, archives[node], api.ArchiveFetch{Service: service, Data: request})
		return out.Data, err
	})
}

func (b *Catalog) fetch(ctx context.Context, from api.Archive, q api.ArchiveFetch) (out api.ArchiveFetch, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchWait)
	defer cancel()
	switch {
	case from.State == api.ArchiveUnknown:
		return out, api.Errorf(api.CodeUnreachable, "%s", from.Why)
	case from.Site != "":
		err = b.Sites.Call(ctx, from.Site, from.Node, CallFetch, q, &out)
		return out, err
	}
	c, err := b.Peers.Peer(from.Node)
	if err != nil {
		return out, err
	}
	defer c.Close()
	return api.OpRewindFetch.Get(ctx, c, q)
}
