// Package peers calls the API of the other nodes of this site, and finds a node of another site that answers.
package peers

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

// Directory finds the other nodes and connects to them.
type Directory struct {
	Deps
	warm warmClients
}

// Dialer connects to a node by name.
type Dialer interface {
	Peer(name string) (*api.Client, error)
}

// OtherNodes are the other nodes that are heard.
func (b *Directory) OtherNodes() []state.Member {
	var out []state.Member
	c := b.Cluster.Snapshot()
	for i := range c.State().Members {
		if m := &c.State().Members[i]; m.Role == cluster.RoleNode && !m.Removed && m.No != c.Self() && c.Alive(m.No) {
			out = append(out, *m)
		}
	}
	return out
}

// OtherNames are their names.
func (b *Directory) OtherNames() (out []string) {
	for _, m := range b.OtherNodes() {
		out = append(out, m.Name)
	}
	return out
}

// Forward reaches the daemon of another node.
func (b *Directory) Forward(m *state.Member) *api.Client {
	id := m.ID
	return api.Forward(m.Name, func(ctx context.Context) (net.Conn, error) { return b.Member.Dial(ctx, id, link.API) })
}

// hearing is how long a member may be silent before it counts as such for an order: a daemon that has just started has heard nobody yet.
const hearing = time.Second

// Peer does so by its name, as soon as it is heard.
func (b *Directory) Peer(name string) (*api.Client, error) {
	for end := time.Now().Add(hearing); ; time.Sleep(hearing / 50) {
		c := b.Cluster.Snapshot()
		if m := c.State().MemberByName(name); m != nil && c.Alive(m.No) {
			return b.Forward(m), nil
		}
		if time.Now().After(end) {
			return nil, fmt.Errorf("%s is unreachable", name)
		}
	}
}

// AskNodes puts a question to nodes, all at the same time, and returns the answers by their names. That of one that does not answer in time is missing.
func AskNodes[T any](ctx context.Context, b Dialer, within time.Duration, names []string, ask func(context.Context, *api.Client) (T, error)) map[string]T {
	return AskNodesBy(ctx, func(name string) (*api.Client, func(bool), error) {
		c, err := b.Peer(name)
		return c, func(bool) { c.Close() }, err
	}, within, names, ask)
}

// AskNodesBy is AskNodes with the caller's way to a node. done is called after the question.
func AskNodesBy[T any](ctx context.Context, reach func(name string) (c *api.Client, done func(answered bool), err error), within time.Duration, names []string, ask func(context.Context, *api.Client) (T, error)) map[string]T {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	out := map[string]T{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, name := range names {
		all.Go(func() {
			c, done, err := reach(name)
			if err != nil {
				return
			}
			answer, err := ask(ctx, c)
			if done(err == nil); err == nil {
				mu.Lock()
				defer mu.Unlock()
				out[name] = answer
			}
		})
	}
	all.Wait()
	return out
}

// IsHeard says whether a node is heard.
func (b *Directory) IsHeard(name string) bool {
	c := b.Cluster.Snapshot()
	m := c.State().MemberByName(name)
	return m != nil && c.Alive(m.No)
}
