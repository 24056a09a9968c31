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
	"github.com/hanode/hanode/internal/base/cgroup"
)

// Tests replace these.
var (
	// runtimeUnits is where systemd is told how to run what is ours. It forgets that at the next boot.
	runtimeUnits = "/run/systemd/system"
	// leaves is where a file for each unit stands that may run now: see MayStart.
	leaves = "/run/hanode/units"
)

const dropIn = "zzzz-hanode.conf" // the last one wins, and people call theirs zz-override.conf

// Claim says whose a unit is to be.
type Claim struct {
	Unit    string // nginx.service
	Service string
	Slice   string // in which it is to run
	Self    string // the path of our own binary
}

// Tell tells systemd how to run these units, and leaves to it all others whose slice lies in this one. However many there are, systemd reads its files again once at most, which takes it
// seconds on a busy machine. A reload that has failed is repeated by the next call.
func Tell(ctx context.Context, slice string, claims []Claim) error {
	if Usable() != nil {
		return nil // Take says why
	}
	if err := config.mu.acquire(ctx); err != nil {
		return err
	}
	defer config.mu.release()
	var errs []error
	wanted := map[string]bool{}
	asking, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	for _, c := range claims {
		if wanted[c.Unit] {
			continue // the first service keeps it, and the second reports that
		}
		wanted[c.Unit] = true
		late, ok := c.written()
		if !ok {
			late, _ = startsAfterDaemon(asking, c.Unit) // without an answer, Keep corrects it later
		}
		errs = append(errs, c.write(late))
	}
	all, err := filepath.Glob(filepath.Join(runtimeUnits, "*.d", dropIn))
	errs = append(errs, err)
	for _, path := range all {
		name := strings.TrimSuffix(filepath.Base(filepath.Dir(path)), ".d")
		text, err := os.ReadFile(path)
		if err != nil || wanted[name] || !strings.Contains(string(text), "\nSlice="+strings.TrimSuffix(slice, ".slice")+"-") {
			continue
		}
		errs = append(errs, oweReload(), os.Remove(path))
		_ = os.Remove(filepath.Dir(path)) // unless there is more in it
		_ = os.Remove(leaveOf(name))
	}
	return errors.Join(append(errs, reloadIfOwed(ctx))...)
}

// Take makes a unit ours of which systemd was told: it runs in our slice, only when we say so, and nobody but us starts it again. It can be taken again.
// A unit whose drop-in is not in force is taken too: Fault reports that, and Start refuses it.
func Take(ctx context.Context, c Claim, limits Limits) (*Unit, error) {
	if err := Usable(); err != nil {
		return nil, fmt.Errorf("unit %s: %w", c.Unit, err)
	}
	if err := newEnough(ctx); err != nil {
		return nil, fmt.Errorf("unit %s: %w", c.Unit, err)
	}
	j, err := startJob(ctx, c.Slice)
	if err == nil {
		_, _, err = j.await(ctx, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("unit %s: start its slice: %w", c.Unit, err)
	}
	g, err := openSlice(c.Slice)
	if err != nil {
		return nil, fmt.Errorf("unit %s: %w", c.Unit, err)
	}
	u := &Unit{Claim: c, Group: g, limits: limits, evicting: newLock()}
	if g.Cgroups() {
		u.guarded = directoryAt(filepath.Dir(g.Path()))
	}
	if err := u.Forbid(); err != nil {
		return nil, err
	}
	if _, err := patiently(ctx, func() (State, error) { return u.verify(ctx) }); err != nil {
		return nil, fmt.Errorf("unit %s: %w", c.Unit, err)
	}
	return u, nil
}

var openSlice = cgroup.Slice // tests replace it

func dropInOf(unit string) string { return filepath.Join(runtimeUnits, unit+".d", dropIn) }

// A slice that somebody stops would be made anew, and the guard would hold the old one.
const sliceText = `# Made by hanode, for what systemd runs for it.
[Unit]
Description=What hanode runs
RefuseManualStop=yes
`

// text tells systemd how to run the unit. With Before=, the daemon is stopped first at shutdown and hands the service over.
// A late unit is already ordered after the daemon, so Before= would close a cycle: see startsAfterDaemon.
func (c Claim) text(late bool) string {
	before := "Before=" + daemonUnit + "\n"
	if late {
		before = ""
	}
	return fmt.Sprintf(`# Made by hanode, which runs this unit for its service %s. To have it back: take it out of the spec.
[Unit]
%sStartLimitIntervalSec=0

[Service]
Slice=%s
Restart=no
ExecCondition=+%s %s %s %s %s %s
`, c.Service, before, c.Slice, execWord(c.Self), launch.Subcommand, Condition, execWord(leaveOf(c.Unit)), c.Service, execWord(c.Slice))
}

// execWord is a word of a command line in a unit (systemd.service(5)).
func execWord(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%", "$", "$$").Replace(s) + `"`
}

// written reports whether the drop-in on disk is this claim's, and which variant.
func (c Claim) written() (late, ok bool) {
	b, _ := os.ReadFile(dropInOf(c.Unit))
	late = string(b) == c.text(true)
	return late, late || string(b) == c.text(false)
}

// config serializes changes below runtimeUnits with the reloads that follow them.
var config = struct {
	mu       lock
	reloaded time.Time // when the last reload ended
	failure  error     // its result
}{mu: newLock()}

// write brings the files of the claim up to date. Called with config.mu held.
func (c Claim) write(late bool) error {
	var errs []error
	for _, slice := range cgroup.SliceParents(c.Slice) {
		errs = append(errs, writeUnitFile(filepath.Join(runtimeUnits, slice), sliceText))
	}
	return errors.Join(append(errs, writeUnitFile(dropInOf(c.Unit), c.text(late)))...)
}

func writeUnitFile(path, text string) error {
	if b, err := os.ReadFile(path); err == nil && string(b) == text {
		return nil
	}
	if err := errors.Join(oweReload(), os.MkdirAll(filepath.Dir(path), 0o755)); err != nil {
		return err
	}
	// Somebody else's reload must not see half a file.
	if err := os.WriteFile(path+".new", []byte(text), 0o644); err != nil {
		_ = os.Remove(path + ".new")
		return err
	}
	return os.Rename(path+".new", path)
}

// owedFile exists from before a change of our files until systemd has reloaded them. Unlike a variable, it survives a crash of the daemon.
func owedFile() string { return filepath.Join(runtimeUnits, ".hanode-reload-owed") }

func oweReload() error { return os.WriteFile(owedFile(), nil, 0o644) }

func reloadIsOwed() bool {
	_, err := os.Stat(owedFile())
	return err == nil
}

// reloadTime bounds how long systemd may take to read its files again.
const reloadTime = 30 * time.Second

// reloadPause follows a failed reload, so that each unit does not repeat it. Tests shorten it.
var reloadPause = time.Second

// reloadIfOwed is called with config.mu held.
func reloadIfOwed(ctx context.Context) error {
	if !reloadIsOwed() {
		return nil
	}
	if config.failure != nil && time.Since(config.reloaded) < reloadPause {
		return config.failure
	}
	_, err := askFor(ctx, reloadTime, func(ctx context.Context, c *dbus.Conn) (struct{}, error) { return struct{}{}, c.ReloadContext(ctx) })
	config.reloaded, config.failure = time.Now(), nil
	if err != nil {
		config.failure = fmt.Errorf("systemctl daemon-reload failed: %w", err)
		return config.failure
	}
	return os.Remove(owedFile())
}

func leaveOf(unit string) string { return filepath.Join(leaves, unit) }

// Allow has systemd start the unit, whoever wants it, while page, a path to a deadline page, says that the service may act. "": always.
func (u *Unit) Allow(page string) error {
	if err := os.MkdirAll(leaves, 0o755); err != nil {
		return err
	}
	u.mu.Lock()
	if u.allowed == nil || u.allowed.Err() != nil {
		u.allowed, u.withdraw = context.WithCancelCause(context.Background())
	}
	u.mu.Unlock()
	return os.WriteFile(leaveOf(u.Unit), []byte(page), 0o644)
}

// ErrForbidden is the error of a Start that Forbid has interrupted. The unit may be running by then, so Wait must follow.
var ErrForbidden = errors.New("its start was cancelled")

// Forbid takes that back. What runs stays.
func (u *Unit) Forbid() error {
	u.mu.Lock()
	if u.allowed == nil {
		u.allowed, u.withdraw = context.WithCancelCause(context.Background())
	}
	u.withdraw(ErrForbidden)
	u.mu.Unlock()
	if err := os.Remove(leaveOf(u.Unit)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("unit %s: forbid its start: %w", u.Unit, err)
	}
	return nil
}

// permission returns a context that ends with Forbid.
func (u *Unit) permission() context.Context {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.allowed
}
