package recorder

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"time"

	"github.com/hanode/hanode/replication/archive"
)

// repairWait is how long a read waits for a damaged block to be repaired. The daemon notices the damage within a second.
const repairWait = 5 * time.Second

// Repair repairs the archive from those on other nodes. The recorder has no network, so it asks relay to pass each of
// its requests to Fetch on one of them.
func (c Client) Repair(ctx context.Context, nodes []string, relay func(node string, request []byte) ([]byte, error)) error {
	s, a, err := c.begin(ctx, request{Kind: kindRepair, Nodes: nodes})
	if err != nil {
		return err
	}
	defer s.Close()
	for err == nil && a.RelayTo != "" {
		q := request{Kind: kindRepair}
		if q.Data, err = relay(a.RelayTo, a.Data); err != nil {
			q.Err = err.Error()
		}
		a, err = s.call(ctx, q)
	}
	return err
}

// Fetch answers a request from the recorder of another node.
func (c Client) Fetch(ctx context.Context, relayed []byte) ([]byte, error) {
	a, err := c.once(ctx, request{Kind: kindFetch, Data: relayed})
	return a.Data, err
}

func pack(value any) []byte {
	var b bytes.Buffer
	gob.NewEncoder(&b).Encode(value) // both types can be encoded
	return b.Bytes()
}

func unpack(b []byte, value any) error { return gob.NewDecoder(bytes.NewReader(b)).Decode(value) }

func (c *caller) fetch(relayed []byte) ([]byte, error) {
	var q archive.Fetch
	if len(relayed) > 0 && unpack(relayed, &q) != nil {
		return nil, Refusal("the request does not come from a recorder")
	}
	out, err := c.archive.Serve(c.ctx, q)
	return pack(out), err
}

func (c *caller) repair(nodes []string) error {
	var peers []archive.Peer
	for _, node := range nodes {
		peers = append(peers, archive.Peer{Name: node, Fetch: func(q archive.Fetch) (out archive.Fetched, err error) {
			if err := c.responses.Encode(response{RelayTo: node, Data: pack(q)}); err != nil {
				return out, err
			}
			select {
			case reply := <-c.requests:
				if reply.Err != "" {
					return out, errors.New(reply.Err)
				}
				err = unpack(reply.Data, &out)
			case <-c.ctx.Done():
				err = c.ctx.Err()
			}
			return out, err
		}})
	}
	return c.archive.Repair(c.ctx, peers)
}
