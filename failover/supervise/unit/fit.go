package unit

import (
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
	s, err := Look(context.Background(), name)
	switch {
	case err != nil:
		return err
	case s.Load != "loaded":
		return errors.New(s.Load)
	}
	return nil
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
		say("look at `systemctl status` there", "%v", err)
		return out
	}
	if atBoot(s.File) {
		say("systemctl disable "+strings.TrimSuffix(name, ".service"), "%s is enabled: systemd starts it at boot, on each node", name)
	}
	for _, other := range s.Starts {
		if o, err := Look(context.Background(), other); err == nil && atBoot(o.File) {
			say("systemctl disable --now "+other, "%s starts %s by itself, and is enabled", other, name)
		}
	}
	if s.PAM != "" {
		say("systemctl edit "+name+", and set PAMName= to nothing", "%s opens a login session (PAMName=%s): its processes would leave the cgroup that is killed at the end of a lease", name, s.PAM)
	}
	if s.Kind == "oneshot" || s.Remains {
		say("name the unit that runs the program (postgresql@15-main.service instead of postgresql.service), or write a hook", "%s stays active without a process (Type=%s): what it has done could not be ended with a lease", name, s.Kind)
	}
	return out
}

func atBoot(file string) bool { return slices.Contains([]string{"enabled", "enabled-runtime"}, file) }

// IsActive is the check of a unit: it succeeds while that is active, and neither failed nor reloading.
func IsActive(ctx context.Context, name string) (string, error) {
	s, err := Look(ctx, name)
	switch {
	case err != nil:
		return "", err
	case s.Load != "loaded":
		return "", fmt.Errorf("%s is %s", name, s.Load)
	case s.Active != "active":
		return "", fmt.Errorf("%s is %s (%s)", name, s.Active, s.Sub)
	}
	return fmt.Sprintf("%s is active (%s)", name, s.Sub), nil
}
