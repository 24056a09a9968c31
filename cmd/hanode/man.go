package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

// manCmd writes the manual pages; it is for packaging, and hidden.
func manCmd(e *env) *cobra.Command {
	var cmd *cobra.Command
	cmd = &cobra.Command{
		Use:     "man DIR",
		Short:   "Write man pages for all commands to a directory",
		Example: "  hanode man /usr/local/share/man/man8",
		Hidden:  true,
		Args:    cli.Args("DIR"),
		RunE: cli.Run(func(_ context.Context, args []string) error {
			files, err := cli.ManPages(cmd.Root(), args[0], e.Version.Version)
			if err != nil {
				return err
			}
			return e.Print(map[string]any{"files": api.List[string](files)}, func(w io.Writer) { fmt.Fprintf(w, "wrote %d man pages to %s\n", len(files), args[0]) })
		}),
	}
	return cmd
}
