package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/smallfile"
)

func specCmd(e *env) *cobra.Command {
	return cli.Group("spec", "Show, edit, validate and revert the spec",
		specShowCmd(e), specEditCmd(e), specRevertCmd(e), specCheckCmd(e), specFmtCmd(e), specLogCmd(e), specDiffCmd(e), specSchemaCmd(e), specHelpCmd(e), specFromUnitCmd(e), specExampleCmd(e))
}

func specShowCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "show [VERSION]",
		Short:   "Print the current spec or an earlier version",
		Example: "  hanode spec show > ha.hcl\n  hanode spec show 14",
		Args:    atMostOne("VERSION"),
		RunE:    cli.Run(func(ctx context.Context, args []string) error { return runSpecShow(ctx, e, optional(args)) }),
	}
}

func runSpecShow(ctx context.Context, e *env, arg string) error {
	s, err := e.spec(ctx, arg)
	if err != nil {
		return err
	}
	return e.Print(s, func(w io.Writer) {
		io.WriteString(w, s.Text)
		e.Say("version %d, applied by %s", s.Version, s.By)
		e.Next("hanode spec edit")
	})
}

// spec fetches a version; "" is the newest.
func (e *env) spec(ctx context.Context, arg string) (*api.SpecText, error) {
	var n uint64
	if arg != "" {
		var err error
		if n, err = strconv.ParseUint(arg, 10, 64); err != nil || n == 0 {
			return nil, api.Errorf(api.CodeUsage, "invalid version %s: expected a number from hanode spec log", arg)
		}
	}
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return api.OpSpec.Get(ctx, b, n)
}

// presentSpec is the newest version, or an empty one before anything was applied.
func (e *env) presentSpec(ctx context.Context) (*api.SpecText, error) {
	s, err := e.spec(ctx, "")
	var none *api.Error
	if errors.As(err, &none) && none.Code == api.CodeNotFound {
		return &api.SpecText{}, nil
	}
	return s, err
}

func specCheckCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "check FILE",
		Short: "Validate a spec file offline",
		Long: `Validates the syntax, keys and values of a spec file without contacting the daemon. To also check
commands, users, interfaces and paths on the nodes, use "hanode apply --plan FILE". The exit status
is 2 if the file is invalid.`,
		Example: "  hanode spec check ha.hcl",
		Args:    cli.Args("FILE"),
		RunE:    cli.Run(func(_ context.Context, args []string) error { return runSpecCheck(e, args[0]) }),
	}
}

func runSpecCheck(e *env, file string) error {
	if e.checkSpec == nil {
		return unwired("check a spec")
	}
	s, err := e.readSpec(file)
	if err != nil {
		return err
	}
	ds := e.checkSpec(file, s.text)
	s.place(ds)
	if invalid(ds) {
		return &api.Error{Code: api.CodeInvalid, What: file + " is not valid", Problems: ds}
	}
	return e.Print(map[string]any{"file": file, "valid": true, "problems": api.List[api.Diagnostic](ds)}, func(w io.Writer) {
		ui.Problems(e.Stderr, ds, e.Side())
		fmt.Fprintln(w, file+" is valid")
		e.Next("hanode apply --plan " + file)
	})
}

func invalid(ds []api.Diagnostic) bool {
	for _, d := range ds {
		if d.Severity != "warning" {
			return true
		}
	}
	return false
}

func specFmtCmd(e *env) *cobra.Command {
	var write bool
	cmd := &cobra.Command{
		Use:     "fmt FILE",
		Short:   "Format a spec file",
		Example: "  hanode spec fmt -w ha.hcl",
		Args:    cli.Args("FILE"),
		RunE:    cli.Run(func(_ context.Context, args []string) error { return runSpecFmt(e, args[0], write) }),
	}
	cmd.Flags().BoolVarP(&write, "write", "w", false, "rewrite the file instead of printing it")
	return cmd
}

func runSpecFmt(e *env, file string, write bool) error {
	if e.formatSpec == nil {
		return unwired("format a spec")
	}
	text, err := e.readFile(file)
	if err != nil {
		return err
	}
	out, ds := e.formatSpec(file, text)
	if invalid(ds) {
		return &api.Error{Code: api.CodeInvalid, What: file + " cannot be formatted", Problems: ds}
	}
	if !write || file == "-" {
		return e.Print(map[string]any{"file": file, "changed": !bytes.Equal(out, text), "text": string(out)}, func(w io.Writer) { _, _ = w.Write(out) })
	}
	changed := !bytes.Equal(out, text)
	if changed {
		st, err := os.Stat(file)
		if err == nil {
			err = smallfile.Replace(file, out, st.Mode().Perm())
		}
		if err != nil {
			return err
		}
	}
	return e.Print(map[string]any{"file": file, "changed": changed}, func(w io.Writer) {
		if changed {
			fmt.Fprintln(w, file)
		}
		e.Next("hanode spec check " + file)
	})
}

func specLogCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "log",
		Short:   "Show the history of the spec",
		Example: "  hanode spec log",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runSpecLog(ctx, e) }),
	}
}

func runSpecLog(ctx context.Context, e *env) error {
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	log, err := api.OpSpecLog.Get(ctx, b, api.None{})
	if err != nil {
		return err
	}
	return e.Print(map[string]any{"versions": api.List[api.SpecChange](log)}, func(w io.Writer) { ui.SpecLog(w, log, e.Screen()) })
}

func specDiffCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "diff [VERSION | FILE]",
		Short: "Compare the current spec with an earlier version or a file",
		Long: `Compares the current spec with a file or with an earlier version, by default the previous one. The
exit status is 0 whether or not they differ.`,
		Example: "  hanode spec diff\n  hanode spec diff ha.hcl",
		Args:    atMostOne("VERSION or FILE"),
		RunE:    cli.Run(func(ctx context.Context, args []string) error { return runSpecDiff(ctx, e, optional(args)) }),
	}
}

func runSpecDiff(ctx context.Context, e *env, arg string) error {
	now, err := e.spec(ctx, "")
	if err != nil {
		return err
	}
	from, to := &api.SpecText{}, now
	fromName, toName := "nothing", fmt.Sprintf("version %d", now.Version)
	_, notNumber := strconv.ParseUint(arg, 10, 64)
	switch {
	case arg != "" && notNumber != nil:
		s, err := e.readSpec(arg)
		if err != nil {
			return err
		}
		from, fromName, to, toName = now, toName, &api.SpecText{Text: string(s.text)}, arg
	case arg != "" || now.Version > 1:
		if arg == "" {
			arg = strconv.FormatUint(now.Version-1, 10)
		}
		if from, err = e.spec(ctx, arg); err != nil {
			return err
		}
		fromName = "version " + arg
	}
	var buf bytes.Buffer
	o := e.Screen()
	o.Colour = o.Colour && !e.JSON
	differ := ui.Diff(&buf, fromName, from.Text, toName, to.Text, o)
	return e.Print(map[string]any{"from": fromName, "to": toName, "differ": differ, "diff": buf.String()}, func(w io.Writer) {
		if !differ {
			fmt.Fprintf(w, "%s and %s are the same\n", fromName, toName)
		}
		_, _ = w.Write(buf.Bytes())
		e.Next("hanode spec log")
	})
}

func specSchemaCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "schema",
		Short:   "Print a JSON schema of the spec, for editors",
		Example: "  hanode spec schema > hanode.schema.json",
		Args:    cli.Args(),
		RunE: cli.Run(func(context.Context, []string) error {
			if e.specSchema == nil {
				return unwired("print the schema")
			}
			_, err := e.Stdout.Write(e.specSchema())
			return err
		}),
	}
}

func specHelpCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "keys [BLOCK]",
		Short:   "Describe all spec keys, or the keys of one block",
		Example: "  hanode spec keys check",
		Args:    atMostOne("BLOCK"),
		RunE: cli.Run(func(_ context.Context, args []string) error {
			if e.specHelp == nil {
				return unwired("describe the spec")
			}
			text := e.specHelp(optional(args))
			if text == "" {
				return &api.Error{Code: api.CodeNotFound, What: "unknown spec block " + optional(args), Do: "hanode spec keys"}
			}
			return e.Print(map[string]any{"text": text}, func(w io.Writer) { io.WriteString(w, text) })
		}),
	}
}

func unwired(what string) error {
	return api.Errorf(api.CodeFailed, "this build cannot %s", what)
}
