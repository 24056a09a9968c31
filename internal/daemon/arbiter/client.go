package arbiter

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/base/sockets"
)

const (
	maxIdle    = 4                // connections that a Client keeps
	callWithin = 10 * time.Second // unless the caller's context ends earlier
	joinAgain  = 250 * time.Millisecond
)

// Refused is the error of an arbiter that was reached.
type Refused string

func (r Refused) Error() string { return string(r) }

// Client asks the arbiter of a site. Calls may overlap: each has a connection to itself, so none
// waits behind one that a cut has stalled.
type Client struct {
	current func() *state.Arbiter

	mu     sync.Mutex
	idleTo string // the id of the arbiter to which idle lead
	idle   []*lineConn
}

// NewClient asks whichever arbiter current returns; nil: the site has none.
func NewClient(current func() *state.Arbiter) *Client { return &Client{current: current} }

// Ask returns the answers of the arbiter with that id, in the order of the questions.
func (c *Client) Ask(ctx context.Context, id string, questions []ticket.Question) ([]ticket.Answer, error) {
	a := c.current()
	if a == nil || a.ID != id {
		return nil, errors.New("this site has not joined the arbiter of the ticket: run hanode site arbiter status at both sites")
	}
	return c.call(ctx, a, request{Questions: questions})
}

// Close closes the connections that are kept.
func (c *Client) Close() { c.takeIdle("") }

// Probe says whether an arbiter answers this node.
func Probe(ctx context.Context, a *state.Arbiter) error { return callOnce(ctx, a, request{}) }

// Join uses up a token, and returns what the logs of the sites are to keep. It tries until ctx
// ends, because the arbiter may just be starting.
func Join(ctx context.Context, invited *state.Arbiter, sites []string) (*state.Arbiter, error) {
	server, _, _ := accessOf(invited)
	joined, seed := *invited, newSeed()
	joined.Access = slices.Concat(server, seed)
	for {
		err := callOnce(ctx, invited, request{JoinKey: publicKey(seed), Sites: sites})
		if err == nil || Probe(ctx, &joined) == nil { // only the reply may have been lost
			return &joined, nil
		}
		if errors.As(err, new(Refused)) {
			return nil, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(joinAgain):
		}
	}
}

func callOnce(ctx context.Context, a *state.Arbiter, req request) error {
	var c Client
	defer c.Close()
	_, err := c.call(ctx, a, req)
	return err
}

func (c *Client) call(ctx context.Context, a *state.Arbiter, req request) ([]ticket.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, callWithin)
	defer cancel()
	if conn := c.takeIdle(a.ID); conn != nil {
		if answers, err := c.exchange(ctx, a.ID, conn, req); err == nil {
			return answers, nil
		}
		c.Close() // after a cut or a restart the others are dead too
	}
	conn, err := dial(ctx, a)
	var answers []ticket.Answer
	if err == nil {
		answers, err = c.exchange(ctx, a.ID, conn, req)
	}
	if err != nil {
		return nil, fmt.Errorf("arbiter %s: %w", a.Name, err)
	}
	return answers, nil
}

// exchange keeps the connection only after a whole reply. So no late reply is ever taken for that
// of a later request.
func (c *Client) exchange(ctx context.Context, id string, conn *lineConn, req request) ([]ticket.Answer, error) {
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	var r reply
	err := cmp.Or(conn.send(req), conn.receive(&r)) // a refusal may have come before the request
	switch {
	case !stop():
		err = ctx.Err()
	case r.Refused != "":
		err = Refused(r.Refused)
	case err == nil && len(r.Answers) != len(req.Questions):
		err = fmt.Errorf("received %d responses to %d requests", len(r.Answers), len(req.Questions))
	}
	if err != nil || !c.keepIdle(id, conn) {
		conn.Close()
	}
	return r.Answers, err
}

// takeIdle returns a kept connection to an arbiter, or nil. It closes those to another one.
func (c *Client) takeIdle(id string) (conn *lineConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.idleTo != id {
		for _, old := range c.idle {
			old.Close()
		}
		c.idleTo, c.idle = id, nil
	}
	if last := len(c.idle) - 1; last >= 0 {
		conn, c.idle = c.idle[last], c.idle[:last]
	}
	return conn
}

func (c *Client) keepIdle(id string, conn *lineConn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.idle) >= maxIdle || len(c.idle) > 0 && c.idleTo != id {
		return false
	}
	c.idleTo, c.idle = id, append(c.idle, conn)
	return true
}

func dial(ctx context.Context, a *state.Arbiter) (*lineConn, error) {
	server, seed, ok := accessOf(a)
	if !ok {
		return nil, errors.New("this site has no key for the arbiter: run hanode site arbiter join at the other site")
	}
	config, err := tlsConfig(seed)
	if err != nil {
		return nil, err
	}
	config.ServerName, config.InsecureSkipVerify = a.ID, true // its key is compared instead
	config.VerifyConnection = func(peer tls.ConnectionState) error {
		if !hasKey(peer, server) {
			return errors.New("its key does not match")
		}
		return nil
	}
	raw, err := sockets.DialTCP(ctx, net.Dialer{}, a.Addrs[0])
	if err != nil {
		return nil, err
	}
	sockets.ResetOnClose(raw) // the kernel is not to deliver a question that was given up
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, fmt.Errorf("the server at %s did not authenticate as this arbiter: %w", a.Addrs[0], err)
	}
	return newLineConn(conn), nil
}
