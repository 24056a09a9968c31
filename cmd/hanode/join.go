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
		Short: "make this machine a node of a cluster",
		Long: `Makes this machine a node of a cluster. The token comes from "hanode token create" and works once. Votes go from 1
to 3 together when the third voter is there and has caught up; until then "hanode status" says that any loss stops all.
Refused (exit status 3): a wrong CA, a taken name, a used or expired token, a clock or version that cannot work, a port
that does not answer in both directions.`,
		Args: cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error { return runJoin(ctx, e, o) }),
	}
	witness.JoinFlags(cmd, &o.JoinOptions, dataDir)
	o.daemonSetup.flags(cmd.Flags())
	cmd.Flags().DurationVar(&o.timeout, "timeout", 2*time.Minute, "give up after this time")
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
		if !res.Vote {
			e.Say("it has no vote yet, and gets one by itself: when it has caught up, or, in a new cluster, when there are three")
		}
		e.sayWarnings(warnings)
		e.Next(res.Next...)
	})
}
