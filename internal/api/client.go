package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
)

// Client asks a daemon. It is a Backend itself, so that whoever has a Backend need not know where it is.
type Client struct {
	where string // for errors
	hc    *http.Client
	tr    *http.Transport

	user, role string // of the person for whom it asks, see As
}

var _ Backend = (*Client)(nil)

// Dial returns a client of the daemon that listens on a Unix socket. It connects with the first request.
func Dial(socket string) *Client {
	return newClient(socket, func(ctx context.Context) (net.Conn, error) {
		var d net.Dialer
		c, err := d.DialContext(ctx, "unix", socket)
		return c, dialError(err, socket)
	})
}

// Forward returns a client that reaches another member through dial, which returns a connection on that member's api
// channel. Set Order.Who before passing an order on.
func Forward(member string, dial func(ctx context.Context) (net.Conn, error)) *Client {
	return newClient(member, func(ctx context.Context) (net.Conn, error) {
		c, err := dial(ctx)
		if err != nil {
			return nil, &Error{Code: CodeUnreachable, What: member + " is unreachable", Why: err.Error(),
				Do: "hanode status", cause: err}
		}
		return c, nil
	})
}

// Remote returns a client that reaches the cluster from elsewhere. denied says whether an error of dial means that this operator may not.
func Remote(dial func(ctx context.Context) (net.Conn, error), denied func(error) bool) *Client {
	return newClient("the cluster", func(ctx context.Context) (net.Conn, error) {
		c, err := dial(ctx)
		switch {
		case err == nil:
			return c, nil
		case denied(err):
			return nil, Denied(err.Error(), "create a new credential on a node with hanode operator create")
		}
		return nil, &Error{Code: CodeUnreachable, What: "cannot connect to any node", Why: err.Error(), Do: "check that port 7400 of the nodes is reachable, or run the command on a node", cause: err}
	})
}

func newClient(where string, dial func(context.Context) (net.Conn, error)) *Client {
	tr := &http.Transport{
		DialContext:         func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		MaxIdleConnsPerHost: 2,
		DisableCompression:  true,
	}
	return &Client{where: where, hc: &http.Client{Transport: tr}, tr: tr}
}

// Close drops idle connections.
func (c *Client) Close() { c.tr.CloseIdleConnections() }

// dialError says what to do when nobody answers on the socket, or when this user may not connect.
func dialError(err error, socket string) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, os.ErrPermission):
		e := Denied("only root and members of the operators' group can access "+socket,
			"use sudo, or run usermod -aG "+DefaultGroup+" USER and log in again")
		e.cause = err
		return e
	}
	return &Error{Code: CodeUnreachable, What: "cannot connect to the hanode daemon on this machine", Why: err.Error(),
		Do: "if this machine is not a member yet, run hanode init or hanode join. Otherwise run systemctl start hanode, or select another daemon with --socket", cause: err}
}

// failed makes an *Error of what net/http returns.
func (c *Client) failed(ctx context.Context, err error) error {
	var e *Error
	if errors.As(err, &e) {
		return e
	}
	if ctx.Err() != nil {
		return AsError(context.Cause(ctx))
	}
	return &Error{Code: CodeUnreachable, What: "lost the connection to hanode (" + c.where + ")", Why: err.Error(),
		Do: "check hanode status and hanode events, because an operation that has started may still complete", cause: err}
}

func (c *Client) do(ctx context.Context, method, path string, body []byte) (*http.Response, error) {
	var rd io.Reader
	if body != nil {
		rd = bytes.NewReader(body)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://hanode"+path, rd)
	if err != nil {
		return nil, err
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set(headerParts, "1")
		if WaitsUntilReady(ctx) {
			req.Header.Set(headerWait, "2")
		}
	}
	if c.user != "" {
		req.Header.Set(headerUser, c.user)
		req.Header.Set(headerRole, c.role)
	}
	resp, err := c.hc.Do(req)
	if err != nil {
		return nil, c.failed(ctx, err)
	}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(io.LimitReader(resp.Body, MaxLine))
	var eb errorBody
	if err := json.Unmarshal(b, &eb); err != nil || eb.Error == nil {
		return nil, &Error{Code: CodeFailed, What: fmt.Sprintf("unexpected status %q from %s for %s", resp.Status, c.where, path),
			Why: fmt.Sprintf("%.200q", b), Do: "compare the client and daemon versions with hanode version"}
	}
	return nil, eb.Error
}

// call sends a request and decodes the response into answer.
func (c *Client) call(ctx context.Context, op *Operation, req any, p Progress, answer any) (err error) {
	var raw []byte
	if op.Method() == http.MethodGet {
		raw, err = c.get(ctx, op.url(req))
	} else {
		raw, err = c.stream(ctx, op.Path(), req, func(f frame) error {
			if f.Step != nil {
				p(*f.Step)
			}
			return nil
		})
	}
	if err != nil {
		return err
	}
	if string(raw) == "null" { // callers expect a response whenever there is no error
		return Errorf(CodeFailed, "empty response from %s for %s", c.where, op.Path())
	}
	if err := json.Unmarshal(raw, answer); err != nil {
		return Errorf(CodeFailed, "invalid response from %s for %s: %w", c.where, op.Path(), err)
	}
	return nil
}

func (c *Client) get(ctx context.Context, path string) ([]byte, error) {
	resp, err := c.do(ctx, http.MethodGet, path, nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, MaxReply+1))
	switch {
	case err != nil:
		return nil, c.failed(ctx, err)
	case len(b) > MaxReply:
		return nil, Errorf(CodeFailed, "the response from %s for %s exceeds %d bytes", c.where, path, MaxReply)
	}
	return b, nil
}

// stream sends an order and reads its lines until the end.
func (c *Client) stream(ctx context.Context, path string, req any, each func(frame) error) (json.RawMessage, error) {
	body, err := json.Marshal(req)
	if err != nil {
		return nil, Errorf(CodeFailed, "cannot encode the request: %w", err)
	}
	if len(body) > MaxRequest {
		return nil, &Error{Code: CodeUsage, What: "request refused", Why: fmt.Sprintf("its size is %d bytes, and the limit is %d", len(body), MaxRequest),
			Do: "move large content out of the spec into separate files"}
	}
	resp, err := c.do(ctx, http.MethodPost, path, body)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	sc := bufio.NewScanner(resp.Body)
	sc.Buffer(make([]byte, 0, 4096), MaxLine+1)
	var parts []byte
	for sc.Scan() {
		var f frame
		if err := json.Unmarshal(sc.Bytes(), &f); err != nil {
			return nil, Errorf(CodeFailed, "invalid response from %s: %w", c.where, err)
		}
		switch {
		case f.Error != nil:
			return nil, f.Error
		case f.Result != nil:
			return f.Result, nil
		case f.End:
			return parts, nil
		case f.Part != nil:
			parts = append(parts, f.Part...)
			continue
		}
		if err := each(f); err != nil {
			return nil, err
		}
	}
	err = sc.Err()
	if err == nil {
		err = io.ErrUnexpectedEOF
	}
	return nil, c.failed(ctx, err)
}

func (c *Client) events(ctx context.Context, path string, q EventQuery, yield func(Event) error) error {
	_, err := c.stream(ctx, path, q, func(f frame) error {
		if f.Event == nil {
			return nil
		}
		return yield(*f.Event)
	})
	return err
}

func (c *Client) download(ctx context.Context, path string, w io.Writer) error {
	resp, err := c.do(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return c.failed(ctx, err)
	}
	return nil
}

// Version runs OpVersion.
func (c *Client) Version(ctx context.Context) (*Version, error) { return OpVersion.Get(ctx, c, None{}) }

// Status runs OpStatus.
func (c *Client) Status(ctx context.Context, q StatusQuery) (*Status, error) {
	return OpStatus.Get(ctx, c, q)
}
