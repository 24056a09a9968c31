package unit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
)

// answerTime bounds how long process 1 may take to answer. One that hangs must not hold up whoever ends processes.
const answerTime = 5 * time.Second

const socket = "/run/systemd/private"

// Usable says why units cannot be run here; nil: they can.
func Usable() error {
	switch _, err := os.Stat(socket); {
	case err != nil:
		return errors.New("this machine is not run by systemd")
	case os.Geteuid() != 0:
		return errors.New("the daemon is not root, and systemd takes no orders from it")
	}
	return nil
}

// systemd is the connection to process 1, which all units share. It needs no message bus.
var systemd bus

type bus struct {
	mu   sync.Mutex
	conn *dbus.Conn
	end  context.CancelFunc // of conn
}

// get returns the connection, a new one if the last one has broken.
func (b *bus) get(ctx context.Context) (*dbus.Conn, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.conn != nil && b.conn.Connected() {
		return b.conn, nil
	}
	if err := Usable(); err != nil {
		return nil, err
	}
	// The context lives as long as the connection, and ends it where process 1 does not answer.
	life, end := context.WithCancel(context.Background())
	type result struct {
		conn *dbus.Conn
		err  error
	}
	made := make(chan result, 1)
	go func() {
		c, err := dbus.NewSystemdConnectionContext(life)
		made <- result{c, err}
	}()
	select {
	case r := <-made:
		if r.err != nil {
			end()
			return nil, fmt.Errorf("connect to systemd: %w", r.err)
		}
		if b.end != nil {
			b.end()
		}
		b.conn, b.end = r.conn, end
		return r.conn, nil
	case <-ctx.Done():
		end()
		return nil, fmt.Errorf("systemd (process 1) does not answer: %w", ctx.Err())
	}
}

// ask calls systemd, which has answerTime to answer.
func ask[T any](ctx context.Context, f func(context.Context, *dbus.Conn) (T, error)) (T, error) {
	return askFor(ctx, answerTime, f)
}

func askFor[T any](ctx context.Context, limit time.Duration, f func(context.Context, *dbus.Conn) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	conn, err := systemd.get(ctx)
	if err != nil {
		var none T
		return none, err
	}
	out, err := f(ctx, conn)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("systemd (process 1) does not answer: %w", err)
	}
	return out, err
}

// job has systemd do something, and returns its result as it comes.
func job(ctx context.Context, order func(context.Context, *dbus.Conn, chan<- string) (int, error)) (<-chan string, error) {
	done := make(chan string, 1)
	_, err := ask(ctx, func(ctx context.Context, c *dbus.Conn) (int, error) { return order(ctx, c, done) })
	return done, err
}

// oldest is the first version of systemd that asks before it starts a unit (ExecCondition=).
const oldest = 243

// newEnough says whether systemd can be kept from starting a unit.
func newEnough(ctx context.Context) error {
	version, err := ask(ctx, func(_ context.Context, c *dbus.Conn) (string, error) { return c.GetManagerProperty("Version") })
	if err != nil {
		return fmt.Errorf("ask systemd for its version: %w", err)
	}
	var n int
	if _, err := fmt.Sscanf(strings.Trim(version, `"v`), "%d", &n); err == nil && n < oldest {
		return fmt.Errorf("systemd %d cannot be kept from starting it on a standby: that needs version %d", n, oldest)
	}
	return nil
}

// State is what systemd says of a unit.
type State struct {
	Load    string // loaded, not-found, masked, ...
	Active  string // active, reloading, inactive, failed, activating, deactivating
	Sub     string
	File    string // enabled, disabled, static, ...
	Kind    string // the Type of a service
	PAM     string // PAMName
	Remains bool   // RemainAfterExit
	Result  string // of its last run: success, exit-code, signal, ...
	Job     bool   // one is in line or under way
	Main    int    // pid; 0: none
	Code    int    // exit status of the last main process
	Signal  syscall.Signal
	Run     string   // its invocation, in hexadecimal
	Group   string   // its cgroup, while it has one
	Starts  []string // sockets, timers and paths that start it
	Wanted  []string // units that start it along with themselves
}

// Look asks for the state of a unit.
func Look(ctx context.Context, name string) (State, error) {
	p, err := ask(ctx, func(ctx context.Context, c *dbus.Conn) (map[string]any, error) {
		return c.GetAllPropertiesContext(ctx, name)
	})
	if err != nil {
		return State{}, fmt.Errorf("ask systemd about %s: %w", name, err)
	}
	s := State{Load: as[string](p, "LoadState"), Active: as[string](p, "ActiveState"), Sub: as[string](p, "SubState"), File: as[string](p, "UnitFileState"), Kind: as[string](p, "Type"),
		Remains: as[bool](p, "RemainAfterExit"), Result: as[string](p, "Result"), Main: int(as[uint32](p, "MainPID")), Run: fmt.Sprintf("%x", as[[]byte](p, "InvocationID")),
		PAM: as[string](p, "PAMName"), Group: as[string](p, "ControlGroup"), Starts: as[[]string](p, "TriggeredBy")}
	s.Wanted = slices.Concat(as[[]string](p, "WantedBy"), as[[]string](p, "RequiredBy"), as[[]string](p, "BoundBy"))
	if j := as[[]any](p, "Job"); len(j) > 0 {
		id, _ := j[0].(uint32)
		s.Job = id != 0
	}
	const exited = 1 // CLD_EXITED of waitid(2); others were ended by a signal
	if status := int(as[int32](p, "ExecMainStatus")); as[int32](p, "ExecMainCode") == exited {
		s.Code = status
	} else if status != 0 {
		s.Code, s.Signal = -1, syscall.Signal(status)
	}
	return s, nil
}

// as is a property of this type, or none.
func as[T any](p map[string]any, key string) T {
	v, _ := p[key].(T)
	return v
}
