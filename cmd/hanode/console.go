package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/terminal"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
)

type consoleOptions struct {
	credentials []string
	readOnly    bool
	data        string
	fps         int
}

func consoleCmd(e *env) *cobra.Command {
	var o consoleOptions
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Open the terminal console",
		Long: `Shows services, members, alarms, incidents, the log and availability in a full-screen view that
fits an 80 x 24 terminal. Capital letters open the plan of an action, which you then confirm or
cancel. Press ? to list the keys, and q to quit.

The console keeps working without a quorum. If the daemon is not responding, it shows the last known
state and its age, and reconnects automatically.

Without --credential, it shows the cluster of this node and that of each *.credential file in
~/.config/hanode. Press 0 to switch between clusters.`,
		Example: "  hanode console\n  hanode console --read-only\n  hanode console --credential paris.credential --credential lyon.credential",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runConsole(ctx, e, o) }),
	}
	f := cmd.Flags()
	f.StringArrayVar(&o.credentials, "credential", nil, "show the cluster of this credential `FILE` (repeatable; $HANODE_CREDENTIAL)")
	f.BoolVar(&o.readOnly, "read-only", false, "disable all actions and typed commands")
	f.StringVar(&o.data, "data", dataDir, "state directory to read if the daemon is not responding")
	f.IntVar(&o.fps, "fps", 4, "maximum number of screen updates per second, from 1 to 60")
	return cmd
}

func runConsole(ctx context.Context, e *env, o consoleOptions) error {
	if o.fps < 1 || o.fps > 60 {
		return api.Errorf(api.CodeUsage, "invalid --fps %d: must be between 1 and 60", o.fps)
	}
	clusters, hangUp, err := e.consoleClusters(o)
	defer hangUp()
	if err != nil {
		return err
	}
	if out, ok := e.Stdout.(*os.File); e.JSON || !e.Interactive || !ok || !term.IsTerminal(int(out.Fd())) || e.Getenv("TERM") == "dumb" {
		return &api.Error{Code: api.CodeUsage, What: "the console needs an interactive terminal", Do: "use ssh -t to get one, or run hanode status"}
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	return terminal.Run(ctx, terminal.Config{Clusters: clusters, ReadOnly: o.readOnly, Color: e.Colour, Zone: e.Zone, FPS: o.fps, Program: program}, e.Stdin, e.Stdout)
}

// consoleClusters returns the clusters of the credentials that were named. Without any, it returns the
// cluster of this node, followed by those of the user's saved credentials.
func (e *env) consoleClusters(o consoleOptions) (clusters []terminal.Cluster, hangUp func(), err error) {
	var open []func()
	hangUp = func() {
		for _, f := range open {
			f()
		}
	}
	files := o.credentials
	if len(files) == 0 && e.pass != "" {
		files = []string{e.pass}
	}
	named := len(files) > 0
	if !named {
		files = e.savedCredentials()
		if len(files) == 0 || e.socket != api.DefaultSocket || slices.ContainsFunc([]string{e.socket, o.data}, exists) {
			b, done := e.dial(e.socket)
			open = append(open, done)
			local := terminal.Cluster{Name: "this node", Backend: b, Command: "hanode", StateDir: o.data, Env: []string{"HANODE_SOCKET=" + e.socket}}
			if e.socket != api.DefaultSocket {
				local.Command += " --socket " + action.Quote(e.socket)
			}
			clusters = append(clusters, local)
		}
	}
	for _, file := range files {
		c := terminal.Cluster{Name: filepath.Base(file), Command: "hanode --credential " + action.Quote(file), Env: []string{"HANODE_CREDENTIAL=" + file}}
		if p, err := membership.ReadPass(file); err == nil {
			c.Name, c.Role = p.Cluster, p.Role
		} else if named { // a saved credential that is broken shows its error in the console instead
			return nil, hangUp, &api.Error{Code: api.CodeUsage, What: err.Error(), Do: "specify a file created by hanode operator create"}
		}
		b, done := dialRemote(file)
		c.Backend, open = b, append(open, done)
		clusters = append(clusters, c)
	}
	return clusters, hangUp, nil
}

// savedCredentials lists the credential files in the user's configuration directory.
func (e *env) savedCredentials() (files []string) {
	dir := e.Getenv("XDG_CONFIG_HOME")
	if dir == "" && e.Getenv("HOME") != "" {
		dir = filepath.Join(e.Getenv("HOME"), ".config")
	}
	if dir == "" {
		return nil
	}
	entries, _ := os.ReadDir(filepath.Join(dir, "hanode")) // most users have no such directory
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) == ".credential" {
			files = append(files, filepath.Join(dir, "hanode", entry.Name()))
		}
	}
	return files
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
