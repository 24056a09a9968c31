// Package handlertest runs one API handler on node a in fake time, with a daemontest cluster and fake neighbors.
//
//	try := Suite(t, daemontest.Config{Spec: daemontest.Web}, switchover, Grant("web", "a"))
//	try("stopped service", request, `refused~is stopped | !call~move`, Stopped("web"))
//
// Each case has its own cluster. Its expectations are separated by " | " or by newlines:
//
//	Plan.Steps.Text=stop web   a field of the answer has this value, in any element of a list
//	Text~active*epoch 2        it contains this text, in which * stands for anything
//	Plan.Warnings              it is not zero or empty
//	!Plan.Warnings~cold        no field matches
//	call~stop > call~start     the fields match in this order
//
// Further fields are the code of an error (with its message), "error" (its fields), "log" (committed commands), "call"
// (calls of the fakes), "step" (progress), "warning" (log messages), "took", and whatever was passed to Env.Note.
//
// A case also fails on an error or a commit that it does not expect, and on a connection or goroutine that is left over.
// Tests must not be parallel, because the package replaces the sockets of the process.
package handlertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

// ErrInjected is the error of a call that Fail has selected.
var ErrInjected = errors.New("injected fault")

// Env is the cluster and the neighbors of a handler.
type Env struct {
	*daemontest.Cluster
	T   *testing.T
	Ctx context.Context // of the request
	Dir string          // see TempDir

	Local    *Local
	Reporter *Reporter
	Replicas *Replicas
	Points   *Points
	Verifier *Verifier
	Sites    *Sites
	Tickets  *Tickets
	Servers  map[string]func(net.Conn) // by address; other addresses refuse connections

	open   atomic.Int32 // connections to Servers
	mu     sync.Mutex
	fields []field
	hooks  []hook
}

type hook struct {
	prefix string
	run    func() error
}

// Step prepares or changes the situation of a case.
type Step = func(*Env)

// Case runs a subtest.
type Case[R any] func(name string, request R, want string, given ...Step)

// Suite returns a function that tests call. The common steps precede those of each case.
func Suite[R, A any](t *testing.T, cfg daemontest.Config, call func(*Env, R) (A, error), common ...Step) Case[R] {
	return func(name string, request R, want string, given ...Step) {
		t.Helper()
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := newEnv(t, cfg)
				All(slices.Concat(common, given)...)(e)
				began := time.Now()
				answer, err := call(e, request)
				e.Note("took", time.Since(began))
				synctest.Wait()
				e.check(answer, err, want)
			})
		})
	}
}

func newEnv(t *testing.T, cfg daemontest.Config) *Env {
	e := &Env{Cluster: daemontest.New(t, cfg), T: t, Ctx: t.Context()}
	e.Local = &Local{e: e, Runner: &Runner{e: e, Replica: &Replica{e: e}}}
	e.Reporter, e.Replicas, e.Verifier = &Reporter{e: e}, &Replicas{e: e}, &Verifier{e: e}
	e.Sites, e.Tickets, e.Points = newSites(e), &Tickets{e: e}, newPoints(e)
	e.Servers = map[string]func(net.Conn){recorderSocket: e.Points.serveRecorder}
	t.Cleanup(sockets.Simulate(network{e: e}))
	e.OnCommit(func(*state.Command) { _ = e.Call("commit") }) // for On
	Timeout(time.Hour)(e)
	return e
}

// Call records a call of a fake, runs the steps that On has attached to it, and returns the error that Fail has.
func (e *Env) Call(words ...any) (err error) {
	text := strings.TrimSpace(fmt.Sprintln(words...))
	e.Note("call", text)
	e.mu.Lock()
	hooks := e.hooks
	e.mu.Unlock()
	for _, h := range hooks {
		if strings.HasPrefix(text, h.prefix) {
			err = cmp.Or(err, h.run())
		}
	}
	return err
}

func (e *Env) attach(prefix string, run func() error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.hooks = append(e.hooks, hook{prefix, run})
}

// Progress is the api.Progress of the request.
func (e *Env) Progress(s api.Step) { e.Note("step", s.Text) }

// Log returns a logger that records warnings and errors.
func (e *Env) Log() *slog.Logger {
	return slog.New(slog.NewTextHandler(warnings{e}, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

type warnings struct{ e *Env }

func (w warnings) Write(line []byte) (int, error) {
	w.e.Note("warning", line)
	return len(line), nil
}

// Must ends the case if its preparation has failed.
func (e *Env) Must(errs ...error) {
	e.T.Helper()
	if err := errors.Join(errs...); err != nil {
		e.T.Fatal(err)
	}
}

// Expand replaces $DIR with the directory of the case.
func (e *Env) Expand(text string) string { return strings.ReplaceAll(text, "$DIR", e.Dir) }

type network struct {
	sockets.Network
	e *Env
}

func (n network) Dial(_ context.Context, _ net.Dialer, address string) (net.Conn, error) {
	serve := n.e.Servers[address]
	if err := n.e.Call("dial", address); err != nil || serve == nil {
		return nil, errors.New("connection refused")
	}
	client, far := net.Pipe()
	n.e.T.Cleanup(func() { far.Close() })
	n.e.open.Add(1)
	go func() {
		defer n.e.open.Add(-1)
		serve(far)
		_, _ = io.Copy(io.Discard, far) // until the client closes
	}()
	return conn{client}, nil
}

type conn struct{ net.Conn }

func (c conn) CloseWrite() error { return c.Close() }
