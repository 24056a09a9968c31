package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// habits are the words of pcs, crm and keepalived that people type first, and the command that does it here.
var habits = map[string]string{
	"standby": "hanode node drain NODE", "unstandby": "hanode node undrain NODE",
	"move": "hanode switchover SERVICE", "migrate": "hanode switchover SERVICE", "swap": "hanode switchover SERVICE",
	"ban":         "hanode service avoid SERVICE --node NODE --for 2h",
	"debug-start": "hanode service try SERVICE",
	"clear":       "hanode failback SERVICE", "unmigrate": "hanode failback SERVICE",
	"unmanage": "hanode pause SERVICE --for 1h", "maintenance": "hanode pause --all --for 1h",
	"manage": "hanode resume SERVICE", "ready": "hanode resume --all",
	"list": "hanode status", "monitor": "hanode status --watch", "topology": "hanode status",
	"cleanup": "hanode service clear SERVICE", "refresh": "hanode service clear SERVICE",
	"disable": "hanode service stop SERVICE", "enable": "hanode service start SERVICE",
	"config": "hanode spec show", "cib": "hanode spec show",
	"resource": "hanode status", "configure": "hanode spec edit", "constraint": "hanode spec edit",
	"create": "hanode service add NAME --vip 10.0.0.50/24 --systemd nginx", "update": "hanode spec edit",
	"restart": "hanode service restart SERVICE", "unmaintenance": "hanode resume --all", "online": "hanode node undrain NODE",
	"history": "hanode events", "log": "hanode events", "uptime": "hanode availability",
	"stop": "hanode service stop SERVICE", "start": "hanode service start SERVICE", "promote": "hanode switchover SERVICE",
	"report": "hanode debug bundle", "snapshot": "hanode debug bundle",
}

// habitOf is the command for what somebody typed; "": it is no habit. pcs and crm put a noun before
// the word: resource move, node standby.
func habitOf(args []string) (typed, command string) {
	words := 1
	if len(args) > 1 && slices.Contains([]string{"resource", "cluster", "configure"}, args[0]) && habits[args[1]] != "" {
		words = 2
	}
	if len(args) == 0 {
		return "", ""
	}
	command = habits[args[words-1]]
	if at := placeholder.FindStringIndex(command); at != nil && len(args) > words {
		command = command[:at[0]] + shellWord(args[words]) + command[at[1]:]
	}
	return strings.Join(args[:words], " "), command
}

// placeholder finds where the object that the user named belongs in a command.
var placeholder = lazyregexp.New(`\b(SERVICE|NODE|FILE|NAME)\b`)

// addSynonyms adds commands in the other places where users look for them. Those at the top level are not listed in the help.
func addSynonyms(e *env, root *cobra.Command) {
	add := func(parent, name, original string, cmd *cobra.Command) {
		group, _, _ := root.Find(strings.Fields(parent)) // a group accepts any word, so this cannot fail
		cmd.Use, cmd.Hidden = name+strings.TrimPrefix(cmd.Use, cmd.Name()), group == root
		group.AddCommand(cli.Also("hanode "+original, cmd))
	}
	members := memberCmd(e)
	for _, cmd := range slices.Clone(members.Commands()) {
		members.RemoveCommand(cmd)
		add("node", cmd.Name(), "member "+cmd.Name(), cmd)
	}
	add("service", "status", "status", statusCmd(e))
	add("service", "list", "status", statusCmd(e))
	add("service", "pause", "pause", pauseCmd(e))
	add("service", "resume", "resume", resumeCmd(e))
	add("spec", "apply", "apply", applyCmd(e))
	add("spec", "try", "try", tryCmd(e))
	add("alarm", "test", "alert test", alertTestCmd(e))
	add("", "incidents", "incident list", incidentListCmd(e))
	add("", "alarms", "alarm list", alarmListCmd(e))
	add("", "logs", "service logs", serviceLogsCmd(e))
	add("", "drain", "member drain", drainCmd(e))
	add("", "undrain", "member undrain", undrainCmd(e))
}

// answerHabits has the root command, and the groups that pcs and crm have too, answer such a word
// with the command that is meant. The word may be followed by flags of those programs.
func answerHabits(root *cobra.Command) {
	groups := []*cobra.Command{root}
	for _, c := range root.Commands() {
		if c.Name() == "node" || c.Name() == "service" {
			groups = append(groups, c)
		}
	}
	answer := func(cmd *cobra.Command, args []string) error {
		typed, command := habitOf(args)
		if command == "" || !slices.Contains(groups, cmd) {
			return nil
		}
		return cli.Run(func(context.Context, []string) error {
			return &api.Error{Code: api.CodeUsage, What: fmt.Sprintf("unknown command %q", typed), Do: command}
		})(cmd, args)
	}
	for _, group := range groups {
		otherwise := group.RunE
		group.RunE = func(cmd *cobra.Command, args []string) error {
			if err := answer(cmd, args); err != nil {
				return err
			}
			return otherwise(cmd, args)
		}
	}
	flagError := root.FlagErrorFunc()
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return cmp.Or(answer(cmd, cmd.Flags().Args()), flagError(cmd, err))
	})
}
