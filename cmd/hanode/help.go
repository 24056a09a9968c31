package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// dailyCommands are the commands of daily work: first those that inspect, then those that change something.
var dailyCommands = []string{
	"status", "explain", "console", "incident", "events", "verify",
	"switchover", "service", "apply", "member", "rewind", "upgrade",
}

const introduction = `hanode is a high-availability cluster manager for Linux. It fails over a service with its virtual
IP, files and memory, and prevents split brain without power fencing.`

const firstSteps = `  hanode init --name a --advertise 10.0.0.11 --start
  hanode node add b --ssh root@10.0.0.12
  hanode apply ha.hcl`

// introduce makes hanode and hanode --help print a summary. hanode help lists every command.
func introduce(root *cobra.Command) {
	root.Long, root.Example = introduction, firstSteps
	full := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if root.CalledAs() == "" { // another command is running, which may be help
			full(cmd, args)
			return
		}
		summarize(cmd.OutOrStdout(), root)
	})
}

// summarize writes help that fits on a screen of 80 columns and 24 lines, together with the next prompt.
func summarize(w io.Writer, root *cobra.Command) {
	fmt.Fprint(w, "hanode is a high-availability cluster manager for Linux.\n\nDaily work:\n")
	for _, name := range dailyCommands {
		cmd, _, _ := root.Find([]string{name}) // a group accepts any word, so this cannot fail
		fmt.Fprintf(w, "  %-11s %s\n", name, cmd.Short)
	}
	fmt.Fprintln(w, strings.Join([]string{"", "A new cluster:", firstSteps, "",
		`"hanode help" lists all commands. "hanode COMMAND --help" describes one.`}, "\n"))
}
