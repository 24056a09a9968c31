package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/api"
)

func optional(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

// serviceOrAll wants one service or --all, and not both.
func serviceOrAll(all *bool) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) > 1 || (len(args) == 1) == *all {
			return errors.New("specify either one SERVICE or --all")
		}
		return nil
	}
}

func atMostOne(name string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) > 1 {
			return fmt.Errorf("expected at most one %s, got %d arguments", name, len(args))
		}
		return nil
	}
}

// readFile reads a spec; "-" is stdin.
func (e *env) readFile(path string) ([]byte, error) { return e.readFileUpTo(path, api.MaxRequest) }

func (e *env) readFileUpTo(path string, limit int) ([]byte, error) {
	in := e.Stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, &api.Error{Code: api.CodeUsage, What: err.Error(), Do: "specify an existing file, or - for stdin"}
		}
		defer f.Close()
		in = f
	}
	b, err := io.ReadAll(io.LimitReader(in, int64(limit)+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot read %s: %w", path, err)
	case len(b) > limit:
		return nil, api.Errorf(api.CodeUsage, "%s is larger than %d bytes", path, limit)
	}
	return b, nil
}

// writeNew has a command write its result to stdout for "-", or else into a new file that only its owner may read, and says which.
func (e *env) writeNew(file string, write func(io.Writer) error, say func()) error {
	if file == "-" {
		return write(e.Stdout)
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return &api.Error{Code: api.CodeUsage, What: err.Error(), Do: "choose another file with --output"}
	}
	if err := errors.Join(write(f), f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(file))
	}
	st, err := os.Stat(file)
	if err != nil {
		return err
	}
	path, err := filepath.Abs(file)
	if err != nil {
		return err
	}
	return e.Print(map[string]any{"file": path, "size_bytes": st.Size()}, func(w io.Writer) {
		fmt.Fprintln(w, path)
		say()
	})
}

// completeServices and the others ask the daemon for names, quickly or not at all.
func (e *env) completeServices(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return e.names(args, func(s *api.Status) (out []string) {
		for _, v := range s.Services {
			out = append(out, v.Name)
		}
		return out
	})
}

func (e *env) completeNodes(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return e.names(nil, func(s *api.Status) (out []string) {
		for _, m := range s.Members {
			if m.Role == "node" {
				out = append(out, m.Name)
			}
		}
		return out
	})
}

func (e *env) completeMembers(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return e.names(args, func(s *api.Status) (out []string) {
		for _, m := range s.Members {
			out = append(out, m.Name)
		}
		return out
	})
}

// names completes the first argument; args are those that are there already.
func (e *env) names(args []string, of func(*api.Status) []string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	s, err := b.Status(ctx, api.StatusQuery{Local: true})
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return of(s), cobra.ShellCompDirectiveNoFileComp
}
