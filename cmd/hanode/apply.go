package main

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

type applyOptions struct {
	orderFlags
	remove []string
}

// registerAll is for every command that gives the cluster a new spec.
func (o *applyOptions) registerAll(cmd *cobra.Command) {
	o.register(cmd, moveTimeout)
	o.registerDiscard(cmd)
	cmd.Flags().StringArrayVar(&o.remove, "remove", nil, "allow this `SERVICE` to be removed from the spec (repeatable)")
}

func applyCmd(e *env) *cobra.Command {
	var o applyOptions
	cmd := &cobra.Command{
		Use:   "apply FILE",
		Short: "Apply a spec, the file that defines your services",
		Long: `Replaces the cluster's spec with FILE. Every affected node first validates its commands, users,
interfaces, networks and paths. Services that do not change keep running. FILE can also be a
directory, whose *.hcl files are combined in name order.

If the change restarts or moves an active service or alters its checks, the command waits until it
is healthy. If the service fails, so does the command, and it restores the previous spec unless that
could affect data.

The command is refused (exit status 3) if the file omits an existing service that --remove does not
name, or if --base is given and the current spec has another version. A change to nodes or remote
that would drop data that no remaining replica has is refused unless --discard names the service.
The exit status is 2 if the file is invalid.`,
		Example: "  hanode spec show > ha.hcl\n  hanode apply --plan ha.hcl\n  hanode apply --base 14 --reason 'slower check' ha.hcl",
		Args:    cli.Args("FILE"),
		RunE:    cli.Run(func(ctx context.Context, args []string) error { return runApply(ctx, e, args[0], o) }),
	}
	o.registerAll(cmd)
	cmd.Flags().Uint64Var(&o.base, "base", 0, "refuse unless the current spec has this `VERSION`")
	cli.Alias(cmd.Flags(), "base", "spec-version")
	return cmd
}

func runApply(ctx context.Context, e *env, file string, o applyOptions) error {
	text, err := e.readSpec(file)
	if err != nil {
		return err
	}
	return e.apply(ctx, newSpec{specFile: text, file: file, what: "apply " + file, command: "hanode apply", object: file}, o)
}

// newSpec is a text that shall be the spec.
type newSpec struct {
	*specFile
	file    string // by which problems name it
	what    string // completes "Really ...?"
	command string // that carries the plan out, without its flags and object
	object  string // what stands behind the flags
	whole   bool   // the command is made for the present version, whichever that is: nothing is to be added to it
}

// apply plans, asks and replaces the spec.
func (e *env) apply(ctx context.Context, s newSpec, o applyOptions) error {
	b, hangUp := e.daemon()
	defer hangUp()
	if len(o.remove) > 0 {
		o.remove = strings.Split(strings.Join(o.remove, ","), ",")
	}
	req := api.ApplyRequest{File: s.file, Text: string(s.text), SpecVersion: o.base, Remove: o.remove}
	o.base = 0 // the number counts versions of the spec here, not states
	command := s.command
	for _, r := range o.remove {
		command += " --remove " + r
	}
	return e.carryOut(ctx, order{flags: o.orderFlags, what: s.what, command: command + " " + s.object, next: []string{"hanode status"},
		do: sendWith(api.OpApply, &req, func(ctx context.Context, ord api.Order, p api.Progress) (*api.Outcome, error) {
			req.Order = ord
			req.Order.Base = 0
			if !ord.Plan && ord.Base != 0 && req.SpecVersion == 0 {
				req.SpecVersion = ord.Base
			}
			out, err := api.OpApply.Call(ctx, b, req, p)
			if err != nil {
				return nil, s.placeError(err)
			}
			s.place(out.Problems)
			if out.Plan != nil {
				s.place(out.Plan.Problems)
				out.Plan.Base = out.Plan.SpecVersion
				if s.whole {
					out.Plan.Base = 0
				}
			}
			return out, nil
		})})
}
