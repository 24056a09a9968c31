package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/witness"
)

type initOptions struct {
	api.InitOptions
	daemonSetup
	timeout time.Duration
}

func initCmd(e *env) *cobra.Command {
	var o initOptions
	cmd := &cobra.Command{
		Use:   "init --name NAME --advertise IP[:PORT]",
		Short: "make a new cluster with this machine as its first node",
		Long: `Makes a new cluster with this machine as its first node: the cluster's own CA, the node's identity and an empty
spec. Members talk over one port, 7400 tcp and udp; open it between them. Without --start nothing runs yet afterwards.`,
		Example: "  hanode init --name a --advertise 10.0.0.11 --link 10.1.0.11 --cluster shop --unit",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runInit(ctx, e, o) }),
	}
	fl := cmd.Flags()
	fl.StringVar(&o.Name, "name", "", "name of this member")
	fl.StringVar(&o.Advertise, "advertise", "", "address where the others reach it, IP or IP:PORT (port 7400)")
	fl.StringArrayVar(&o.Links, "link", nil, "a further address of this member, for one more path; may be repeated")
	fl.StringArrayVar(&o.ReachedAt, "reached-at", nil, witness.ReachedAtHelp)
	fl.StringVar(&o.Cluster, "cluster", "hanode", "name of the cluster")
	fl.StringVar(&o.Site, "site", "", "label of its place; members of one site share its fate")
	fl.StringVar(&o.DataDir, "data", dataDir, "state directory")
	o.daemonSetup.flags(fl)
	fl.DurationVar(&o.timeout, "timeout", time.Minute, "give up after this time")
	for _, n := range []string{"name", "advertise"} {
		_ = cmd.MarkFlagRequired(n) // the flag was defined above
	}
	return cmd
}

func runInit(ctx context.Context, e *env, o initOptions) error {
	if e.initNode == nil {
		return unwired("make a cluster")
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	warnings, err := e.checkMachine(ctx)
	if err != nil {
		return err
	}
	res, err := e.initNode(ctx, o.InitOptions, e.Progress())
	if err != nil {
		return err
	}
	next, unit, err := o.daemonSetup.install(o.DataDir)
	if err != nil {
		return err
	}
	res.Unit, res.Warnings = unit, warnings
	if len(res.Next) == 0 {
		res.Next = append(next, "hanode node add b --ssh root@ADDRESS", "hanode node add w --ssh root@ADDRESS --witness",
			"hanode token create     where ssh does not lead: hanode join takes it there")
	}
	return e.Print(res, func(w io.Writer) {
		fmt.Fprintf(w, "cluster %s (%s) made; this machine is its node %s\n", res.Cluster, res.ClusterID, res.Name)
		e.Say("state in %s; members reach it at %s, tcp and udp: open that port between them", res.DataDir, res.Advertise)
		e.sayWarnings(warnings)
		e.Next(res.Next...)
	})
}

// daemonSetup is how much of the node's daemon a command sets up.
type daemonSetup struct{ unit, start bool }

func (d *daemonSetup) flags(fl *pflag.FlagSet) {
	fl.BoolVar(&d.unit, "unit", false, "write and name the systemd unit")
	fl.BoolVar(&d.start, "start", false, "install this program and its unit where they are missing, and start it, now and at each boot")
}

// install returns what is left to be typed, and the path of the unit.
func (d daemonSetup) install(data string) (next []string, path string, err error) {
	switch u := nodeService(data); {
	case d.start:
		path, err = u.Start()
		return nil, path, err
	case d.unit:
		path, err = u.Install("")
		return []string{"systemctl enable --now hanode"}, path, err
	}
	return []string{"hanode run --data " + data + "     or add --unit for systemd"}, "", nil
}

func nodeService(data string) cli.Unit {
	return cli.Unit{Name: "hanode", Description: "hanode node", Runtime: "hanode", Node: true, Exec: []string{"/usr/bin/hanode", "run", "--data", data}}
}
