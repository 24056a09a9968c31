package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

func nodeCheckCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "check",
		Short: "Check that this machine can run as a node",
		Long: `Tests the kernel and systemd features that a node uses, and shows the consequences of any that are
missing. The command changes nothing and does not need the daemon. Run it as root. The exit status
is 3 if this machine cannot be a node.`,
		Example: "  hanode node check",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			if e.probe == nil {
				return unwired("test this machine")
			}
			features := e.probe(ctx)
			if err := unfit(features); err != nil {
				if !e.JSON {
					ui.Features(e.Stdout, features, e.Screen())
				}
				return err
			}
			return e.Print(map[string]any{"features": features}, func(w io.Writer) { ui.Features(w, features, e.Screen()) })
		}),
	}
}

// unfit refuses a machine that lacks a required feature.
func unfit(features []api.Feature) error {
	for _, f := range features {
		if f.Required {
			return api.Refusal("this machine cannot run hanode safely", f.Name+": "+f.Text(), f.Do)
		}
	}
	return nil
}

// checkMachine runs before a machine becomes a node. It returns one warning for each feature that is not fully available.
func (e *env) checkMachine(ctx context.Context) (warnings []string, err error) {
	if e.probe == nil {
		return nil, nil
	}
	features := e.probe(ctx)
	for _, f := range features {
		if f.State != api.FeatureOK {
			warnings = append(warnings, f.Name+": "+f.Text())
		}
	}
	return warnings, unfit(features)
}

// sayWarnings prints the warnings of checkMachine.
func (e *env) sayWarnings(warnings []string) {
	for _, w := range warnings {
		e.Say("note: %s", w)
	}
	if len(warnings) > 0 {
		e.Say("run hanode node check to see how to fix this")
	}
}
