package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/admin/cli"
)

func specFromUnitCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "from-unit UNIT",
		Short: "Convert a systemd unit to a service block",
		Long: `Prints a service block based on a local systemd unit and its drop-ins. Comments show whether each
directive was converted, is not needed or behaves differently. If the program would have more
privileges without systemd, the block lets systemd run the unit. The command changes nothing and
does not need the daemon.`,
		Example: "  hanode spec from-unit ssh > ssh.hcl",
		Args:    cli.Args("UNIT"),
		RunE:    cli.Run(func(_ context.Context, args []string) error { return runSpecFromUnit(e, args[0]) }),
	}
}

func runSpecFromUnit(e *env, unit string) error {
	if e.specFromUnit == nil {
		return unwired("read units")
	}
	c, err := e.specFromUnit(unit)
	if err != nil {
		return err
	}
	return e.Print(map[string]any{"unit": unit, "text": c.Text, "needs_systemd": c.NeedsSystemd, "directives": c.Directives}, func(w io.Writer) {
		io.WriteString(w, c.Text)
		differences := 0
		for _, d := range c.Directives {
			if d.Result == spec.UnitDiffers {
				differences++
			}
		}
		switch {
		case c.NeedsSystemd:
			e.Say("The block lets systemd run %s, because a spec cannot express all of its settings. The comments list them.", unit)
		case differences > 0:
			e.Say("Directives that behave differently without systemd: %d. Read the comments before you apply the block.", differences)
		}
		e.Next("save the block to a file, fill in the nodes and address, then run hanode apply --plan FILE")
	})
}
