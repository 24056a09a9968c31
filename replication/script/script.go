// Package script observes and controls a database for package native through a script. It decides nothing.
//
// docs/guides/other-replication.md defines the actions of a script. The scripts for MariaDB and Redis are built in. A script knows only
// its own server, so the drivers of two nodes ask each other for a native.Peer.
//
// A Driver is not safe for concurrent use, except for Checkpoint, Peer and ProbeDisk.
package script

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/smallfile"
	"github.com/hanode/hanode/replication/native"
)

var (
	//go:embed mariadb.sh
	mariadb string
	//go:embed redis.sh
	redis string
)

const (
	statusEvery   = 250 * time.Millisecond // each sample starts a process
	statusTimeout = 2 * time.Second        // also of wait and block
	actionTimeout = 10 * time.Second       // of follow and promote
)

// Config describes one server.
type Config struct {
	Self cluster.MemberNo
	Spec func() *cluster.ServiceSpec // with a replication block

	// Run runs a program as the database's user, and returns its output and exit status. Programs with different names may run at once.
	Run func(ctx context.Context, name string, argv, env []string) (output []byte, status int, err error)
	// Ask returns the Peer of another node's driver.
	Ask    func(context.Context, cluster.MemberNo) (native.Peer, error)
	Holder func() cluster.MemberNo
	Hosts  func(cluster.MemberNo) []string
}

// Driver controls one server.
type Driver struct {
	Config
	serving
	following

	sampling sync.Mutex // held while the script runs, so that a sample is never older than a completed action
	last     status
	lastErr  error
	lastAt   time.Time // zero: there is no valid sample

	mu      sync.Mutex
	own     native.Peer // without what a sample adds
	standby bool        // see marker
	stopped bool
}

// New returns a driver. It does not access the server.
func New(c Config) *Driver { return &Driver{Config: c, stopped: true} }

// The states that a script reports.
const (
	stateIdle       = "idle"
	statePrimary    = "primary"
	stateStreaming  = "streaming"
	stateConnecting = "connecting"
	stateBroken     = "broken"
)

// status is the output of the action of that name.
type status struct {
	state             string
	position, applied native.Position // 1 more than reported, because 0 means unknown
	waits             string          // yes, no; "": not reported
	pending           string          // not empty while commits are waiting; it changes when one returns
	why               string
	at                time.Time // when the script was started
}

func (s status) idle() bool { return s.state == stateIdle || s.state == stateBroken }

// parseStatus reads the first line that begins with "state=". The lines after it explain the state.
func parseStatus(output string) (s status, err error) {
	_, rest, _ := strings.Cut("\n"+output, "\nstate=")
	first, why, _ := strings.Cut("state="+rest, "\n")
	values := map[string]string{}
	for word := range strings.FieldsSeq(first) {
		key, value, _ := strings.Cut(word, "=")
		values[key] = value
	}
	position, err := strconv.ParseUint(values["position"], 10, 62)
	applied, err2 := strconv.ParseUint(cmp.Or(values["applied"], values["position"]), 10, 62)
	s = status{state: values["state"], position: native.Position(max(position, applied) + 1), applied: native.Position(applied + 1),
		waits: values["waits"], pending: values["pending"], why: lastLines(why)}
	switch s.state {
	case stateIdle, statePrimary, stateStreaming, stateConnecting, stateBroken:
		if err == nil && err2 == nil && (s.waits == "" || s.waits == "yes" || s.waits == "no") {
			return s, nil
		}
	}
	return status{}, fmt.Errorf("the action status of the replication script printed %q instead of a line such as \"state=idle position=0\"", lastLines(output))
}

func lastLines(output string) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	text := strings.Join(lines[max(len(lines)-3, 0):], "; ")
	return strings.ToValidUTF8(text[:min(len(text), 500)], "")
}

// exitRefused is the exit status of a script whose server is running, but cannot be observed.
const exitRefused = 3

// run runs an action, and returns its output without the password.
func (d *Driver) run(ctx context.Context, action string, args ...string) (string, error) {
	spec := d.Spec().Replication
	password, err := smallfile.Password(spec.PasswordFile)
	if err != nil {
		return "", err
	}
	argv := []string{spec.Script}
	if text := map[string]string{cluster.EngineMariaDB: mariadb, cluster.EngineRedis: redis}[spec.Engine]; text != "" {
		argv = []string{"/bin/bash", "-c", text, spec.Engine}
	}
	raw, code, err := d.Run(ctx, action, append(append(argv, action), args...), []string{"HANODE_PASSWORD=" + password,
		fmt.Sprint("HANODE_PORT=", spec.Port), fmt.Sprint("HANODE_NODE_NUMBER=", d.Self)})
	var output string
	for line := range strings.Lines(string(raw)) {
		if !strings.HasPrefix(line, "state=") { // a short password may occur in a position
			line = strings.NewReplacer(password, "***", strings.ReplaceAll(password, "'", "''"), "***").Replace(line)
		}
		output += line
	}
	switch {
	case err != nil || ctx.Err() != nil:
		return "", fmt.Errorf("the action %s of the replication script did not complete: %w", action, cmp.Or(ctx.Err(), err))
	case code == exitRefused:
		return "", fmt.Errorf("%w of the replication script: %s", native.ErrRefused, lastLines(output))
	case code != 0:
		return "", fmt.Errorf("the action %s of the replication script exited with status %d: %s", action, code, lastLines(output))
	}
	return output, nil
}

// act runs an action that changes the server's state.
func (d *Driver) act(ctx context.Context, timeout time.Duration, action string, args ...string) error {
	d.sampling.Lock()
	defer d.sampling.Unlock()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	d.lastAt = time.Time{}
	_, err := d.run(ctx, action, args...)
	return err
}

// status returns a sample that is at most maxAge old. With an error, it returns the last one since Prepare.
func (d *Driver) status(ctx context.Context, maxAge time.Duration) (status, error) {
	d.sampling.Lock()
	defer d.sampling.Unlock()
	if began := time.Now(); d.lastAt.IsZero() || began.Sub(d.lastAt) >= maxAge {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), statusTimeout) // other callers use the result too
		defer cancel()
		var output string
		var s status
		if output, d.lastErr = d.run(ctx, "status"); d.lastErr == nil {
			s, d.lastErr = parseStatus(output)
		}
		if d.lastAt = time.Now(); d.lastErr == nil {
			s.at = began
			d.last, d.lastAt = s, began
		}
	}
	return d.last, d.lastErr
}

// Observe samples the running server.
func (d *Driver) Observe(ctx context.Context) (native.Sample, error) {
	s, err := d.status(ctx, statusEvery)
	if errors.Is(err, native.ErrRefused) && s.state == "" {
		err = errors.New(err.Error()) // it is idle, so it serves nobody else either
	}
	if err != nil {
		return native.Sample{}, err
	}
	out := native.Sample{Primary: s.state == statePrimary, Idle: s.idle(), Streaming: s.state == stateStreaming, Position: s.position, Applied: s.applied}
	if d.sawIdle = out.Idle; out.Primary {
		d.observePrimary(ctx, s, &out)
	}
	if out.Streaming || s.state == stateConnecting && s.why == "" { // a long transfer must not be started again
		d.followedAt = time.Now()
	}
	return out, nil
}

// Peer describes this node's replica for the driver of another node. A standby takes a new sample, so that its lag is not overstated.
func (d *Driver) Peer(ctx context.Context) native.Peer {
	d.mu.Lock()
	p, standby, stopped := d.own, d.standby, d.stopped
	d.mu.Unlock()
	if p.Restarted = standby && stopped; stopped {
		return native.Peer{Restarted: p.Restarted}
	}
	maxAge := statusEvery
	if standby {
		maxAge = statusEvery / 5
	}
	s, err := d.status(ctx, maxAge)
	if err != nil || s.state != statePrimary {
		p.Tenure = 0
	}
	if err != nil || s.state != stateStreaming {
		p.Follows = ""
	}
	p.Restarted, p.Position, p.Applied = standby && err == nil && s.idle(), s.position, s.applied
	return p
}

func (d *Driver) update(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change()
}

// Format writes a position as the script has reported it.
func (*Driver) Format(p native.Position) string { return strconv.FormatUint(uint64(max(p, 1)-1), 10) }

// Checkpoint does nothing, because the contract has no such action.
func (*Driver) Checkpoint(context.Context) error { return nil }

// Release does nothing, because a former primary keeps nothing for its standbys.
func (*Driver) Release(context.Context) error { return nil }

// Close does nothing, because the driver has no connection.
func (*Driver) Close() {}
