package unit

import (
	"context"
	"fmt"
	"slices"
	"syscall"

	"github.com/coreos/go-systemd/v22/dbus"
)

// State is what systemd says of a unit.
type State struct {
	ID      string // its primary name, which differs from an alias
	Load    string // loaded, not-found, masked, ...
	Active  string // active, reloading, inactive, failed, activating, deactivating
	Sub     string
	File    string // enabled, disabled, static, ...
	Kind    string // the Type of a service
	PAM     string // PAMName
	Remains bool   // RemainAfterExit
	Result  string // of its last run: success, exit-code, signal, ...
	Job     uint32 // the job that is queued or running; 0: none
	Main    int    // pid; 0: none
	Code    int    // exit status of the last main process
	Signal  syscall.Signal
	Run     string   // its invocation, in hexadecimal
	Group   string   // its cgroup, while it has one
	Starts  []string // sockets, timers and paths that start it
	Wanted  []string // units that start it along with themselves

	Slice      string     // in which its next run will be
	DropIns    []string   // the drop-ins that systemd has loaded
	Conditions [][]string // the command lines of ExecCondition=
	After      []string
}

// running reports whether the unit is active in the sense of systemctl is-active.
func (s State) running() bool { return s.Active == "active" || s.reloading() }

func (s State) reloading() bool { return s.Active == "reloading" || s.Active == "refreshing" }

// Look asks for the state of a unit.
func Look(ctx context.Context, name string) (State, error) {
	p, err := ask(ctx, func(ctx context.Context, c *dbus.Conn) (map[string]any, error) {
		return c.GetAllPropertiesContext(ctx, name)
	})
	if err != nil {
		return State{}, fmt.Errorf("cannot query systemd for %s: %w", name, err)
	}
	s := State{Load: as[string](p, "LoadState"), Active: as[string](p, "ActiveState"), Sub: as[string](p, "SubState"), File: as[string](p, "UnitFileState"), Kind: as[string](p, "Type"),
		Remains: as[bool](p, "RemainAfterExit"), Result: as[string](p, "Result"), Main: int(as[uint32](p, "MainPID")), Run: fmt.Sprintf("%x", as[[]byte](p, "InvocationID")),
		PAM: as[string](p, "PAMName"), Group: as[string](p, "ControlGroup"), Starts: as[[]string](p, "TriggeredBy")}
	s.Wanted = slices.Concat(as[[]string](p, "WantedBy"), as[[]string](p, "RequiredBy"), as[[]string](p, "BoundBy"))
	if j := as[[]any](p, "Job"); len(j) > 0 {
		s.Job, _ = j[0].(uint32)
	}
	s.ID, s.Slice, s.DropIns, s.After = as[string](p, "Id"), as[string](p, "Slice"), as[[]string](p, "DropInPaths"), as[[]string](p, "After")
	for _, command := range as[[][]any](p, "ExecCondition") { // each is the path, the arguments, and the result of its last run
		if len(command) > 1 {
			argv, _ := command[1].([]string)
			s.Conditions = append(s.Conditions, argv)
		}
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

// property reads a single property of a unit, which costs systemd far less than Look.
func property[T any](ctx context.Context, name, key string) (T, error) {
	p, err := ask(ctx, func(ctx context.Context, c *dbus.Conn) (*dbus.Property, error) {
		return c.GetUnitPropertyContext(ctx, name, key)
	})
	var v T
	if err != nil {
		return v, fmt.Errorf("cannot query systemd for %s: %w", name, err)
	}
	v, _ = p.Value.Value().(T)
	return v, nil
}
