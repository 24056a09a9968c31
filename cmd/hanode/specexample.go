package main

import (
	"fmt"
	"io"
	"net/netip"
	"strings"

	"context"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/examples"
	"github.com/hanode/hanode/internal/admin/ssh"
	"github.com/hanode/hanode/internal/api"
)

func specExampleCmd(e *env) *cobra.Command {
	var nodes, vips []string
	cmd := &cobra.Command{
		Use:   "example [PROGRAM]",
		Short: "Print an example service: " + exampleNames(),
		Long: `Prints a complete service definition for a program as packaged by Debian. Comments at the top list
the preparation steps for each node. Without an argument, the command lists the available examples.
It changes nothing and does not need the daemon.`,
		Example: "  hanode spec example redis --node a --node b --vip 10.0.0.53/24 > redis.hcl",
		Args:    atMostOne("PROGRAM"),
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return strings.Split(exampleNames(), ", "), cobra.ShellCompDirectiveNoFileComp
		},
		RunE: cli.Run(func(_ context.Context, args []string) error { return runSpecExample(e, optional(args), nodes, vips) }),
	}
	cmd.Flags().StringArrayVar(&nodes, "node", nil, "node that can run the service, preferred node first (repeatable; default: a and b)")
	cmd.Flags().StringArrayVar(&vips, "vip", nil, "virtual IP with prefix length, such as 10.0.0.50/24 (repeatable)")
	return cmd
}

func exampleNames() string {
	var out []string
	for _, x := range examples.All() {
		out = append(out, x.Name)
	}
	return strings.Join(out, ", ")
}

func runSpecExample(e *env, name string, nodes, vips []string) error {
	if name == "" {
		all := examples.All()
		for i := range all {
			all[i].Text = ""
		}
		return e.Print(map[string]any{"examples": all}, func(w io.Writer) {
			for _, x := range all {
				fmt.Fprintf(w, "%-20s %s\n", x.Name, x.Title)
			}
			e.Next("hanode spec example " + all[0].Name)
		})
	}
	x := examples.Find(name)
	if x == nil {
		return &api.Error{Code: api.CodeNotFound, What: "there is no example for " + name + "; the available examples are " + exampleNames(), Do: "to convert its systemd unit, run hanode spec from-unit " + name}
	}
	for _, a := range vips {
		if _, err := netip.ParsePrefix(a); err != nil {
			return api.Errorf(api.CodeUsage, "invalid --vip %s: expected an address with a prefix length, such as 10.0.0.50/24", a)
		}
	}
	x.Text = x.For(nodes, vips)
	command := "hanode spec example " + name
	for _, node := range nodes {
		command += " --node " + ssh.Word(node)
	}
	for _, vip := range vips {
		command += " --vip " + vip
	}
	return e.Print(x, func(w io.Writer) {
		io.WriteString(w, x.Text)
		e.Next("follow the steps in the comments, then run: hanode spec show > ha.hcl, " + command + " >> ha.hcl, hanode apply ha.hcl")
	})
}
