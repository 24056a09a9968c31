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
		Short: "write a service block that does what a systemd unit of this machine does",
		Long: `Writes a service block from a systemd unit of this machine and its drop-ins. Comments list every directive as carried,
not needed, or different. If the program would have more rights without systemd, the block lets systemd run the unit.
Nothing is changed, and no daemon is asked.`,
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
		e.Next("write it to a file, fill in nodes and address, then hanode apply --plan FILE")
	})
}
