package daemontest

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

// Node is an api.Daemon whose operations the test answers. Set its fields while no request is running.
type Node struct {
	Denial    error        // if set, the server refuses every request with an HTTP error
	Ops       api.Handlers // an operation without a handler is reported as not supported
	OnStatus  func(context.Context, api.StatusQuery) (*api.Status, error)
	Installed string // the version that awaits a restart

	name     string
	listener *pipeListener
	open     atomic.Int64
}

// Answer makes a node give the same answer to every request for an operation.
// It returns a function that lists the requests so far.
func Answer[R, A any](n *Node, op api.Op[R, A], answer A, err error) (requests func() []R) {
	var mu sync.Mutex
	var seen []R
	handler := func(_ context.Context, r R) (A, error) {
		mu.Lock()
		defer mu.Unlock()
		seen = append(seen, r)
		return answer, err
	}
	if status, ok := any(handler).(func(context.Context, api.StatusQuery) (*api.Status, error)); ok {
		n.OnStatus = status
	}
	op.BindQuiet(n.Ops, handler)
	return func() []R {
		mu.Lock()
		defer mu.Unlock()
		return seen[:len(seen):len(seen)]
	}
}

// Handlers implements api.Daemon.
func (n *Node) Handlers() api.Handlers { return n.Ops }

// Version implements api.Backend.
func (n *Node) Version(context.Context) (*api.Version, error) {
	return &api.Version{Version: Version, FeatureLevel: state.FeatureLevel, Node: n.name, Installed: n.Installed}, nil
}

// Status implements api.Backend. It fails unless OnStatus is set.
func (n *Node) Status(ctx context.Context, q api.StatusQuery) (*api.Status, error) {
	if n.OnStatus == nil {
		return nil, errors.New(n.name + " has no status")
	}
	return n.OnStatus(ctx, q)
}

// OpenConnections counts the connections to the node that their clients have not closed. Call synctest.Wait first.
func (n *Node) OpenConnections() int { return int(n.open.Load()) }

// Node returns the daemon that Peers reaches under a name. Its server runs until the end of the test.
func (c *Cluster) Node(name string) *Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nodes[name] == nil {
		c.nodes[name] = &Node{Ops: api.Handlers{}, name: name}
	}
	return c.nodes[name]
}

// Dial connects to the API server of a member, in memory. It fails if the member is down.
func (c *Cluster) Dial(ctx context.Context, to cluster.NodeID, _ link.Channel) (net.Conn, error) {
	n := c.Node(c.State().MemberByID(to).Name)
	listener, err := c.listen(n)
	if err != nil {
		return nil, err
	}
	client, server := net.Pipe()
	select {
	case listener.conns <- server:
		n.open.Add(1)
		return countedConn{client, sync.OnceFunc(func() { n.open.Add(-1) })}, nil
	case <-listener.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// listen starts the server of a node at its first connection.
func (c *Cluster) listen(n *Node) (*pipeListener, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.down[n.name] || c.ctx.Err() != nil {
		return nil, errors.New("no route to host")
	}
	if n.listener != nil {
		return n.listener, nil
	}
	server, err := api.NewServer(api.Config{Backend: n})
	if err != nil {
		return nil, err
	}
	n.listener = &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	c.servers.Go(func() {
		caller := func(context.Context, net.Conn) (api.Caller, error) { return api.Caller{Member: c.self.Name}, n.Denial }
		if err := server.ServeMembers(c.ctx, n.listener, caller); err != nil {
			c.t.Errorf("server of %s: %v", n.name, err)
		}
	})
	return n.listener, nil
}

type countedConn struct {
	net.Conn
	release func()
}

func (c countedConn) Close() error {
	c.release()
	return c.Conn.Close()
}

type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Net: "pipe"} }
