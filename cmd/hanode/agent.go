package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/ocf"
	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

func agentCmd(e *env) *cobra.Command {
	return cli.Group("agent", "List, inspect and write OCF resource agents", agentListCmd(e), agentShowCmd(e), agentNewCmd(e))
}

func agentListCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List the OCF resource agents on this machine",
		Long: `Lists the agents in /usr/lib/ocf/resource.d, or below $OCF_ROOT, and shows which of them need
power fencing and which hanode cannot run. It does not run any agent and does not need the daemon.`,
		Example: "  hanode agent list",
		Args:    cli.Args(),
		RunE: cli.Run(func(context.Context, []string) error {
			var all api.List[api.Agent]
			for _, name := range ocf.Installed() {
				all = append(all, classifyAgent(name))
			}
			return e.Print(map[string]any{"agents": all}, func(w io.Writer) { ui.Agents(w, all, e.Screen()) })
		}),
	}
}

func classifyAgent(name string) api.Agent {
	c := ocf.Classify(name, nil, false)
	a := api.Agent{Name: name, Support: api.AgentSupported}
	switch {
	case c.Refused != "":
		a.Support, a.Reason = api.AgentRefused, c.Refused+"; "+c.Instead
	case !c.Known:
		a.Support, a.Reason = api.AgentUnclassified, `set effect = "processes" if it only runs processes; otherwise it needs fence = "required"`
	case c.Effect == cluster.EffectPersistent:
		a.Support, a.Reason = api.AgentNeedsFence, "it leaves "+c.Leaves+` behind, so it needs fence = "required"`
	}
	return a
}

// agentName accepts Pacemaker's spellings too: ocf:heartbeat:apache, and apache for the provider heartbeat.
func agentName(arg, provider string) string {
	if strings.Count(arg, ":") == 2 {
		return strings.TrimPrefix(arg, "ocf:")
	}
	if !strings.Contains(arg, ":") {
		return provider + ":" + arg
	}
	return arg
}

func agentShowCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "show AGENT",
		Short: "Show the parameters and advised timeouts of an agent",
		Long: `Runs the meta-data action of an agent on this machine and prints the result. An agent that hanode
refuses is not run, and the output gives the reason. The command does not need the daemon.`,
		Example: "  hanode agent show heartbeat:apache",
		Args:    cli.Args("AGENT"),
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return ocf.Installed(), cobra.ShellCompDirectiveNoFileComp
		},
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			a, err := describeAgent(ctx, agentName(args[0], "heartbeat"))
			if err != nil {
				return err
			}
			return e.Print(a, func(w io.Writer) { ui.Agent(w, a, e.Screen()) })
		}),
	}
}

func describeAgent(ctx context.Context, name string) (*api.Agent, error) {
	if _, err := ocf.Find(name); err != nil {
		return nil, &api.Error{Code: api.CodeNotFound, What: "cannot find OCF agent " + name, Why: err.Error(), Do: "hanode agent list"}
	}
	a := classifyAgent(name)
	if a.Support == api.AgentRefused {
		return &a, nil
	}
	m, err := ocf.Describe(ctx, name, nil)
	if err != nil {
		return nil, &api.Error{Code: api.CodeFailed, What: "cannot read the metadata of " + name, Why: err.Error(), Do: "fix or reinstall the agent"}
	}
	a.Summary, a.Description = m.Summary, m.Description
	for _, p := range m.Parameters {
		a.Parameters = append(a.Parameters, api.AgentParameter(p))
	}
	for _, x := range m.Actions {
		if x.Role == "" && slices.Contains([]string{ocf.Start, ocf.Stop, ocf.Monitor, ocf.ValidateAll}, x.Name) {
			a.Actions = append(a.Actions, api.AgentAction{Name: x.Name, TimeoutMs: api.Ms(x.Timeout), IntervalMs: api.Ms(x.Interval), Depth: x.Depth})
		}
	}
	return &a, nil
}

func agentNewCmd(e *env) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "new PROVIDER:NAME",
		Short: "Write a working resource agent and its test",
		Long: `Writes two shell scripts: NAME, an OCF resource agent that runs a command in the background, and
NAME.test, which checks the agent against the standard. Neither needs root or other packages.
The command does not overwrite files. The provider defaults to local.`,
		Example: "  hanode agent new local:myapp",
		Args:    cli.Args("PROVIDER:NAME"),
		RunE: cli.Run(func(_ context.Context, args []string) error {
			name := agentName(args[0], "local")
			agent, test, err := ocf.WriteSkeleton(dir, name)
			switch {
			case errors.Is(err, ocf.ErrSkeletonName):
				return api.Errorf(api.CodeUsage, "%v", err)
			case errors.Is(err, fs.ErrExist):
				return &api.Error{Code: api.CodeFailed, What: "cannot write the agent " + name, Why: err.Error(), Do: "choose another name, or another directory with --dir"}
			case err != nil:
				return &api.Error{Code: api.CodeFailed, What: "cannot write the agent " + name, Why: err.Error(), Do: "choose a writable directory with --dir"}
			}
			return e.Print(map[string]any{"name": name, "agent": agent, "test": test}, func(w io.Writer) {
				fmt.Fprintf(w, "wrote %s and %s\n", agent, test)
				e.Next("edit the agent and run its test, then copy it to " + ocf.Root() + "/resource.d/" + strings.Replace(name, ":", "/", 1) + " on each node")
			})
		}),
	}
	cmd.Flags().StringVar(&dir, "dir", ".", "write the files to this `DIRECTORY`")
	return cmd
}
