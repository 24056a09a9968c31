package main

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

type bundleOptions struct {
	out     string
	data    string
	timeout time.Duration
}

func debugCmd(e *env) *cobra.Command {
	return cli.Group("debug", "Collect diagnostics for a bug report", bundleCmd(e))
}

func bundleCmd(e *env) *cobra.Command {
	var o bundleOptions
	cmd := &cobra.Command{
		Use:   "bundle",
		Short: "Write state, decisions, events, logs and stack traces to a file",
		Long: `Writes state, decisions, events, logs and stack traces to a gzipped tar file. The bundle contains
names and addresses, but no keys or tokens. If the daemon is not responding, the bundle contains
only the information that is available without it.`,
		Example: "  hanode debug bundle -o /tmp/hanode-debug.tar.gz",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runBundle(ctx, e, o) }),
	}
	cmd.Flags().StringVarP(&o.out, "output", "o", "", "output `FILE`, or - for stdout (default hanode-debug-TIME.tar.gz)")
	cmd.Flags().StringVar(&o.data, "data", dataDir, "state directory to read if the daemon is not responding")
	cmd.Flags().DurationVar(&o.timeout, "timeout", time.Minute, "maximum time to wait")
	return cmd
}

func runBundle(ctx context.Context, e *env, o bundleOptions) error {
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	name := "hanode-debug-" + e.Now().UTC().Format("20060102-150405")
	if o.out == "" {
		o.out = name + ".tar.gz"
	}
	return e.writeNew(o.out, func(w io.Writer) error { return e.writeBundle(ctx, w, name, o) }, func() {
		e.Next("tar -tzf " + o.out + "     to review the contents before you share them")
	})
}

// writeBundle lets the daemon write it, or writes what is known without the daemon.
func (e *env) writeBundle(ctx context.Context, w io.Writer, name string, o bundleOptions) error {
	b, hangUp := e.daemon()
	defer hangUp()
	err := api.OpDebugBundle.Call(ctx, b, w)
	if err == nil || api.ExitStatus(err) != api.ExitUnreachable {
		return err
	}
	e.Say("the bundle is incomplete: %s", api.AsError(err).What)
	out := api.NewBundle(w, name, e.Now())
	parts := []error{out.AddJSON("version.json", e.Version), out.AddJSON("why.json", api.AsError(err))}
	if s, serr := api.LoadLastStatus(o.data, e.Now()); serr == nil {
		parts = append(parts, out.AddJSON(api.LastStatusFile, s))
	} else {
		parts = append(parts, out.Add("no-last-status.txt", []byte(serr.Error()+"\n")))
	}
	return errors.Join(append(parts, out.Close())...)
}
