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
	"github.com/hanode/hanode/internal/api"
)

func specExampleCmd(e *env) *cobra.Command {
	var nodes, vips []string
	cmd := &cobra.Command{
		Use:   "example [PROGRAM]",
		Short: "print a whole service for a program as Debian installs it: " + exampleNames(),
		Long: `Prints a whole service for a program as Debian installs it, and as remarks before it what has to be typed on which node first.
Without a name it lists the programs. Nothing is changed, and no daemon is asked.`,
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
	cmd.Flags().StringArrayVar(&nodes, "node", nil, "a node on which it may run, the preferred one first; may be repeated (a and b)")
	cmd.Flags().StringArrayVar(&vips, "vip", nil, "the address of its clients, with the length of its network; may be repeated")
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
				fmt.Fprintf(w, "%-10s %s\n", x.Name, x.Title)
			}
			e.Next("hanode spec example " + all[0].Name)
		})
	}
	x := examples.Find(name)
	if x == nil {
		return &api.Error{Code: api.CodeNotFound, What: "there is no example for " + name + ", but for " + exampleNames(), Do: "hanode spec from-unit " + name + " writes a service from its systemd unit"}
	}
	for _, a := range vips {
		if _, err := netip.ParsePrefix(a); err != nil {
			return api.Errorf(api.CodeUsage, "--vip %s: want an address with the length of its network, as in 10.0.0.50/24", a)
		}
	}
	x.Text = x.For(nodes, vips)
	return e.Print(x, func(w io.Writer) {
		io.WriteString(w, x.Text)
		e.Next("type what its remarks say, then: hanode spec show > ha.hcl, hanode spec example " + name + " >> ha.hcl, hanode apply ha.hcl")
	})
}
