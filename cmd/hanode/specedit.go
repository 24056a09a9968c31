package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

func specEditCmd(e *env) *cobra.Command {
	var o applyOptions
	cmd := &cobra.Command{
		Use:   "edit",
		Short: "Edit the spec and apply the changes",
		Long: `Opens the spec in $VISUAL, $EDITOR, editor or vi. When the editor exits, the command shows the plan
and asks for confirmation. If the spec is invalid, it shows the errors and offers to reopen the
editor. Edits that are not applied are kept in a temporary file, whose name is printed.

The change is refused if another operator has modified the spec in the meantime. Nothing is applied
if you make no changes.`,
		Example: "  hanode spec edit --reason 'add a health check'",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runSpecEdit(ctx, e, o) }),
	}
	o.registerAll(cmd)
	return cmd
}

func runSpecEdit(ctx context.Context, e *env, o applyOptions) error {
	now, err := e.presentSpec(ctx)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp("", "hanode-spec-*.hcl")
	if err != nil {
		return fmt.Errorf("cannot create a temporary file for the editor: %w", err)
	}
	file := f.Name()
	_, err = f.WriteString(now.Text)
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("cannot create a temporary file for the editor: %w", err)
	}
	o.base = now.Version
	for {
		if err := e.edit(ctx, file); err != nil {
			return errors.Join(err, os.Remove(file))
		}
		text, err := e.readFile(file)
		if err != nil {
			return err
		}
		if string(text) == now.Text {
			os.Remove(file)
			return e.Print(map[string]any{"changed": false}, func(w io.Writer) { fmt.Fprintln(w, "the spec was not changed") })
		}
		err = e.apply(ctx, newSpec{specFile: &specFile{text: text}, file: file, what: "apply your changes", command: "hanode apply", object: file}, o)
		if err == nil && !o.plan {
			return os.Remove(file)
		}
		if again, asked := e.editAgain(err); asked == nil && again {
			continue
		}
		e.Say("your changes are saved in %s", file)
		return err
	}
}

// editAgain asks whether a text with mistakes shall be opened again, after it has told them.
func (e *env) editAgain(err error) (bool, error) {
	var wrong *api.Error
	if !e.Interactive || !errors.As(err, &wrong) || wrong.Code != api.CodeInvalid {
		return false, nil
	}
	e.Fail(err)
	return e.Ask("Reopen the editor?")
}

// edit waits until a person's editor has ended.
func (e *env) edit(ctx context.Context, file string) error {
	line := firstOf(e.Getenv("VISUAL"), e.Getenv("EDITOR"))
	if line == "" {
		for _, name := range []string{"editor", "vi", "nano"} {
			if path, err := exec.LookPath(name); err == nil {
				line = path
				break
			}
		}
	}
	if line == "" {
		return &api.Error{Code: api.CodeUsage, What: "no editor found", Do: "set EDITOR, or save the spec with hanode spec show > ha.hcl, edit it and run hanode apply --plan ha.hcl"}
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", line+` "$1"`, "editor", file) // EDITOR is a command line, as git and crontab take it
	cmd.Stdin, cmd.Stdout, cmd.Stderr = e.Stdin, e.Stdout, e.Stderr
	if e.JSON {
		cmd.Stdout = e.Stderr
	}
	if err := cmd.Run(); err != nil {
		return &api.Error{Code: api.CodeFailed, What: "the editor " + line + " failed; the spec was not changed", Why: err.Error(), Do: "set EDITOR to a working editor"}
	}
	return nil
}

func specRevertCmd(e *env) *cobra.Command {
	var o applyOptions
	cmd := &cobra.Command{
		Use:   "revert VERSION",
		Short: "Revert to an earlier version of the spec",
		Long: `Applies an earlier version from "hanode spec log" after every affected node has validated it. A
service that was added since then is removed only if --remove names it. The replaced version stays
in the history.`,
		Example: "  hanode spec log\n  hanode spec revert 14 --plan",
		Args:    cli.Args("VERSION"),
		RunE:    cli.Run(func(ctx context.Context, args []string) error { return runSpecRevert(ctx, e, args[0], o) }),
	}
	o.registerAll(cmd)
	cmd.Flags().Uint64Var(&o.base, "base", 0, "refuse unless the current spec has this `VERSION`")
	cli.Alias(cmd.Flags(), "base", "spec-version")
	return cmd
}

func runSpecRevert(ctx context.Context, e *env, version string, o applyOptions) error {
	old, err := e.spec(ctx, version)
	if err != nil {
		return err
	}
	now, err := e.spec(ctx, "")
	if err != nil {
		return err
	}
	if old.Text == now.Text {
		return e.Print(map[string]any{"changed": false}, func(w io.Writer) {
			fmt.Fprintf(w, "version %s is identical to the current version %d\n", version, now.Version)
		})
	}
	if o.base == 0 {
		o.base = now.Version
	}
	o.reason = firstOf(o.reason, "revert to version "+version)
	return e.apply(ctx, newSpec{specFile: &specFile{text: []byte(old.Text)}, file: "version " + version, what: "revert to version " + version, command: "hanode spec revert", object: version}, o)
}
