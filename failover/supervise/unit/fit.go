package unit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Exists says whether this machine has a unit.
func Exists(name string) error {
	if err := Usable(); err != nil {
		return err
	}
	load, err := property[string](context.Background(), name, "LoadState")
	switch {
	case err != nil:
		return err
	case load != "loaded":
		return errors.New(load)
	}
	return nil
}

// PrimaryName resolves an alias, such as mysql.service for mariadb.service. It returns name itself if systemd does not know better.
func PrimaryName(ctx context.Context, name string) string {
	id, _ := property[string](ctx, name, "Id")
	return cmp.Or(id, name)
}

// Obstacle is a reason why a unit cannot be a process of a service, and what to do about it.
type Obstacle struct{ What, Remedy string }

// Obstacles are those of a unit that exists.
func Obstacles(name string) (out []Obstacle) {
	say := func(remedy, format string, args ...any) {
		out = append(out, Obstacle{fmt.Sprintf(format, args...), remedy})
	}
	s, err := Look(context.Background(), name)
	if err == nil {
		err = newEnough(context.Background())
	}
	if err != nil {
		say("check `systemctl status` on that node", "%v", err)
		return out
	}
	if !strings.HasSuffix(name, ".service") {
		say("specify the service unit that runs the program", "%s is not a service unit, so hanode cannot fence it", name)
		return out
	}
	disable := "systemctl disable " + strings.TrimSuffix(s.ID, ".service")
	if s.ID != name {
		disable += fmt.Sprintf(", and set systemd = %q, because disabling a unit can remove its alias", s.ID)
	}
	// A unit that a generator ties to another one is "enabled-runtime" for good, as is
	// postgresql@15-main. Whether it starts at boot depends on that other unit.
	byTarget := slices.ContainsFunc(s.Wanted, isTarget)
	if s.File == "enabled" || s.File == "generated" && byTarget {
		say(disable, "%s is enabled, so systemd starts it at boot on every node", name)
	}
	for _, other := range slices.Concat(s.Starts, slices.DeleteFunc(s.Wanted, isTarget)) {
		if o, err := Look(context.Background(), other); err == nil && o.File == "enabled" {
			say("systemctl disable --now "+other, "%s is enabled and can start %s automatically", other, name)
		}
	}
	if s.PAM != "" {
		say("systemctl edit "+name+", and set PAMName= to an empty value", "%s opens a login session (PAMName=%s), so its processes would leave the cgroup that hanode kills when the lease expires", name, s.PAM)
	}
	return append(out, s.outlivesProcess(name)...)
}

// outlivesProcess reports a unit that stays active when its program has exited.
func (s State) outlivesProcess(name string) []Obstacle {
	switch {
	case s.Kind == "oneshot":
		return []Obstacle{{name + " stays active without a process (Type=oneshot), so hanode cannot fence it when the lease expires",
			"specify the unit that runs the program (for example, postgresql@15-main.service instead of postgresql.service), or use a hook"}}
	case !s.Remains:
		return nil
	}
	what := name + " has RemainAfterExit=yes, so systemd reports it as active even after its program has exited"
	remedy := "run systemctl edit " + name + " on each node, and set RemainAfterExit=no in [Service]"
	if s.Kind == "forking" { // as generated from an init script without a pidfile: header
		// systemd looks for the main process in the unit's cgroup. It accepts one elsewhere only from a PID file that root owns.
		remedy += ", with PIDFile= naming the daemon's PID file, or GuessMainPID=yes if it has none. If its script starts the daemon with su, use runuser -u instead, which keeps the daemon in the unit"
	}
	return []Obstacle{{what, remedy}}
}

func isTarget(unit string) bool { return strings.HasSuffix(unit, ".target") }
