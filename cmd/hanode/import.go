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
	return cli.Group("import", "write a spec from the configuration of another program", importKeepalivedCmd(e))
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
		Short: "write the spec that does what keepalived does, or say what is wrong with it now",
		Long: `Writes the spec that does what a set-up of keepalived does, and tells of each line what became of it: carried, carried
otherwise and why, not needed, or not carried. Give the keepalived.conf of every node: who is preferred stands in both.
One file with conditions (@name) is read for each node. Nothing is changed, and no daemon is asked.

Run it on one of the nodes. It reads the check and notify scripts there, or copies next to the files, and reports those that
behave differently under hanode. It never runs them.

With --diagnose no spec is written: it tells what is wrong in the set-up as it is.

Exit status 1: something is not carried; with --diagnose, something is wrong.`,
		Example: "  hanode import keepalived lb1.conf lb2.conf > web.hcl\n  hanode import keepalived --diagnose lb1.conf lb2.conf\n  hanode import keepalived --nodes lb1=main,lb2=backup keepalived.conf",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 || len(args) > convert.MaxNodes {
				return fmt.Errorf("want the keepalived.conf of each node, 1 to %d FILEs, got %d", convert.MaxNodes, len(args))
			}
			return nil
		},
		RunE: cli.Run(func(_ context.Context, args []string) error { return runImportKeepalived(e, args, o) }),
	}
	cmd.Flags().StringSliceVar(&o.nodes, "nodes", nil, "names of the nodes in the order of the files, as they join; NAME=ID where a file has conditions for @ID")
	cmd.Flags().BoolVar(&o.diagnose, "diagnose", false, "only say what is wrong in the set-up as it is")
	cmd.Flags().StringVar(&o.scriptUser, "script-user", "", "user of the scripts for which the files name none (default: keepalived_script if this machine has that user, else root)")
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
	var wrong []api.Diagnostic
	machine := importMachine(o.scriptUser)
	for _, f := range convert.Diagnose(nodes, machine) {
		d := api.Diagnostic{File: f.At.File, Line: f.At.Line, Column: 1, Severity: "error", Text: f.What, Do: f.Do}
		if f.Warning {
			d.Severity = "warning"
		}
		wrong = append(wrong, d)
	}
	if o.diagnose {
		return e.diagnosed(files, names, wrong)
	}
	r := convert.Keepalived(nodes, machine)
	if r.Spec == "" {
		return &api.Error{Code: api.CodeInvalid, What: strings.Join(files, ", ") + ": there is no vrrp_instance", Do: "name the keepalived.conf of each node", Problems: wrong}
	}
	told, lost := []toldLine{}, 0
	for _, t := range r.Told {
		told = append(told, toldLine{t.At.File, t.At.Line, string(t.Kind), t.What, t.How})
		if t.Kind == convert.Missing {
			lost++
		}
	}
	err = e.Print(map[string]any{"nodes": names, "text": r.Spec, "told": told, "problems": api.List[api.Diagnostic](wrong)}, func(w io.Writer) {
		if len(wrong) > 0 {
			e.Say("wrong in the set-up as it is:")
			ui.Problems(e.Stderr, wrong, e.Side())
			e.Say("")
		}
		e.tellLines(told)
		io.WriteString(w, r.Spec)
		if len(nodes) > len(files) && nodes[1].File == nil {
			e.Say("the other node is called %s here, and nothing is known of it: name its keepalived.conf, too", nodes[1].Name)
		}
		e.Say("the nodes are called %s: --nodes gives them the names by which they join", strings.Join(names, ", "))
		e.Next("write it to a file, then hanode apply --plan FILE", "on each node, before it is applied: systemctl disable --now keepalived")
	})
	if err == nil && lost > 0 {
		return &cli.Quiet{Status: api.ExitFailed}
	}
	return err
}

// diagnosed prints what is wrong in a set-up.
func (e *env) diagnosed(files, names []string, wrong []api.Diagnostic) error {
	err := e.Print(map[string]any{"nodes": names, "problems": api.List[api.Diagnostic](wrong)}, func(w io.Writer) {
		ui.Problems(w, wrong, e.Screen())
		if len(wrong) == 0 {
			fmt.Fprintln(w, "nothing is wrong, as far as the files say")
		}
		if len(files) == 1 && len(names) == 2 {
			e.Say("most of what goes wrong is a difference between the nodes: name the other node's file, too")
		}
		e.Next("hanode import keepalived " + strings.Join(files, " "))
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
	}{{convert.Carried, "carried"}, {convert.Otherwise, "carried otherwise"}, {convert.NotNeeded, "not needed"}, {convert.Missing, "not carried"}} {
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
		return nil, api.Errorf(api.CodeUsage, "%d files, but %d names in --nodes: name each node once, in the order of the files", len(files), len(names))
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
		return nil, &api.Error{Code: api.CodeUsage, What: "the conditions in " + files[0] + " are for " + strings.Join(ids[:min(len(ids), convert.MaxNodes)], ", ") + ", and no node is called so",
			Do: "say which node is which: --nodes " + names[0] + "=" + ids[0] + ",…"}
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
