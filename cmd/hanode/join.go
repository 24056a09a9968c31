package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/witness"
)

type joinOptions struct {
	api.JoinOptions
	daemonSetup
	timeout time.Duration
}

func joinCmd(e *env) *cobra.Command {
	var o joinOptions
	cmd := &cobra.Command{
		Use:   "join --token TOKEN --name NAME --advertise IP[:PORT]",
		Short: "Join this machine to a cluster as a node",
		Long: `Joins this machine to a cluster as a node, using a single-use token from "hanode token create". A
new cluster has one voter until its third member has joined and caught up. Until then, it has no
automatic failover.

The command is refused (exit status 3) if the CA does not match, the name is taken, the token is
used or expired, the clock or version is incompatible, or the port is not reachable in both
directions.`,
		Example: "  hanode join --token TOKEN --name b --advertise 10.0.0.12 --start",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runJoin(ctx, e, o) }),
	}
	witness.JoinFlags(cmd, &o.JoinOptions, dataDir)
	o.daemonSetup.flags(cmd.Flags())
	cmd.Flags().DurationVar(&o.timeout, "timeout", 2*time.Minute, "maximum time to wait")
	return cmd
}

func runJoin(ctx context.Context, e *env, o joinOptions) error {
	if e.joinNode == nil {
		return unwired("join a cluster")
	}
	if err := witness.ReadToken(e.Env, &o.JoinOptions); err != nil {
		return err
	}
	o.Role = "node"
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	warnings, err := e.checkMachine(ctx)
	if err != nil {
		return err
	}
	res, err := e.joinNode(ctx, o.JoinOptions, e.Progress())
	if err != nil {
		return err
	}
	next, unit, err := o.daemonSetup.install(o.DataDir)
	if err != nil {
		return err
	}
	res.Unit, res.Warnings = unit, warnings
	if len(res.Next) == 0 {
		res.Next = append(next, "hanode status")
	}
	return e.Print(res, func(w io.Writer) {
		fmt.Fprintf(w, "%s has joined the cluster %s", res.Name, res.Cluster)
		if res.Decision != "" {
			fmt.Fprintf(w, " (%s)", res.Decision)
		}
		fmt.Fprintln(w)
		o.daemonSetup.say(e, unit)
		if !res.Vote {
			e.Say("this node gets its vote automatically once it has caught up, unless the number of voters would be even or above seven")
		}
		e.sayWarnings(warnings)
		e.Next(res.Next...)
	})
}
