package unit

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/cgroup"
)

// Where systemd is told how to run what is ours. It forgets that at the next boot.
const runtimeUnits = "/run/systemd/system"

// leaves is where a file for each unit stands that may run now: see MayStart.
const leaves = "/run/hanode/units"

const dropIn = "zzzz-hanode.conf" // the last one wins, and people call theirs zz-override.conf

// Claim says whose a unit is to be.
type Claim struct {
	Unit    string // nginx.service
	Service string
	Slice   string // in which it is to run
	Self    string // the path of our own binary
}

// Tell tells systemd how to run these units, and leaves to it all others whose slice lies in this one. However many there are, systemd reads its files again once at most, which takes it
// seconds on a busy machine.
func Tell(ctx context.Context, slice string, claims []Claim) error {
	if Usable() != nil {
		return nil // Take says why
	}
	changed := false
	var errs []error
	write := func(path, text string) {
		if b, err := os.ReadFile(path); err == nil && string(b) == text {
			return
		}
		changed = true
		errs = append(errs, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644))
	}
	wanted := map[string]bool{}
	for _, c := range claims {
		for _, slice := range cgroup.SliceParents(c.Slice) {
			write(filepath.Join(runtimeUnits, slice), sliceText)
		}
		write(dropInOf(c.Unit), c.text())
		wanted[c.Unit] = true
	}
	all, err := filepath.Glob(filepath.Join(runtimeUnits, "*.d", dropIn))
	errs = append(errs, err)
	for _, path := range all {
		name := strings.TrimSuffix(filepath.Base(filepath.Dir(path)), ".d")
		text, err := os.ReadFile(path)
		if err != nil || wanted[name] || !strings.Contains(string(text), "\nSlice="+strings.TrimSuffix(slice, ".slice")+"-") {
			continue
		}
		changed = true
		errs = append(errs, os.Remove(path))
		_ = os.Remove(filepath.Dir(path)) // unless there is more in it
		_ = os.Remove(leaveOf(name))
	}
	if changed {
		errs = append(errs, reload(ctx))
	}
	return errors.Join(errs...)
}

// Take makes a unit ours of which systemd was told: it runs in our slice, only when we say so, and nobody but us starts it again. It can be taken again.
func Take(ctx context.Context, c Claim) (*Unit, error) {
	if err := Usable(); err != nil {
		return nil, fmt.Errorf("unit %s: %w", c.Unit, err)
	}
	if err := newEnough(ctx); err != nil {
		return nil, fmt.Errorf("unit %s: %w", c.Unit, err)
	}
	if b, err := os.ReadFile(dropInOf(c.Unit)); err != nil || string(b) != c.text() {
		return nil, fmt.Errorf("unit %s: systemd could not be told that it belongs to %s", c.Unit, c.Service)
	}
	done, err := job(ctx, func(ctx context.Context, conn *dbus.Conn, done chan<- string) (int, error) {
		return conn.StartUnitContext(ctx, c.Slice, "replace", done)
	})
	if err != nil {
		return nil, fmt.Errorf("unit %s: make its slice: %w", c.Unit, err)
	}
	select {
	case <-done:
	case <-ctx.Done():
		return nil, fmt.Errorf("unit %s: systemd does not make its slice: %w", c.Unit, ctx.Err())
	}
	g, err := cgroup.Slice(c.Slice)
	if err != nil {
		return nil, fmt.Errorf("unit %s: %w", c.Unit, err)
	}
	u := &Unit{Claim: c, Group: g}
	return u, u.Forbid()
}

func dropInOf(unit string) string { return filepath.Join(runtimeUnits, unit+".d", dropIn) }

// A slice that somebody stops would be made anew, and the guard would hold the old one.
const sliceText = `# Made by hanode, for what systemd runs for it.
[Unit]
Description=What hanode runs
RefuseManualStop=yes
`

// text tells systemd how to run the unit. Before: at the end of the machine the daemon goes first, which gives the service away.
func (c Claim) text() string {
	return fmt.Sprintf(`# Made by hanode, which runs this unit for its service %s. To have it back: take it out of the spec.
[Unit]
Before=hanode.service
StartLimitIntervalSec=0

[Service]
Slice=%s
Restart=no
ExecCondition=+%s %s %s %s %s %s
`, c.Service, c.Slice, execWord(c.Self), launch.Subcommand, Condition, execWord(leaveOf(c.Unit)), c.Service, execWord(c.Slice))
}

// execWord is a word of a command line in a unit (systemd.service(5)).
func execWord(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%", "$", "$$").Replace(s) + `"`
}

// reloadTime bounds how long systemd may take to read its files again.
const reloadTime = 30 * time.Second

func reload(ctx context.Context) error {
	_, err := askFor(ctx, reloadTime, func(ctx context.Context, c *dbus.Conn) (struct{}, error) { return struct{}{}, c.ReloadContext(ctx) })
	if err != nil {
		return fmt.Errorf("have systemd read its files again: %w", err)
	}
	return nil
}

func leaveOf(unit string) string { return filepath.Join(leaves, unit) }

// Allow has systemd start the unit, whoever wants it, while page, a path to a deadline page, says that the service may act. "": always.
func (u *Unit) Allow(page string) error {
	if err := os.MkdirAll(leaves, 0o755); err != nil {
		return err
	}
	return os.WriteFile(leaveOf(u.Unit), []byte(page), 0o644)
}

// Forbid takes that back. What runs stays.
func (u *Unit) Forbid() error {
	if err := os.Remove(leaveOf(u.Unit)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("unit %s: forbid its start: %w", u.Unit, err)
	}
	return nil
}
