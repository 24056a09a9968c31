package desk

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
)

// Tenant is who has a service, as this node sees it.
type Tenant struct {
	No         cluster.ServiceNo // 0: there is no such service
	Holder     *state.Member     // nil: nobody
	Here       bool              // it is this node,
	Heard      bool              // or one that can be asked
	Stopped    bool              // by order
	Everywhere bool              // each of its nodes runs it
	Nodes      []string          // that may have it
}

func TenantOf(c *decide.Core, service string) (t Tenant) {
	s := c.State().ServiceByName(service)
	if s == nil {
		return t
	}
	t.No, t.Stopped = s.No, s.Stopped
	if spec := c.State().Compiled().Service(service); spec != nil {
		t.Nodes, t.Everywhere = spec.Nodes, spec.Run == "everywhere"
	}
	if m := c.State().Member(s.Lock.Holder.Node); m != nil {
		one := *m
		t.Holder, t.Here, t.Heard = &one, m.No == c.Self(), c.Alive(m.No)
	}
	return t
}

func (b *Desk) TenantOf(service string) Tenant {
	return member.Ask(b.Member, func(c *decide.Core) Tenant { return TenantOf(c, service) })
}

// Name is that of the holder, or "nobody".
func (t *Tenant) Name() string {
	if t.Holder == nil {
		return "nobody"
	}
	return t.Holder.Name
}

// OtherNodes are the other nodes that are heard.
func (b *Desk) OtherNodes() []state.Member {
	return member.Ask(b.Member, func(c *decide.Core) (out []state.Member) {
		for i := range c.State().Members {
			if m := &c.State().Members[i]; m.Role == cluster.RoleNode && !m.Removed && m.No != c.Self() && c.Alive(m.No) {
				out = append(out, *m)
			}
		}
		return out
	})
}

// OtherNames are their names.
func (b *Desk) OtherNames() (out []string) {
	for _, m := range b.OtherNodes() {
		out = append(out, m.Name)
	}
	return out
}

// Forward reaches the daemon of another node.
func (b *Desk) Forward(m *state.Member) *api.Client {
	id := m.ID
	return api.Forward(m.Name, func(ctx context.Context) (net.Conn, error) { return b.Member.Dial(ctx, id, link.API) })
}

// hearing is how long a member may be silent before it counts as such for an order: a daemon that has just started has heard nobody yet.
const hearing = time.Second

// Peer does so by its name, as soon as it is heard.
func (b *Desk) Peer(name string) (*api.Client, error) {
	for end := time.Now().Add(hearing); ; time.Sleep(hearing / 50) {
		m := member.Ask(b.Member, func(c *decide.Core) *state.Member {
			if m := c.State().MemberByName(name); m != nil && c.Alive(m.No) {
				one := *m
				return &one
			}
			return nil
		})
		if m != nil {
			return b.Forward(m), nil
		}
		if time.Now().After(end) {
			return nil, fmt.Errorf("%s is unreachable", name)
		}
	}
}

// AskNodes puts a question to nodes, all at the same time, and returns the answers by their names. That of one that does not answer in time is missing.
func AskNodes[T any](ctx context.Context, b *Desk, within time.Duration, names []string, ask func(context.Context, *api.Client) (T, error)) map[string]T {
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
func (b *Desk) IsHeard(name string) bool {
	return member.Ask(b.Member, func(c *decide.Core) bool {
		m := c.State().MemberByName(name)
		return m != nil && c.Alive(m.No)
	})
}
