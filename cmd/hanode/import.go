package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/admin/import/keepalived"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

func importCmd(e *env) *cobra.Command {
	return cli.Group("import", "Convert a keepalived or Pacemaker configuration to a spec", importKeepalivedCmd(e), importPacemakerCmd(e))
}

type importOptions struct {
	nodes      []string
	diagnose   bool
	scriptUser string
}

func importKeepalivedCmd(e *env) *cobra.Command {
	var o importOptions
	cmd := &cobra.Command{
		Use:   "keepalived FILE...",
		Short: "Convert or diagnose a keepalived configuration",
		Long: `Prints a spec that is equivalent to a keepalived setup, and reports whether each line was converted,
converted with changes, not needed or not converted. Provide the keepalived.conf of every node,
because the preferred node depends on all of them. A single file with @name conditions is read once
for each node. The command changes nothing and does not need the daemon.

Run it on one of the nodes. It reads the check and notify scripts from their installed paths or from
the directory of the configuration files, and reports those that behave differently under hanode. It
never runs them.

With --diagnose, the command only reports problems in the existing setup. The exit status is 1 if a
line was not converted or if --diagnose found a problem.`,
		Example: "  hanode import keepalived lb1.conf lb2.conf > web.hcl\n  hanode import keepalived --diagnose lb1.conf lb2.conf\n  hanode import keepalived --nodes lb1=main,lb2=backup keepalived.conf",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 || len(args) > convert.MaxNodes {
				return fmt.Errorf("expected the keepalived.conf of each node (1 to %d files), got %d", convert.MaxNodes, len(args))
			}
			return nil
		},
		RunE: cli.Run(func(_ context.Context, args []string) error { return runImportKeepalived(e, args, o) }),
	}
	cmd.Flags().StringSliceVar(&o.nodes, "nodes", nil, "node names, in the order of the files; use NAME=ID if a file has @ID conditions")
	cmd.Flags().BoolVar(&o.diagnose, "diagnose", false, "only report problems in the existing setup")
	cmd.Flags().StringVar(&o.scriptUser, "script-user", "", "user for scripts that have none configured (default: keepalived_script if that user exists, otherwise root)")
	return cmd
}

// toldLine is what became of a line, as --json has it.
type toldLine struct {
	File string `json:"file"`
	Line int    `json:"line"`
	Kind string `json:"kind"` // carried, otherwise, not-needed, not-carried
	What string `json:"what"`
	How  string `json:"how"`
}

func runImportKeepalived(e *env, files []string, o importOptions) error {
	nodes, err := e.keepalivedNodes(files, o.nodes)
	if err != nil {
		return err
	}
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	machine := importMachine(o.scriptUser)
	wrong := findingDiagnostics(convert.Diagnose(nodes, machine))
	if o.diagnose {
		return e.diagnosed(names, wrong, func() {
			if len(files) == 1 && len(names) == 2 {
				e.Say("most problems come from differences between nodes, so specify the other node's file as well")
			}
			e.Next("hanode import keepalived " + strings.Join(files, " "))
		})
	}
	r := convert.Keepalived(nodes, machine)
	if r.Spec == "" {
		return &api.Error{Code: api.CodeInvalid, What: strings.Join(files, ", ") + ": no vrrp_instance found", Do: "specify the keepalived.conf of each node", Problems: wrong}
	}
	return e.imported(r, wrong, map[string]any{"nodes": names}, func() {
		if len(nodes) > len(files) && nodes[1].File == nil {
			e.Say("the second node was named %s, but its settings are unknown: specify its keepalived.conf as well", nodes[1].Name)
		}
		e.sayNodeNames(names)
		e.Next("save the spec to a file, then run hanode apply --plan FILE", "on each node, before you apply the spec: systemctl disable --now keepalived")
	})
}

func (e *env) sayNodeNames(names []string) {
	e.Say("the spec uses the node names %s; use --nodes if the cluster members have other names", strings.Join(names, ", "))
}

func findingDiagnostics(findings []convert.Finding) (out []api.Diagnostic) {
	for _, f := range findings {
		d := api.Diagnostic{File: f.At.File, Line: f.At.Line, Column: 1, Severity: "error", Text: f.What, Do: f.Do}
		if f.Warning {
			d.Severity = "warning"
		}
		out = append(out, d)
	}
	return out
}

// imported prints a spec and its report. The keys of document are added to the JSON output, and closing ends the text output.
func (e *env) imported(r *convert.Result, wrong []api.Diagnostic, document map[string]any, closing func()) error {
	told, lost := []toldLine{}, 0
	for _, t := range r.Told {
		told = append(told, toldLine{t.At.File, t.At.Line, string(t.Kind), t.What, t.How})
		if t.Kind == convert.Missing {
			lost++
		}
	}
	document["text"], document["told"], document["problems"] = r.Spec, told, api.List[api.Diagnostic](wrong)
	err := e.Print(document, func(w io.Writer) {
		if len(wrong) > 0 {
			e.Say("problems in the existing setup:")
			ui.Problems(e.Stderr, wrong, e.Side())
			e.Say("")
		}
		e.tellLines(told)
		io.WriteString(w, r.Spec)
		closing()
	})
	if err == nil && lost > 0 {
		return &cli.Quiet{Status: api.ExitFailed}
	}
	return err
}

// diagnosed prints the problems of an existing setup.
func (e *env) diagnosed(names []string, wrong []api.Diagnostic, closing func()) error {
	err := e.Print(map[string]any{"nodes": names, "problems": api.List[api.Diagnostic](wrong)}, func(w io.Writer) {
		ui.Problems(w, wrong, e.Screen())
		if len(wrong) == 0 {
			fmt.Fprintln(w, "no problems found in the configuration files")
		}
		closing()
	})
	if err == nil && len(wrong) > 0 {
		return &cli.Quiet{Status: api.ExitFailed}
	}
	return err
}

// tellLines says of each line what became of it. Lines with the same fate are told together.
func (e *env) tellLines(told []toldLine) {
	for _, k := range []struct {
		kind  convert.Kind
		title string
	}{{convert.Carried, "converted"}, {convert.Otherwise, "converted with changes"}, {convert.NotNeeded, "not needed"}, {convert.Missing, "not converted"}} {
		var hows []string
		lines, seen := map[string][]string{}, map[[2]string]bool{}
		for _, t := range told {
			if t.Kind != string(k.kind) {
				continue
			}
			if lines[t.How] == nil {
				hows = append(hows, t.How)
			}
			if l := fmt.Sprintf("  %s:%d  %s", t.File, t.Line, t.What); !seen[[2]string{t.How, l}] {
				lines[t.How], seen[[2]string{t.How, l}] = append(lines[t.How], l), true
			}
		}
		if len(hows) > 0 {
			e.Say("%s:", k.title)
		}
		for _, how := range hows {
			if l := lines[how]; len(l) == 1 {
				e.Say("%s: %s", l[0], how)
			} else {
				e.Say("%s\n      %s", strings.Join(l, "\n"), how)
			}
		}
		if len(hows) > 0 {
			e.Say("")
		}
	}
}

// keepalivedNodes reads the files, each for its node. names are the ones that were given, each maybe with the ID of its conditions.
func (e *env) keepalivedNodes(files, names []string) ([]convert.Node, error) {
	var sources []keepalived.Source
	var trees []*keepalived.File
	var ids []string
	isID := map[string]bool{}
	for _, file := range files {
		text, err := e.readFile(file)
		if err != nil {
			return nil, err
		}
		src := keepalived.Source{Name: file, Text: text}
		tree := keepalived.Read(src, keepalived.Options{Open: openBeside(file)})
		sources, trees = append(sources, src), append(trees, tree)
		for _, id := range tree.IDs {
			if !isID[id] {
				ids, isID[id] = append(ids, id), true
			}
		}
	}
	if len(names) == 0 {
		if names = convert.Names(files, trees); len(files) == 1 && len(ids) > 1 {
			names = ids
		}
	}
	if len(names) > convert.MaxNodes {
		return nil, &api.Error{Code: api.CodeUsage, What: fmt.Sprintf("%d nodes are named in --nodes or in the @ conditions of %s, and one import handles at most %d", len(names), files[0], convert.MaxNodes),
			Do: "select the nodes of one cluster with --nodes NAME=ID,..."}
	}
	if len(names) < len(files) {
		return nil, api.Errorf(api.CodeUsage, "got %d files but %s in --nodes: name each node once, in the order of the files", len(files), api.Counted(int64(len(names)), "name"))
	}
	var nodes []convert.Node
	known := len(ids) == 0
	for k, name := range names {
		name, id, has := strings.Cut(name, "=")
		if !has {
			id = name
		}
		known = known || isID[id]
		n := convert.Node{Name: strings.ToLower(name)}
		switch {
		case k < len(files):
			n.File = keepalived.Read(sources[k], keepalived.Options{ID: id, Open: openBeside(files[k])})
		case len(files) == 1 && len(ids) > 0:
			n.File = keepalived.Read(sources[0], keepalived.Options{ID: id, Open: openBeside(files[0])})
		}
		nodes = append(nodes, n)
	}
	if !known {
		return nil, &api.Error{Code: api.CodeUsage, What: "the conditions in " + files[0] + " are for " + strings.Join(ids[:min(len(ids), convert.MaxNodes)], ", ") + ", but no node has such a name",
			Do: "map node names to conditions: --nodes " + names[0] + "=" + ids[0] + ",…"}
	}
	if len(nodes) == 1 {
		other := "b"
		if nodes[0].Name == other {
			other = "a"
		}
		nodes = append(nodes, convert.Node{Name: other})
	}
	return nodes, nil
}
