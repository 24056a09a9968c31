// Package client connects a Go program to a hanode service and follows the service through failovers.
//
// A [Client] long-polls every node of every site at the address set with `hanode run --health`. A
// node responds as soon as the service becomes active or inactive on it. The Client then closes its
// connections to the previous node and opens new connections to the active one. The program does
// not have to wait for a DNS cache to expire or for TCP to time out on a failed site.
//
// A Client never returns to an earlier epoch, so it does not connect to a site that was superseded
// but is still running. It does not retry requests, because only the program knows whether a retry
// is safe. The nodes respond over plain HTTP. To authenticate the server, use TLS on the connections
// that the Client returns.
package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	answerWithin = 10 * time.Second       // a node answers after 5 s when nothing has changed
	askAgain     = 250 * time.Millisecond // after a question that brought no news
	dialWithin   = 3 * time.Second        // for one address
	dialAgain    = 100 * time.Millisecond
	maxAnswer    = 64 << 10
)

// Place describes where a service is active. Nodes return it as JSON at /service/NAME/serving.
type Place struct {
	Node      string   `json:"node"`
	Epoch     uint64   `json:"epoch"`     // increases with each failover or switchover; 0 if the service is not active on this node
	Addresses []string `json:"addresses"` // the service's IP addresses at the node's site
}

// Client tracks the active node of one service. It is safe for concurrent use.
type Client struct {
	service string
	nodes   []string
	stop    context.CancelFunc
	asking  sync.WaitGroup
	life    context.Context

	mu      sync.Mutex
	place   Place           // the latest that was heard of
	tenure  context.Context // ends when place ceases to serve
	end     context.CancelFunc
	changed chan struct{} // closed and replaced when a tenure begins
	said    []string      // by each node, for errors
}

// Follow returns a Client that polls the given nodes for the location of the service. Pass the
// host:port of every node at every site. Call [Client.Close] to release the Client.
func Follow(service string, nodes ...string) (*Client, error) {
	if service == "" || len(nodes) == 0 {
		return nil, errors.New("hanode client: a service name and at least one node address are required")
	}
	for _, node := range nodes {
		if u, err := url.Parse("http://" + node); err != nil || u.Host != node || u.Port() == "" || u.Hostname() == "" {
			return nil, fmt.Errorf("hanode client: invalid node address %q: expected the host:port that was passed to hanode run --health", node)
		}
	}
	c := &Client{service: service, nodes: slices.Clone(nodes), changed: make(chan struct{}), said: slices.Repeat([]string{"no response yet"}, len(nodes))}
	c.life, c.stop = context.WithCancel(context.Background())
	c.tenure, c.end = context.WithCancel(c.life)
	c.end()
	for i := range nodes {
		c.asking.Go(func() { c.watchNode(i) })
	}
	return c, nil
}

// Close stops polling and closes all connections that the Client has opened.
func (c *Client) Close() error {
	c.stop()
	c.asking.Wait()
	return nil
}

func (c *Client) watchNode(i int) {
	web := &http.Client{Timeout: answerWithin, Transport: new(http.Transport)}
	defer web.CloseIdleConnections()
	for known := uint64(0); c.life.Err() == nil; {
		pause := time.After(askAgain)
		p, err := c.ask(web, c.nodes[i], known)
		c.hear(i, known, p, err)
		if err == nil && p.Epoch != known {
			known = p.Epoch
			continue
		}
		select {
		case <-pause:
		case <-c.life.Done():
		}
	}
}

func (c *Client) ask(web *http.Client, node string, known uint64) (p Place, err error) {
	req, err := http.NewRequestWithContext(c.life, "GET", fmt.Sprintf("http://%s/service/%s/serving?known=%d", node, url.PathEscape(c.service), known), nil)
	if err != nil {
		return p, err
	}
	resp, err := web.Do(req)
	if err != nil {
		return p, errors.Unwrap(err) // without the URL
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return p, err
	}
	if resp.StatusCode != http.StatusOK || json.Unmarshal(body, &p) != nil {
		return Place{}, fmt.Errorf("%s %.80q", resp.Status, strings.TrimSpace(string(body)))
	}
	if len(p.Addresses) == 0 { // a service without a vip is reached at its node
		p.Addresses = []string{req.URL.Hostname()}
	}
	return p, nil
}

// hear takes the answer of a node that had last named the epoch known. Silence ends nothing: the
// service may be well although its node's page is not reached.
func (c *Client) hear(node int, known uint64, p Place, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err != nil:
		c.said[node] = err.Error()
	case p.Epoch == 0:
		c.said[node] = "not active"
		if known == c.place.Epoch {
			c.end()
		}
	case p.Epoch < c.place.Epoch:
		c.said[node] = "reports being active, but was superseded by " + c.place.Node
	case p.Epoch > c.place.Epoch || c.tenure.Err() != nil || !slices.Equal(p.Addresses, c.place.Addresses) && p.Epoch == known:
		c.end()
		c.tenure, c.end = context.WithCancel(c.life)
		close(c.changed)
		c.place, c.changed, c.said[node] = p, make(chan struct{}), "active"
	}
}

// Serving waits until the service is active on a node, and returns its location. The returned
// context is canceled when the service leaves that location or the Client is closed.
func (c *Client) Serving(ctx context.Context) (Place, context.Context, error) {
	for {
		c.mu.Lock()
		place, tenure, changed := c.place, c.tenure, c.changed
		c.mu.Unlock()
		if tenure.Err() == nil {
			place.Addresses = slices.Clone(place.Addresses)
			return place, tenure, nil
		}
		select {
		case <-changed:
		case <-c.life.Done():
			return Place{}, nil, net.ErrClosed
		case <-ctx.Done():
			return Place{}, nil, fmt.Errorf("%s is not active on any node (%s): %w", c.service, c.lastAnswers(), ctx.Err())
		}
	}
}

func (c *Client) lastAnswers() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []string
	for i, node := range c.nodes {
		all = append(all, node+": "+c.said[i])
	}
	return strings.Join(all, "; ")
}
