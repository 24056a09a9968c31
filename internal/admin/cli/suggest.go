package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// unknownCommand is the error for a word that is not a subcommand of cmd.
func unknownCommand(cmd *cobra.Command, word string) error {
	var names []string
	for _, sub := range available(cmd) {
		names = append(names, sub.Name())
	}
	text := fmt.Sprintf("unknown command %q", word)
	if cmd.HasParent() {
		text += fmt.Sprintf(" for %q", cmd.CommandPath())
	}
	if similar := closest(word, names); len(similar) > 0 {
		return fmt.Errorf(`%s. Did you mean "%s"?`, text, strings.Join(similar, `" or "`))
	}
	if cmd.HasParent() {
		text += ": choose one of " + strings.Join(names, ", ")
	}
	return errors.New(text)
}

// flagError adds a suggestion to the error for an unknown flag. After a mistyped command, the command is what is wrong.
func flagError(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return err
	}
	if words := cmd.Flags().Args(); cmd.HasSubCommands() && len(words) > 0 {
		return unknownCommand(cmd, words[0])
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(append(names, f.Name), f.Annotations[Aliases]...)
		}
	})
	typed := unknown.GetSpecifiedName()
	if letters := unknown.GetSpecifiedShortnames(); letters != "" { // -plan
		typed, _, _ = strings.Cut(letters, "=")
	}
	if similar := closest(typed, names); len(similar) > 0 {
		return fmt.Errorf("%w. Did you mean --%s?", err, strings.Join(similar, " or --"))
	}
	return err
}

// closest returns the names that word most likely stands for: those that it is a typo or the beginning of.
func closest(word string, names []string) (similar []string) {
	word = strings.ToLower(word)
	if len(word) < 2 {
		return nil
	}
	best := 1
	if len(word) > 4 {
		best = 2
	}
	for _, name := range names {
		d := distance(word, name)
		if strings.HasPrefix(name, word) {
			d = min(d, 1)
		}
		if d < best {
			best, similar = d, nil
		}
		if d == best {
			similar = append(similar, name)
		}
	}
	return similar
}

// distance counts the insertions, deletions, substitutions and swaps of adjacent letters that turn a into b.
func distance(a, b string) int {
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			case i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1]:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-2][j-2])
			default:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-1][j-1])
			}
		}
	}
	return d[len(a)][len(b)]
}
