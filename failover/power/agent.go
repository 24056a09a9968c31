// Package power runs fence agents and drives the hardware watchdog. It never decides whether a node is to be fenced: failover/decide does.
//
// An agent gets its parameters as name=value lines on standard input, so they do not appear in its arguments or environment. Secrets are read
// from their file for each run, and are removed from everything that the agent prints.
package power

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
)

// Agents runs fence agents.
type Agents struct {
	Group *cgroup.Group // each run gets a cgroup below it, which the daemon's next start kills; may be nil
}

// runs numbers the cgroups.
var runs atomic.Uint64

// ErrNotWanted ends an attempt whose reason has passed.
var ErrNotWanted = errors.New("the node no longer needs to be fenced")

// Off powers a node off, and returns the devices of the first level that all confirm it in a status query. wanted is asked before each
// device is switched.
func (a *Agents) Off(ctx context.Context, node string, levels [][]*cluster.FenceDeviceSpec, wanted func() bool) ([]*cluster.FenceDeviceSpec, error) {
	var failures []string
	for _, level := range levels {
		err := a.offLevel(ctx, node, level, wanted)
		if err == nil {
			return level, nil
		}
		if failures = append(failures, err.Error()); errors.Is(err, ErrNotWanted) {
			break
		}
	}
	if len(failures) == 0 {
		return nil, errors.New("the spec has no fence device for it")
	}
	return nil, errors.New(strings.Join(failures, "; "))
}

// offLevel switches all devices off before it queries any, so that redundant power supplies are seen off at the same time.
func (a *Agents) offLevel(ctx context.Context, node string, level []*cluster.FenceDeviceSpec, wanted func() bool) error {
	for _, d := range level {
		if !wanted() {
			return ErrNotWanted
		}
		if _, err := a.run(ctx, d, node, "off"); err != nil {
			return fmt.Errorf("fence device %s: %w", d.Name, err)
		}
	}
	for _, d := range level {
		switch off, err := a.run(ctx, d, node, "status"); {
		case err != nil:
			return fmt.Errorf("fence device %s: %w", d.Name, err)
		case !off:
			return fmt.Errorf("fence device %s: %s reported success for off, but the status is still on", d.Name, d.Agent)
		}
	}
	return nil
}

// On powers a node on again at those devices that have action = "reboot", if their agents permit that.
func (a *Agents) On(ctx context.Context, node string, devices []*cluster.FenceDeviceSpec) (errs error) {
	for _, d := range devices {
		if d.Action == "reboot" {
			err := a.MaySwitchOn(ctx, d.Agent)
			if err == nil {
				_, err = a.run(ctx, d, node, "on")
			}
			errs = errors.Join(errs, err)
		}
	}
	return errs
}

// Test queries the status of a node, and changes nothing. A device that reports a running node as off controls another machine.
func (a *Agents) Test(ctx context.Context, d *cluster.FenceDeviceSpec, node string, running func() bool) error {
	was := running()
	off, err := a.run(ctx, d, node, "status")
	if err == nil && off && was && running() {
		if errors.Is(a.MaySwitchOn(ctx, d.Agent), ErrFabric) {
			return fmt.Errorf("%s reports that the port of %s is disabled. If %[2]s was fenced, reboot it and then enable the port. Otherwise, the address or plug is wrong", d.Agent, node)
		}
		return fmt.Errorf("%s reports that %s is off, but %[2]s is running, so the address or plug is wrong", d.Agent, node)
	}
	return err
}

// statusOff is the exit status of the action status for a node that is off.
const statusOff = 2

// run runs one action. off is the answer to status.
func (a *Agents) run(ctx context.Context, d *cluster.FenceDeviceSpec, node, action string) (off bool, err error) {
	secrets, err := readSecrets(d.SecretsFile)
	if err != nil {
		return false, err
	}
	res, err := a.exec(ctx, d.Agent, action, d.Timeout, launch.Program{Input: input(d, secrets, node, action)})
	switch {
	case err != nil:
		return false, err
	case res.Code == 0, res.Code == statusOff && action == "status":
		return res.Code == statusOff, nil
	}
	how := fmt.Sprintf("exit status %d", res.Code)
	if res.Code < 0 {
		how = "a signal"
	}
	return false, errors.New(strings.TrimSuffix(fmt.Sprintf("%s %s failed with %s: %s", d.Agent, action, how, reason(res.Output, secrets)), ": "))
}

// exec runs an agent with the input of p.
func (a *Agents) exec(ctx context.Context, agent, action string, limit time.Duration, p launch.Program) (res launch.Result, err error) {
	p.Argv, p.Env = []string{agent}, launch.BaseEnv("", "")
	if !filepath.IsAbs(agent) {
		if p.Argv[0], err = launch.LookPath(agent, p.Env); err != nil {
			return res, fmt.Errorf("%s is not installed (Debian package: fence-agents)", agent)
		}
	}
	if a.Group != nil && a.Group.Cgroups() {
		if p.Cgroup, err = a.Group.Sub(fmt.Sprint(runs.Add(1))); err != nil {
			return res, fmt.Errorf("cannot create a cgroup for %s: %w", agent, err)
		}
		defer p.Cgroup.Remove()
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err = ctx.Err(); err == nil { // nothing is started after the attempt's time limit
		res, err = launch.Run(ctx, p)
	}
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return res, fmt.Errorf("%s %s timed out (limit: %v)", agent, action, limit)
	case err != nil:
		return res, fmt.Errorf("cannot run %s: %w", agent, err)
	}
	return res, nil
}

// input is what the agent reads. Later lines take precedence.
func input(d *cluster.FenceDeviceSpec, secrets map[string]string, node, action string) []byte {
	var b []byte
	for _, params := range []map[string]string{d.Params, secrets} {
		for _, k := range slices.Sorted(maps.Keys(params)) {
			b = fmt.Appendf(b, "%s=%s\n", k, params[k])
		}
	}
	if plug := d.Plug(node); plug != "" {
		b = fmt.Appendf(b, "plug=%s\n", plug)
	}
	return fmt.Appendf(b, "nodename=%s\naction=%s\n", node, action)
}

// reason returns the agent's first error line, or else its first line, without secrets.
func reason(output []byte, secrets map[string]string) string {
	lines := strings.Split(strings.TrimSpace(redact(string(output), secrets)), "\n")
	line := lines[max(0, slices.IndexFunc(lines, func(l string) bool { return strings.Contains(l, "ERROR: ") }))]
	if _, text, ok := strings.Cut(line, "ERROR: "); ok {
		line = text // without the timestamp, so that a repeated failure has the same text
	}
	return launch.Line([]byte(line), 200)
}
