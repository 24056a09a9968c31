package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/witness"
)

type backupOptions struct {
	out     string
	timeout time.Duration
}

func backupCmd(e *env) *cobra.Command {
	var o backupOptions
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Back up the cluster's state, spec and CA",
		Long: `Writes everything needed to recreate the cluster to a gzipped tar file: the replicated state, the
spec and the private key of the cluster's certificate authority (CA). The backup does not contain
service data. You can take it on any node.

Anyone who has the CA key can join the cluster, so protect the file like the root password.`,
		Example: "  hanode backup -o /root/shop.hanode-backup",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runBackup(ctx, e, o) }),
	}
	cmd.Flags().StringVarP(&o.out, "output", "o", "", "output `FILE`, or - for stdout (default hanode-backup-TIME.tar.gz)")
	cmd.Flags().DurationVar(&o.timeout, "timeout", time.Minute, "maximum time to wait")
	return cmd
}

func runBackup(ctx context.Context, e *env, o backupOptions) error {
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	b, hangUp := e.daemon()
	defer hangUp()
	if o.out == "" {
		o.out = "hanode-backup-" + e.Now().UTC().Format("20060102-150405") + ".tar.gz"
	}
	return e.writeNew(o.out, func(w io.Writer) error { return api.OpBackup.Call(ctx, b, w) }, func() {
		e.Say("the backup contains the cluster's CA key: keep it secret and store it outside the cluster")
		e.Next("hanode restore --help     explains how to use the backup")
	})
}

type restoreOptions struct {
	api.RestoreOptions
	daemonSetup
	yes     bool
	timeout time.Duration
}

func restoreCmd(e *env) *cobra.Command {
	var o restoreOptions
	cmd := &cobra.Command{
		Use:   "restore --name NAME --advertise IP[:PORT] FILE",
		Short: "Recreate a cluster from a backup",
		Long: `Recreates a cluster from a backup, with this machine as its first node. The state directory must be
empty. Use this command only if every member is permanently lost. If a member survives, join it or
use "hanode recover".

The new cluster keeps the old name, CA and spec, but gets a new ID so that old members cannot
rejoin. Epochs continue far above those in the backup, and decision numbers and spec versions
continue from the backup. You must join the other members again.

Services stay stopped until you run "hanode service start". Before you do, make sure that the old
members are powered off and that the service's data is on this node.`,
		Example: "  hanode restore --name a --advertise 10.0.0.11 --unit /root/shop.hanode-backup",
		Args:    cli.Args("FILE"),
		RunE:    cli.Run(func(ctx context.Context, args []string) error { return runRestore(ctx, e, args[0], o) }),
	}
	fl := cmd.Flags()
	fl.StringVar(&o.Name, "name", "", "name of this member")
	fl.StringVar(&o.Advertise, "advertise", "", "address at which other members reach this one, as IP or IP:PORT (default port 7400)")
	fl.StringArrayVar(&o.Links, "link", nil, "additional address for a redundant network path (repeatable)")
	fl.StringArrayVar(&o.ReachedAt, "reached-at", nil, witness.ReachedAtHelp)
	fl.StringVar(&o.Site, "site", "", "location label; members with the same label are assumed to fail together")
	fl.StringVar(&o.DataDir, "data", dataDir, "state directory (must be empty)")
	o.daemonSetup.flags(fl)
	fl.BoolVar(&o.Plan, "plan", false, "show what is at risk without making changes")
	fl.BoolVar(&o.yes, "yes", false, "confirm that all old members are powered off, without prompting")
	fl.DurationVar(&o.timeout, "timeout", time.Minute, "maximum time to wait")
	for _, n := range []string{"name", "advertise"} {
		_ = cmd.MarkFlagRequired(n) // the flag was defined above
	}
	return cmd
}

func runRestore(ctx context.Context, e *env, file string, o restoreOptions) error {
	if e.restoreNode == nil {
		return unwired("restore a cluster")
	}
	o.File = file
	look := o.RestoreOptions
	look.Plan = true
	plan, err := e.restoreNode(ctx, look, e.Progress())
	if err != nil {
		return err
	}
	if o.Plan {
		p := &api.Plan{Order: "restore from " + file, Risk: plan.Risk, Warnings: plan.Warnings, OutageMs: api.NotKnown, Steps: []api.Step{
			{N: 1, Of: 3, Text: "recreate the cluster under a new ID, with all services stopped", Who: []string{o.Name}},
			{N: 2, Of: 3, Text: "join the other members again (manual step)"},
			{N: 3, Of: 3, Text: "start the services once the old members are powered off (manual step)"}}}
		p.MarkUnknownTimes()
		return e.Print(p, func(w io.Writer) { ui.Plan(w, p, "", e.Screen()) })
	}
	if !e.JSON {
		ui.Risk(e.Stderr, plan.Risk, plan.Warnings, e.Side())
	}
	if err := e.MustAgree(o.yes, "recreate the cluster (all old members must stay powered off)"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	res, err := e.restoreNode(ctx, o.RestoreOptions, e.Progress())
	if err != nil {
		return err
	}
	next, unit, err := o.daemonSetup.install(o.DataDir)
	if err != nil {
		return err
	}
	res.Unit = unit
	res.Next = append(next, "hanode token create", "hanode join --token TOKEN --name NAME --advertise IP     on each other node, with an empty state directory")
	if len(res.Stopped) > 0 {
		res.Next = append(res.Next, "hanode service start "+res.Stopped[0]+"     after you verify that its old active node is powered off")
	}
	return e.Print(res, func(w io.Writer) {
		fmt.Fprintf(w, "restored cluster %s (%s) with spec version %d; this machine is node %s\n", res.Cluster, res.ClusterID, res.SpecVersion, res.Name)
		o.daemonSetup.say(e, unit)
		if len(res.Stopped) > 0 {
			e.Say("these services stay stopped until you start them: %s", strings.Join(res.Stopped, ", "))
		}
		e.Next(res.Next...)
	})
}
