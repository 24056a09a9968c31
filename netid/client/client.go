// Package client connects a Go program to a hanode service, wherever that is served.
//
// A Client keeps a question open at every node of every site, on the address that the node was
// given with `hanode run --health`. A node answers as soon as it begins or ceases to serve. The
// Client then closes the connections that it made to the previous node, and makes new ones to the
// next. So a program waits neither for a DNS cache nor for TCP to give up on a dead site.
//
// A Client never returns to an earlier epoch: it stays away from a site that was replaced but runs
// on. It repeats no request, because only the program knows whether that is safe. The nodes answer
// in plain HTTP, so a program that must know its server uses TLS on the connections that it gets.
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

// Place is where a service is served. A node gives it as JSON at /service/NAME/serving.
type Place struct {
	Node      string   `json:"node"`
	Epoch     uint64   `json:"epoch"`     // grows with each move; 0: this node does not serve
	Addresses []string `json:"addresses"` // of the service at the node's site
}

// Client follows one service. Its methods may be called from several goroutines.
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

// Follow begins to ask the nodes, each given as host:port, who serves the service. The caller ends
// that with Close.
func Follow(service string, nodes ...string) (*Client, error) {
	if service == "" || len(nodes) == 0 {
		return nil, errors.New("hanode client: name a service and the nodes of all its sites")
	}
	for _, node := range nodes {
		if u, err := url.Parse("http://" + node); err != nil || u.Host != node || u.Port() == "" || u.Hostname() == "" {
			return nil, fmt.Errorf("hanode client: %q is not host:port: give the address of hanode run --health", node)
		}
	}
	c := &Client{service: service, nodes: slices.Clone(nodes), changed: make(chan struct{}), said: slices.Repeat([]string{"no answer yet"}, len(nodes))}
	c.life, c.stop = context.WithCancel(context.Background())
	c.tenure, c.end = context.WithCancel(c.life)
	c.end()
	for i := range nodes {
		c.asking.Go(func() { c.watchNode(i) })
	}
	return c, nil
}

// Close ends the questions, and all connections that the Client has made.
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
		c.said[node] = "does not serve"
		if known == c.place.Epoch {
			c.end()
		}
	case p.Epoch < c.place.Epoch:
		c.said[node] = "serves, but was replaced by " + c.place.Node
	case p.Epoch > c.place.Epoch || c.tenure.Err() != nil || !slices.Equal(p.Addresses, c.place.Addresses) && p.Epoch == known:
		c.end()
		c.tenure, c.end = context.WithCancel(c.life)
		close(c.changed)
		c.place, c.changed, c.said[node] = p, make(chan struct{}), "serves"
	}
}

// Serving waits until a node serves. The context that it returns ends when the service has left
// that place.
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
			return Place{}, nil, fmt.Errorf("no node serves %s (%s): %w", c.service, c.lastAnswers(), ctx.Err())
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
