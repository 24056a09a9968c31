package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/daemon/witness"
)

var (
	spanRE    = regexp.MustCompile("`([^`]+)`")
	beforeRE  = regexp.MustCompile(`^(([a-z]+[#$] )+ *|# |(next|do): +|\./bin/)`) // prompts, and what a screen proposes
	behindRE  = regexp.MustCompile(`\s{2,}#?.*$`)                                 // a remark, or the next column of a screen
	partsRE   = regexp.MustCompile(`\s*(&&|;|\||&|>)\s*`)
	wordRE    = regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`)
	optionRE  = regexp.MustCompile(`\[[^\]]*\]|…`)
	programRE = regexp.MustCompile(`^(hanode|hanode-witness|make) [a-z-]`)
)

// commandsOf are the commands that a document names, and whether each is shown as it is to be typed.
func commandsOf(text string) (out map[string]bool) {
	out = map[string]bool{}
	add := func(line string, typed bool) {
		line = behindRE.ReplaceAllString(beforeRE.ReplaceAllString(strings.TrimSpace(line), ""), "")
		for _, part := range partsRE.Split(optionRE.ReplaceAllString(line, ""), -1) {
			if part = strings.TrimRight(part, " ,.:"); programRE.MatchString(part) && !noCommand.MatchString(part) {
				out[part] = out[part] || typed
			}
		}
	}
	fenced := false
	for _, l := range strings.Split(text, "\n") {
		if strings.HasPrefix(l, "```") {
			fenced = !fenced
		} else if fenced || strings.HasPrefix(l, "    ") {
			add(l, true)
		} else {
			for _, m := range spanRE.FindAllStringSubmatch(l, -1) {
				add(m[1], false)
			}
		}
	}
	return out
}

// parseAsTyped looks for a command and its flags among those that there are. Words in capitals stand for values.
func parseAsTyped(root *cobra.Command, line string, whole bool) error {
	words := wordRE.FindAllString(line, -1)[1:]
	for i, w := range words {
		words[i] = strings.Trim(w, `'"`)
	}
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	cmd, rest, err := root.Find(words)
	if err != nil {
		return err
	}
	cmd.InitDefaultHelpFlag()
	if err := cmd.ParseFlags(rest); err != nil {
		if strings.Contains(err.Error(), "invalid argument") && strings.ToLower(line) != line || strings.Contains(err.Error(), "needs an argument") && !whole {
			return nil
		}
		return err
	}
	if words := cmd.Flags().Args(); cmd.HasSubCommands() && len(words) > 0 {
		return fmt.Errorf("%s has no command %s", cmd.CommandPath(), words[0])
	}
	if !whole || !cmd.Runnable() || cmd.Flags().Changed("help") {
		return nil
	}
	if err := cmd.ValidateArgs(cmd.Flags().Args()); err != nil {
		return err
	}
	return errors.Join(cmd.ValidateRequiredFlags(), cmd.ValidateFlagGroups())
}

// noCommand begins like a command: the first two are processes that the daemon starts of itself, the last is a sentence of a screen.
var noCommand = regexp.MustCompile(`^hanode (volume-server|rewind-server|exec-child|does not answer)\b`)

// documents are the README and all below docs/, by their names.
func documents(t *testing.T) map[string]string {
	t.Helper()
	out := map[string]string{}
	files := []string{"../../README.md"}
	err := filepath.WalkDir("../../docs", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".md") || strings.HasSuffix(path, ".yaml") {
			files = append(files, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		out[file] = string(b)
	}
	return out
}

func TestEveryCommandOfTheDocumentsExists(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for file, text := range documents(t) {
		for line, typed := range commandsOf(text) {
			seen++
			e := newWorld(t).env(strings.NewReader(""), io.Discard, io.Discard)
			root := commands(e)
			switch program, _, _ := strings.Cut(line, " "); program {
			case "make":
				target := strings.Fields(line)[1]
				if !regexp.MustCompile(`(?m)^([a-z-]+ )*` + target + `( [a-z-]+)*:`).Match(makefile) {
					t.Errorf("%s: %q, and the Makefile has no such target", file, line)
				}
				continue
			case "hanode-witness":
				root = witness.Whole(e.Env, witness.Funcs{})
			}
			root.SetOut(io.Discard)
			root.SetErr(io.Discard)
			if err := parseAsTyped(root, line, typed); err != nil {
				t.Errorf("%s: %q: %v", file, line, err)
			}
		}
	}
	if seen < 150 {
		t.Errorf("only %d commands were found", seen)
	}
}

func TestEverySpecOfTheDocumentsIsValid(t *testing.T) {
	seen := 0
	for file, text := range documents(t) {
		for _, m := range regexp.MustCompile("(?s)\n```hcl\n(.*?)```").FindAllStringSubmatch(text, -1) {
			seen++
			if _, wrong := spec.Parse(file, []byte(m[1])); len(wrong) > 0 {
				t.Errorf("%s: %+v in\n%s", file, wrong, m[1])
			}
		}
	}
	if seen < 4 {
		t.Errorf("only %d specs were found", seen)
	}
}

func TestEveryCommandHasAnExampleThatParses(t *testing.T) {
	w := newWorld(t)
	programs := map[string]func() *cobra.Command{
		"hanode":         func() *cobra.Command { return commands(w.env(nil, io.Discard, io.Discard)) },
		"hanode-witness": func() *cobra.Command { return witness.Whole(w.env(nil, io.Discard, io.Discard).Env, witness.Funcs{}) },
	}
	for _, root := range programs {
		for _, cmd := range allCommands(root()) {
			shown := false
			for line := range commandsOf("    " + strings.ReplaceAll(cmd.Example, "\n", "\n    ")) {
				shown = shown || strings.HasPrefix(line+" ", cmd.CommandPath()+" ")
				if err := parseAsTyped(programs[strings.Fields(line)[0]](), line, true); err != nil {
					t.Errorf("%s --help: %q: %v", cmd.CommandPath(), line, err)
				}
			}
			if !shown {
				t.Errorf("%s has no example of its use", cmd.CommandPath())
			}
		}
	}
}

// allCommands lists a command and all commands below it.
func allCommands(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		all = append(all, allCommands(sub)...)
	}
	return all
}

// A flag that was renamed, a command that is gone, an argument that is missing: each is seen.
func TestACommandThatDoesNotExistIsSeen(t *testing.T) {
	root := func() *cobra.Command {
		return commands(newWorld(t).env(strings.NewReader(""), io.Discard, io.Discard))
	}
	for line, well := range map[string]bool{
		"hanode switchover web --to b": true, "hanode switchover web --too b": false, "hanode swithcover web": false, "hanode member": true, "hanode member repair b": false,
		"hanode wait web --for DURATION": true, "hanode join --name b": false, "hanode volume replace db/data --node b": true,
	} {
		if err := parseAsTyped(root(), line, true); (err == nil) != well {
			t.Errorf("%q: %v", line, err)
		}
	}
}
