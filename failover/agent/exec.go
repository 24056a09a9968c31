package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/human"
)

// checksGroup is the cgroup of the exec checks within the service's. No process of a spec can have this name.
const checksGroup = "_checks"

// place is the cgroup in which the runs of one check follow each other. Making and removing one each time costs as much as the program.
type place struct {
	group *cgroup.Group
	again bool // a program has been there

	blocked chan struct{} // closed when the last run of a file or disk check has exited; nil: there was none
}

// runsProgram reports whether each run of a check starts a program.
func runsProgram(s cluster.CheckSpec) bool {
	return slices.Contains([]string{"exec", "plugin", "ocf", "file", "disk"}, s.Kind)
}

// exitStatus is the error of a program that exited with a status other than 0.
type exitStatus int

func (e exitStatus) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

// runExec succeeds if the program exits with 0. At the end of ctx it is killed with everything that it started.
func runExec(ctx context.Context, spec *cluster.CheckSpec, d *Deps) (string, error) {
	p := launch.Program{Argv: spec.Argv, Env: append(d.Env[:len(d.Env):len(d.Env)], "HANODE_CHECK="+spec.Name, "HANODE_ROLE="+d.Role())}
	if spec.Account != (cluster.Account{}) {
		p.User, p.Group, p.Env = spec.User, spec.Group, append(launch.BaseEnv(spec.User, spec.Group), p.Env...)
	}
	p.Hostname = d.Service().Hostname
	if d.Group != nil && d.place == nil {
		// A run on demand has a group of its own, so that it and one by the clock do not kill each other.
		g, err := groupOf(d, fmt.Sprintf("%s.%d", spec.Name, d.Now()))
		if err != nil {
			return "", cannotRun{err}
		}
		defer func() {
			if err := g.Remove(); err != nil {
				d.Log.Debug("cannot remove the cgroup of a check", "check", spec.Name, "err", err)
			}
		}()
		p.Cgroup = g
	} else if d.Group != nil {
		if d.place.group == nil {
			g, err := groupOf(d, spec.Name)
			if err != nil {
				return "", cannotRun{err}
			}
			d.place.group = g
		}
		p.Cgroup, p.Again = d.place.group, d.place.again
		d.place.again = true
	}
	r, err := launch.Run(ctx, p)
	if err == nil && r.Unborn && p.Again { // one that was killed while it ran was killed with its service
		p.Again = false
		r, err = launch.Run(ctx, p)
	}
	text := launch.Line(r.Output, maxLine)
	switch {
	case err != nil && r.Waited > r.Took/2:
		return text, starved{r.Took, r.Waited}
	case err != nil && ctx.Err() == nil:
		return text, cannotRun{err}
	case err != nil:
		return text, err
	case r.Code < 0:
		return text, fmt.Errorf("%s was killed by a signal", spec.Argv[0])
	case r.Code == 126, r.Code == 127: // a shell or the dynamic linker could not run a program
		return text, cannotRun{exitStatus(r.Code)}
	case r.Code != 0:
		return text, exitStatus(r.Code)
	}
	return text, nil
}

func groupOf(d *Deps, name string) (*cgroup.Group, error) {
	all, err := d.Group.Sub(checksGroup)
	if err != nil {
		return nil, err
	}
	defer all.Close()
	return all.Sub(name)
}

// starved says that a program did not end in its time because this node gave it no processor.
type starved struct{ took, waited time.Duration }

func (s starved) Error() string {
	return fmt.Sprintf("this node is overloaded: the check ran for %s and spent %s waiting for a CPU", human.Duration(s.took), human.Duration(s.waited))
}

// sweep removes the empty group of the exec checks.
func sweep(d *Deps, specs []cluster.CheckSpec) {
	if d.Group == nil || !slices.ContainsFunc(specs, runsProgram) {
		return
	}
	g, err := d.Group.Sub(checksGroup)
	if err == nil {
		err = g.Remove()
	}
	if err != nil {
		d.Log.Debug("cannot clean up the cgroups of checks", "err", err)
	}
}
