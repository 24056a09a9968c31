package unit

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
)

// Fault is a reason why a unit cannot be fenced on this node. The zero value means that there is none.
type Fault struct{ Why, Remedy string }

func (f Fault) Error() string { return f.Why + ". To fix it: " + f.Remedy }

// Fault returns the result of the last verification.
func (u *Unit) Fault() Fault {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.fault
}

// owner returns the service and the slice that a loaded drop-in of hanode names, or empty strings.
func (s State) owner() (service, slice string) {
	for _, argv := range s.Conditions {
		if i := slices.Index(argv, Condition); i >= 0 && len(argv) == i+4 {
			return argv[i+2], argv[i+3]
		}
	}
	return "", ""
}

func (s State) runsIn(slice string) bool { return strings.Contains(s.Group, "/"+slice+"/") }

// isOutside reports whether the unit has a cgroup that no guard would kill.
func (u *Unit) isOutside(s State) bool {
	_, slice := s.owner() // another service's, if two of them name the unit
	return s.Group != "" && !s.runsIn(u.Slice) && !s.runsIn(slice)
}

// lacksDropIn reports whether systemd has not loaded the current drop-in.
func (u *Unit) lacksDropIn(s State) bool {
	_, slice := s.owner()
	return s.Load == "loaded" && (!slices.Contains(s.DropIns, dropInOf(u.Unit)) || slice != "" && slice != u.Slice)
}

// directory is a directory as it was at one moment.
type directory struct {
	path string
	was  os.FileInfo // nil: unknown
}

func directoryAt(path string) directory {
	st, _ := os.Stat(path)
	return directory{path, st}
}

// isGone reports whether the directory has been removed since, even if there is a new one at its path.
func (d directory) isGone() bool {
	if d.was == nil {
		return false
	}
	st, err := os.Stat(d.path)
	return errors.Is(err, os.ErrNotExist) || err == nil && !os.SameFile(st, d.was)
}

// judge compares what systemd says with what the fence relies on. repairErr is the error of the last repair.
func (u *Unit) judge(s State, repairErr error) Fault {
	service, slice := s.owner()
	override := func(key string) string {
		return fmt.Sprintf("remove %s= from the drop-in that follows %s in systemctl cat %s, then run systemctl daemon-reload", key, dropIn, u.Unit)
	}
	switch {
	case u.guarded.isGone():
		return Fault{fmt.Sprintf("the slice of %s was stopped, so the guard can no longer fence its cgroup", u.Unit), "systemctl restart hanode"}
	case u.lacksDropIn(s) && repairErr != nil:
		return Fault{fmt.Sprintf("systemd has not loaded hanode's drop-in for %s (%s)", u.Unit, strings.ReplaceAll(repairErr.Error(), "\n", "; ")),
			"fix the cause of that error; hanode keeps retrying"}
	case slice != "" && slice != u.Slice:
		return Fault{fmt.Sprintf("%s is already used by another process of service %s", s.ID, service), "use each unit only once in the spec, including under its aliases"}
	case u.lacksDropIn(s):
		return Fault{fmt.Sprintf("systemd has not loaded hanode's drop-in for %s", u.Unit),
			fmt.Sprintf("hanode restores it automatically; if the problem persists, remove any other %s shown by systemctl cat %s, then run systemctl daemon-reload", dropIn, u.Unit)}
	case s.Load == "loaded" && s.Slice != u.Slice:
		return Fault{fmt.Sprintf("a later drop-in moves %s to %s, where hanode cannot fence it", u.Unit, s.Slice), override("Slice")}
	case s.Load == "loaded" && slice == "":
		return Fault{fmt.Sprintf("a later drop-in clears ExecCondition= of %s, so it could be started on a standby", u.Unit), override("ExecCondition")}
	case u.isOutside(s):
		return Fault{fmt.Sprintf("%s runs in the cgroup %s, where hanode cannot fence it", u.Unit, s.Group), "hanode stops it automatically; if the problem persists, see systemctl status " + u.Unit}
	}
	return Fault{} // a unit that is masked or missing cannot start, which Exists reports
}

// verify reads the unit back from systemd and updates its Fault. Without an answer the Fault stays, because a systemd that hangs changes nothing.
func (u *Unit) verify(ctx context.Context) (State, error) {
	s, err := Look(ctx, u.Unit)
	if err == nil {
		u.noteState(s)
	}
	return s, err
}

func (u *Unit) noteState(s State) Fault {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.fault = u.judge(s, u.repairErr)
	return u.fault
}

// reloadAgain is how often systemd is reloaded for a drop-in that it ignores although the file is correct.
const reloadAgain = time.Minute

// repair restores the files of the unit, which systemctl revert removes, and has systemd load them.
func (u *Unit) repair(ctx context.Context, s State, late bool) error {
	if err := config.mu.acquire(ctx); err != nil {
		return err
	}
	defer config.mu.release()
	var err error
	if _, slice := s.owner(); slice == "" || slice == u.Slice { // otherwise the file is another service's, or Tell has just replaced it
		err = u.write(late)
		if err == nil && u.lacksDropIn(s) && time.Since(config.reloaded) >= reloadAgain {
			err = oweReload()
		}
	}
	err = errors.Join(err, reloadIfOwed(ctx))
	u.mu.Lock()
	defer u.mu.Unlock()
	u.repairErr = err
	return err
}

// ensureFenced returns nil if the unit may be started: its settings are in force, and nothing of it runs outside the slice.
func (u *Unit) ensureFenced(ctx context.Context) error {
	if err := u.evicting.acquire(ctx); err != nil { // wait for stopIfUnwanted
		return err
	}
	u.evicting.release()
	look := func() (State, error) { return Look(ctx, u.Unit) }
	s, err := patiently(ctx, look)
	if err == nil && u.lacksDropIn(s) {
		u.noteState(s)
		late, _ := startsAfterDaemon(ctx, u.Unit) // Keep corrects a wrong guess
		_ = u.repair(ctx, s, late)                // the Fault includes the error
		s, err = patiently(ctx, look)
	}
	if err == nil && u.isOutside(s) {
		u.noteState(s)
		if err = u.evict(ctx); err == nil {
			s, err = patiently(ctx, look)
		}
	}
	if err != nil {
		return err
	}
	if f := u.noteState(s); f != (Fault{}) {
		return fmt.Errorf("the unit was not started: %w", f)
	}
	return nil
}

// evict stops the unit if it runs outside our slice, for example because it was started before it was ours. What is left after the stop limit is killed.
func (u *Unit) evict(ctx context.Context) error {
	if err := u.evicting.acquire(ctx); err != nil {
		return err
	}
	defer u.evicting.release()
	if s, err := Look(ctx, u.Unit); err != nil || !u.isOutside(s) {
		return err
	}
	stopping, cancel := context.WithTimeout(ctx, u.limits.Stop)
	defer cancel()
	_ = u.Stop(stopping) // what counts is whether anything is left
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return u.killOutside(ctx)
}

// stopIfUnwanted stops a unit that runs in our slice although it is forbidden and nobody waits for it. That happens on a standby whose ExecCondition= was cleared.
func (u *Unit) stopIfUnwanted(ctx context.Context, s State) error {
	if !s.running() || !s.runsIn(u.Slice) {
		return nil
	}
	if err := u.evicting.acquire(ctx); err != nil {
		return err
	}
	defer u.evicting.release()
	u.mu.Lock()
	unwanted := u.allowed.Err() != nil && !u.watched
	u.mu.Unlock()
	if !unwanted {
		return nil
	}
	stopping, cancel := context.WithTimeout(ctx, u.limits.Stop)
	defer cancel()
	if err := u.Stop(stopping); err != nil {
		return errors.Join(err, u.Group.Kill())
	}
	return nil
}

// killOutside kills the processes of the unit if they are outside our slice, and waits until systemd has removed their cgroup.
func (u *Unit) killOutside(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	for pace := new(backoff); ; {
		if s, err := Look(ctx, u.Unit); err != nil || !u.isOutside(s) {
			return err
		}
		_, err := ask(ctx, func(ctx context.Context, c *dbus.Conn) (struct{}, error) {
			return struct{}{}, c.KillUnitWithTarget(ctx, u.Unit, dbus.All, int32(syscall.SIGKILL))
		})
		if !pace.wait(ctx) {
			return errors.Join(fmt.Errorf("%s is still running outside %s after SIGKILL", u.Unit, u.Slice), err)
		}
	}
}

// expel ends a run that has begun outside our slice on the active node, and returns the reason. The run is killed at once when the service has to stop here.
func (u *Unit) expel(s State) error {
	u.noteState(s)
	err := u.evict(u.permission())
	if err != nil {
		err = u.killOutside(context.Background())
	}
	return errors.Join(fmt.Errorf("hanode stopped it because systemd had started it in the cgroup %s, where it cannot be fenced", s.Group), err)
}

// Tests shorten these.
var (
	verifyEvery = 5 * time.Second
	verifySoon  = time.Second // while there is a Fault
)

// orderEvery is how often the ordering of a unit is examined although its own After= has not changed.
const orderEvery = time.Minute

// Keep verifies the unit until ctx ends. It restores the drop-in, repeats a reload that is owed, and stops the unit if it runs outside the slice or without permission.
func (u *Unit) Keep(ctx context.Context, log *slog.Logger) {
	k := keeper{Unit: u, log: log.With("unit", u.Unit)}
	k.late, _ = u.written()
	for {
		k.round(ctx)
		pause := verifyEvery
		if u.Fault() != (Fault{}) {
			pause = verifySoon
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

type keeper struct {
	*Unit
	log     *slog.Logger
	late    bool      // the result of startsAfterDaemon
	after   []string  // the unit's After= at that time
	ordered time.Time // that time
	logged  Fault
}

func (k *keeper) round(ctx context.Context) {
	s, err := k.verify(ctx)
	if err != nil {
		return
	}
	k.logFault()
	defer k.logFault()
	if slices.Sort(s.After); !slices.Equal(s.After, k.after) || time.Since(k.ordered) >= orderEvery {
		if late, err := startsAfterDaemon(ctx, k.Claim.Unit); err == nil {
			k.late, k.after, k.ordered = late, s.After, time.Now()
		}
	}
	if err := k.stopIfUnwanted(ctx, s); err != nil && ctx.Err() == nil {
		k.log.Warn("a unit that must not run on this node did not stop, so it was killed", "error", err)
	}
	if k.isOutside(s) {
		defer func() { // after the repair, so that nothing can start it there again
			if err := k.evict(ctx); err != nil && ctx.Err() == nil {
				k.log.Warn("cannot stop a unit that is running outside its slice", "error", err)
			}
			_, _ = k.verify(ctx)
		}()
	}
	if late, ok := k.written(); !ok || late != k.late || k.lacksDropIn(s) || reloadIsOwed() {
		_ = k.repair(ctx, s, k.late) // the Fault includes the error
		_, _ = k.verify(ctx)
	}
}

func (k *keeper) logFault() {
	switch f := k.Fault(); {
	case f == k.logged:
	case f == Fault{}:
		k.logged = f
		k.log.Info("the unit can be fenced again")
	default:
		k.logged = f
		k.log.Warn("the unit cannot be fenced", "why", f.Why)
	}
}
