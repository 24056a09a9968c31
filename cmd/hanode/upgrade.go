package main

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

func upgradeCmd(e *env) *cobra.Command {
	return cli.Group("upgrade", "Run a rolling upgrade of hanode", upgradeStatusCmd(e), upgradeRunCmd(e), upgradeFinishCmd(e))
}

func upgradeStatusCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Short:   "Show each member's version and which member to upgrade next",
		Example: "  hanode upgrade status",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runUpgradeStatus(ctx, e) }),
	}
}

func runUpgradeStatus(ctx context.Context, e *env) error {
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	st, err := api.OpUpgradeStatus.Get(ctx, b, api.None{})
	if err != nil {
		return err
	}
	return e.Print(st, func(w io.Writer) {
		ui.Upgrade(w, st, e.Screen())
		e.Next(st.Next...)
	})
}

func upgradeFinishCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:   "finish",
		Short: "Enable new features after an upgrade (irreversible)",
		Long: `Raises the feature level to the highest one that every member supports. Until you run this command,
the cluster uses only features of the old version and members can be downgraded. Afterward, they
cannot.`,
		Example: "  hanode upgrade finish",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runUpgradeFinish(ctx, e, o) }),
	}
	o.register(cmd, time.Minute)
	o.registerBase(cmd)
	return cmd
}

func runUpgradeFinish(ctx context.Context, e *env, o orderFlags) error {
	return e.carryOut(ctx, order{flags: o, what: "finish the upgrade (members cannot be downgraded afterward)", command: "hanode upgrade finish", next: []string{"hanode status"},
		do: send(e, api.OpUpgradeFinish, &api.UpgradeRequest{})})
}
