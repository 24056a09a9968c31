package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// rewindTimeout allows for a patch of many gigabytes, and for the crash recovery that follows.
const rewindTimeout = 6 * time.Hour

type rewindToOptions struct {
	orderFlags
	node   string
	noUndo bool
}

func rewindToCmd(e *env) *cobra.Command {
	var o rewindToOptions
	cmd := &cobra.Command{
		Use:   "to SERVICE WHEN",
		Short: "Return all volumes of a service to a restore point",
		Long: `Stops the service, returns its volumes to a restore point on all nodes, and starts it again. A
stopped service stays stopped. WHEN is a time, a duration followed by "ago", a bookmark or a position.

The command first shows the files, bytes and disk space involved. To confirm, type the service's
name, or use --yes in a script. The present state gets the bookmark before-rewind-N. To undo the
rewind, rewind to that bookmark.

If a node fails during a rewind, the service starts with either the present state or the restore
point, never with a mixture. Interrupting this command does not cancel the rewind.

If the disks have no space for a second copy of the changed data, --no-undo overwrites the files in
place. If such a rewind is interrupted, the service stays down until a node whose archive has the
restore point has finished it.`,
		Example:           "  hanode rewind to db \"5m ago\" --plan\n  hanode rewind to db 14:30:05\n  hanode rewind to db before-rewind-1",
		Args:              cli.Args("SERVICE", "WHEN"),
		ValidArgsFunction: e.completeServices,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runRewindTo(ctx, e, args[0], args[1], o) }),
	}
	o.register(cmd, rewindTimeout)
	o.registerBase(cmd)
	cmd.Flags().StringVar(&o.node, "node", "", "use the archive on this node, and run the service there (default: the active node if it has the restore point)")
	cmd.Flags().BoolVar(&o.noUndo, "no-undo", false, "discard the present state, so that the rewind works with a paused archive or a nearly full disk")
	return cmd
}

func runRewindTo(ctx context.Context, e *env, service, when string, o rewindToOptions) error {
	req := &api.RewindToRequest{Service: service, When: when, Timezone: e.pointQuery(service, when).Timezone, Node: o.node, NoUndo: o.noUndo}
	// "5m ago" must not advance while the user reads the plan.
	pin := func(p *api.Plan) {
		if p.Rewind != nil {
			req.When, req.Node = p.Rewind.When, p.Rewind.Point.Node
		}
	}
	ord := order{flags: o.orderFlags, what: "rewind " + service + " to this restore point", do: send(e, api.OpRewindTo, req), accept: pin}
	if !o.plan {
		if err := e.checkWorkingDirectory(ctx, service); err != nil {
			return err
		}
		return e.carryOut(ctx, ord)
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	p, err := e.plan(ctx, ord)
	if err != nil {
		return err
	}
	pin(p)
	command := "hanode rewind to " + service + " " + req.When + " --node " + req.Node
	if o.noUndo {
		command += " --no-undo"
	}
	return e.Print(p, func(w io.Writer) { ui.Plan(w, p, command, e.Screen()) })
}

// checkWorkingDirectory refuses a rewind that would kill this command and the user's shell. The rewind itself reports an unreachable daemon.
func (e *env) checkWorkingDirectory(ctx context.Context, service string) error {
	dir, err := os.Readlink("/proc/self/cwd")
	if err != nil {
		return nil
	}
	st, err := ask(ctx, e, api.OpStatus)
	if err != nil {
		return nil
	}
	return refuseInsideVolume(st.Service(service), dir)
}

func refuseInsideVolume(sv *api.Service, dir string) error {
	if sv == nil {
		return nil
	}
	for _, v := range sv.Volumes {
		if rel, err := filepath.Rel(v.Path, dir); err == nil && filepath.IsLocal(rel) {
			return api.Refusal("rewind of "+sv.Name+" refused", "your working directory is in "+v.Path+", so the rewind could kill your shell", "run cd /, then repeat the command")
		}
	}
	return nil
}
