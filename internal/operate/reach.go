package operate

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
	"github.com/hanode/hanode/internal/member"
)

// tenant is who has a service, as this node sees it.
type tenant struct {
	no         cluster.ServiceNo // 0: there is no such service
	holder     *state.Member     // nil: nobody
	here       bool              // it is this node,
	heard      bool              // or one that can be asked
	stopped    bool              // by order
	everywhere bool              // each of its nodes runs it
	nodes      []string          // that may have it
}

func tenantOf(c *decide.Core, service string) (t tenant) {
	s := c.State().ServiceByName(service)
	if s == nil {
		return t
	}
	t.no, t.stopped = s.No, s.Stopped
	if spec := c.State().Compiled().Service(service); spec != nil {
		t.nodes, t.everywhere = spec.Nodes, spec.Run == "everywhere"
	}
	if m := c.State().Member(s.Lock.Holder.Node); m != nil {
		one := *m
		t.holder, t.here, t.heard = &one, m.No == c.Self(), c.Alive(m.No)
	}
	return t
}

func (b *desk) tenantOf(service string) tenant {
	return member.Ask(b.m, func(c *decide.Core) tenant { return tenantOf(c, service) })
}

// name is that of the holder, or "nobody".
func (t *tenant) name() string {
	if t.holder == nil {
		return "nobody"
	}
	return t.holder.Name
}

// others are the other nodes that are heard.
func (b *desk) others() []state.Member {
	return member.Ask(b.m, func(c *decide.Core) (out []state.Member) {
		for i := range c.State().Members {
			if m := &c.State().Members[i]; m.Role == cluster.RoleNode && !m.Removed && m.No != c.Self() && c.Alive(m.No) {
				out = append(out, *m)
			}
		}
		return out
	})
}

// otherNames are their names.
func (b *desk) otherNames() (out []string) {
	for _, m := range b.others() {
		out = append(out, m.Name)
	}
	return out
}

// forward reaches the daemon of another node.
func (b *desk) forward(m *state.Member) *api.Client {
	id := m.ID
	return api.Forward(m.Name, func(ctx context.Context) (net.Conn, error) { return b.m.Dial(ctx, id, link.API) })
}

// hearing is how long a member may be silent before it counts as such for an order: a daemon that has just started has heard nobody yet.
const hearing = time.Second

// peer does so by its name, as soon as it is heard.
func (b *desk) peer(name string) (*api.Client, error) {
	for end := time.Now().Add(hearing); ; time.Sleep(hearing / 50) {
		m := member.Ask(b.m, func(c *decide.Core) *state.Member {
			if m := c.State().MemberByName(name); m != nil && c.Alive(m.No) {
				one := *m
				return &one
			}
			return nil
		})
		if m != nil {
			return b.forward(m), nil
		}
		if time.Now().After(end) {
			return nil, fmt.Errorf("%s is not heard", name)
		}
	}
}

// askNodes puts a question to nodes, all at the same time, and returns the answers by their names. That of one that does not answer in time is missing.
func askNodes[T any](ctx context.Context, b *desk, within time.Duration, names []string, ask func(context.Context, *api.Client) (T, error)) map[string]T {
	return askNodesBy(ctx, func(name string) (*api.Client, func(bool), error) {
		c, err := b.peer(name)
		return c, func(bool) { c.Close() }, err
	}, within, names, ask)
}

// askNodesBy is askNodes with the caller's way to a node. done is called after the question.
func askNodesBy[T any](ctx context.Context, reach func(name string) (c *api.Client, done func(answered bool), err error), within time.Duration, names []string, ask func(context.Context, *api.Client) (T, error)) map[string]T {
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

// alive says whether a node is heard.
func (b *desk) alive(name string) bool {
	return member.Ask(b.m, func(c *decide.Core) bool {
		m := c.State().MemberByName(name)
		return m != nil && c.Alive(m.No)
	})
}
