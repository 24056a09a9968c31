package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func init() { cobra.EnableCommandSorting = false } // help lists commands in the order of use

// ExitStatuses describes the exit statuses, indexed by status.
var ExitStatuses = []string{
	"Success.",
	"The command failed.",
	"Invalid usage, an unknown name or an invalid spec.",
	"Refused for safety, not permitted or not confirmed. The reason and any remedy are printed.",
	"No quorum, or the daemon is unreachable.",
	"Timed out. The operation may still complete.",
}

// Annotations of commands and flags.
const (
	// SameAs is the path of the command that a command repeats under another name.
	SameAs = "same-as"
	// Aliases lists the other names of a flag.
	Aliases = "aliases"
)

// Program applies the conventions of the command line to a complete tree of commands: --json, --version,
// -y for --yes, --dry-run for --plan, suggestions for typos, and examples for groups.
func Program(e *Env, root *cobra.Command) *cobra.Command {
	root.PersistentFlags().BoolVar(&e.JSON, "json", false, "print the result as JSON")
	version := root.Flags().Bool("version", false, "print the version and exit")
	otherwise := root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *version && len(args) == 0 {
			return Run(func(context.Context, []string) error { return e.PrintVersion(root.Name()) })(cmd, args)
		}
		return otherwise(cmd, args)
	}
	root.SetFlagErrorFunc(flagError)
	conform(root)
	return root
}

func conform(cmd *cobra.Command) {
	if cmd.Flags().Lookup("yes") != nil {
		addShorthand(cmd, "yes", "y")
	}
	if cmd.Flags().Lookup("plan") != nil {
		Alias(cmd.Flags(), "plan", "dry-run")
	}
	if original := cmd.Annotations[SameAs]; original != "" {
		cmd.Example = strings.ReplaceAll(cmd.Example, original, cmd.CommandPath())
	}
	var examples []string
	for _, sub := range cmd.Commands() {
		conform(sub)
		if first, _, _ := strings.Cut(sub.Example, "\n"); !sub.Hidden && first != "" && len(examples) < 3 {
			examples = append(examples, first)
		}
	}
	if cmd.Example == "" {
		cmd.Example = strings.Join(examples, "\n")
	}
}

// addShorthand gives a defined flag a one-letter name. pflag indexes those names only when a flag is added.
func addShorthand(cmd *cobra.Command, name, letter string) {
	local, persistent := cmd.Flags(), cmd.PersistentFlags()
	local.Lookup(name).Shorthand = letter
	cmd.ResetFlags()
	cmd.Flags().AddFlagSet(local)
	cmd.PersistentFlags().AddFlagSet(persistent)
}

// Alias adds another name for a defined flag. Help mentions it in the description of that flag.
func Alias(flags *pflag.FlagSet, name, alias string) {
	FormerName(flags, name, alias)
	flags.Lookup(name).Usage += " (alias: --" + alias + ")"
}

// FormerName keeps the released name of a renamed flag working. Only the reference mentions it.
func FormerName(flags *pflag.FlagSet, name, former string) {
	f := flags.Lookup(name)
	flags.AddFlag(&pflag.Flag{Name: former, Value: f.Value, DefValue: f.DefValue, NoOptDefVal: f.NoOptDefVal, Hidden: true})
	_ = flags.SetAnnotation(name, Aliases, append(f.Annotations[Aliases], former)) // the flag exists
}

// Also marks a second instance of the command at path, which is about to be added under another parent or name.
func Also(path string, cmd *cobra.Command) *cobra.Command {
	cmd.Annotations = map[string]string{SameAs: path}
	return cmd
}
