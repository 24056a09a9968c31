package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// firstCommands are the commands that a new user needs, in the order of use.
var firstCommands = []struct{ path, example string }{
	{"init", "--name a --advertise 10.0.0.11 --start"},
	{"node add", "b --ssh root@10.0.0.12"},
	{"apply", "ha.hcl"},
	{"status", ""},
	{"switchover", "web"},
}

const introduction = `hanode is a high-availability cluster manager for Linux. It fails over a service with its virtual
IP, files and memory, and prevents split brain without power fencing.`

// introduce writes the text and the examples at the top of hanode --help.
func introduce(root *cobra.Command) {
	root.Long = introduction + "\n\nStart here:"
	var examples []string
	for _, first := range firstCommands {
		cmd, _, _ := root.Find(strings.Fields(first.path)) // a group accepts any word, so this cannot fail
		root.Long += fmt.Sprintf("\n  %-11s %s", first.path, cmd.Short)
		examples = append(examples, strings.TrimRight("  hanode "+first.path+" "+first.example, " "))
	}
	root.Example = strings.Join(examples, "\n")
}
