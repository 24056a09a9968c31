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
		Short: "change the spec in your editor, see the plan, and apply it",
		Long: `Opens the spec in $VISUAL, $EDITOR, editor or vi. When the editor ends you see the plan and are asked. What is wrong with
the text is shown, and the editor opens again if you want; your text is never lost: it is kept in a file that is named.
If somebody else has changed the spec meanwhile it is refused. Nothing happens if the text did not change.`,
		Args: cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error { return runSpecEdit(ctx, e, o) }),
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
		return fmt.Errorf("a file for the editor: %w", err)
	}
	file := f.Name()
	_, err = f.WriteString(now.Text)
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("a file for the editor: %w", err)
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
		err = e.apply(ctx, newSpec{specFile: &specFile{text: text}, file: file, what: "apply what you have written", command: "hanode apply", object: file}, o)
		if err == nil && !o.plan {
			return os.Remove(file)
		}
		if again, asked := e.editAgain(err); asked == nil && again {
			continue
		}
		e.Say("your text is kept in %s", file)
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
	return e.Ask("Open it in the editor again?")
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
		return &api.Error{Code: api.CodeUsage, What: "there is no editor on this machine", Do: "set EDITOR, or: hanode spec show > ha.hcl, then hanode apply --plan ha.hcl"}
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", line+` "$1"`, "editor", file) // EDITOR is a command line, as git and crontab take it
	cmd.Stdin, cmd.Stdout, cmd.Stderr = e.Stdin, e.Stdout, e.Stderr
	if e.JSON {
		cmd.Stdout = e.Stderr
	}
	if err := cmd.Run(); err != nil {
		return &api.Error{Code: api.CodeFailed, What: "the editor " + line + " failed, and nothing was changed", Why: err.Error(), Do: "set EDITOR to one that works here"}
	}
	return nil
}

func specRevertCmd(e *env) *cobra.Command {
	var o applyOptions
	cmd := &cobra.Command{
		Use:   "revert VERSION",
		Short: "make an older version of the spec the present one",
		Long: `Applies the text of an older version, as "hanode spec log" lists them, after every node concerned has checked it.
A service that has been added since disappears only if --remove names it. The version that is replaced stays in the log.`,
		Example: "  hanode spec log\n  hanode spec revert 14 --plan",
		Args:    cli.Args("VERSION"),
		RunE:    cli.Run(func(ctx context.Context, args []string) error { return runSpecRevert(ctx, e, args[0], o) }),
	}
	o.registerAll(cmd)
	cmd.Flags().Uint64Var(&o.base, "base", 0, "the version of the spec that shall be replaced")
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
			fmt.Fprintf(w, "version %s and version %d, the present one, are the same\n", version, now.Version)
		})
	}
	if o.base == 0 {
		o.base = now.Version
	}
	o.reason = firstOf(o.reason, "back to version "+version)
	return e.apply(ctx, newSpec{specFile: &specFile{text: []byte(old.Text)}, file: "version " + version, what: "go back to version " + version, command: "hanode spec revert", object: version}, o)
}
