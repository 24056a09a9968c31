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
		Short: "Create a cluster with this machine as its first node",
		Long: `Creates a cluster with this machine as its first node, including a certificate authority (CA), the
node's identity and an empty spec. Members communicate on TCP and UDP port 7400, which must be open
between them. The daemon is started only if you add --start.`,
		Example: "  hanode init --name a --advertise 10.0.0.11 --start\n  hanode init --name a --advertise 10.0.0.11 --link 10.1.0.11 --cluster shop --unit",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runInit(ctx, e, o) }),
	}
	fl := cmd.Flags()
	fl.StringVar(&o.Name, "name", "", "name of this member")
	fl.StringVar(&o.Advertise, "advertise", "", "address at which other members reach this one, as IP or IP:PORT (default port 7400)")
	fl.StringArrayVar(&o.Links, "link", nil, "additional address for a redundant network path (repeatable)")
	fl.StringArrayVar(&o.ReachedAt, "reached-at", nil, witness.ReachedAtHelp)
	fl.StringVar(&o.Cluster, "cluster", "hanode", "name of the cluster")
	fl.StringVar(&o.Site, "site", "", "location label; members with the same label are assumed to fail together")
	fl.StringVar(&o.DataDir, "data", dataDir, "state directory")
	o.daemonSetup.flags(fl)
	fl.DurationVar(&o.timeout, "timeout", time.Minute, "maximum time to wait")
	for _, n := range []string{"name", "advertise"} {
		_ = cmd.MarkFlagRequired(n) // the flag was defined above
	}
	return cmd
}

func runInit(ctx context.Context, e *env, o initOptions) error {
	if e.initNode == nil {
		return unwired("create a cluster")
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
			"hanode token create     # without SSH: pass the token to hanode join on the new node")
	}
	return e.Print(res, func(w io.Writer) {
		fmt.Fprintf(w, "created cluster %s (%s); this machine is node %s\n", res.Cluster, res.ClusterID, res.Name)
		e.Say("state is stored in %s; other members must be able to reach %s over TCP and UDP", res.DataDir, res.Advertise)
		o.daemonSetup.say(e, unit)
		e.sayWarnings(warnings)
		e.Next(res.Next...)
	})
}

// daemonSetup is how much of the node's daemon a command sets up.
type daemonSetup struct{ unit, start bool }

func (d *daemonSetup) flags(fl *pflag.FlagSet) {
	fl.BoolVar(&d.unit, "unit", false, "install the systemd unit without starting it")
	fl.BoolVar(&d.start, "start", false, "install the binary and systemd unit if needed, then enable and start the daemon")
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
	return []string{"hanode run --data " + data + "     or use --unit to run it under systemd"}, "", nil
}

// say reports what install did.
func (d daemonSetup) say(e *env, unit string) {
	switch {
	case d.start:
		e.Say("started the daemon and enabled it at boot (%s)", unit)
	case d.unit:
		e.Say("installed %s; the daemon is not running yet", unit)
	}
}

func nodeService(data string) cli.Unit {
	return cli.Unit{Name: "hanode", Description: "hanode node", Runtime: "hanode", Node: true, Exec: []string{"/usr/bin/hanode", "run", "--data", data}}
}
