package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
)

func operatorCmd(e *env) *cobra.Command {
	return cli.Group("operator", "who may operate the cluster from another machine", operatorCreateCmd(e), operatorListCmd(e), operatorRemoveCmd(e))
}

type operatorOptions struct {
	orderFlags
	role string
	file string
}

func operatorCreateCmd(e *env) *cobra.Command {
	var o operatorOptions
	cmd := &cobra.Command{
		Use:   "create NAME -o FILE",
		Short: "make a pass with which somebody operates from another machine",
		Long: `Makes a pass: a file with a certificate, good for 90 days, with which its owner runs these commands from another
machine (hanode --pass FILE status, or HANODE_PASS=FILE). It reaches the nodes on port 7400, by mutual TLS. What is
ordered stands in the log under its name. Nobody can operate from elsewhere until the first pass is made.
Roles: read looks; operate moves, starts, stops, applies; admin may do everything, also what can lose data.`,
		Args: cli.Args("NAME"),
		RunE: cli.Run(func(ctx context.Context, args []string) error { return runOperatorCreate(ctx, e, o, args[0]) }),
	}
	o.register(cmd, 30*time.Second)
	cmd.Flags().StringVar(&o.role, "role", "read", strings.Join(api.RemoteRoles, ", "))
	cmd.Flags().StringVarP(&o.file, "output", "o", "", "the new file, readable by you only; move it to its owner by a way that nobody reads")
	_ = cmd.MarkFlagRequired("output") // the flag was defined above
	return cmd
}

func runOperatorCreate(ctx context.Context, e *env, o operatorOptions, name string) error {
	if _, err := os.Lstat(o.file); !errors.Is(err, fs.ErrNotExist) {
		return api.Errorf(api.CodeUsage, "%s exists: name a new file", o.file)
	}
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	p, err := b.OperatorCreate(ctx, api.OperatorRequest{Order: o.order(), Name: name, Role: o.role}, e.Progress())
	if err != nil {
		return err
	}
	f, err := os.OpenFile(o.file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(p.File)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	p.File, p.Next = o.file, []string{"hanode --pass " + o.file + " status     on another machine"}
	return e.Print(p, func(w io.Writer) {
		fmt.Fprintf(w, "%s is the pass of %s (%s), until %s\n", o.file, name, o.role, p.Until.Format(time.DateOnly))
		e.Next(p.Next...)
	})
}

func operatorListCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "list who may operate from another machine",
		Args:  cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			l, err := ask(ctx, e, api.Backend.Operators)
			if err != nil {
				return err
			}
			return e.Print(map[string]any{"operators": api.List[api.RemoteOperator](l)}, func(w io.Writer) {
				ui.Operators(w, l, e.Screen())
				e.Next("hanode operator create NAME --role read -o FILE")
			})
		}),
	}
}

func operatorRemoveCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "take a pass back; it is refused from the next request on",
		Args:  cli.Args("NAME"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.carryOut(ctx, order{flags: o, asking: askIfThere, what: "take the pass of " + args[0] + " back", command: "hanode operator remove " + args[0], next: []string{"hanode operator list"},
				do: send(e, api.Backend.OperatorRemove, &api.OperatorRequest{Name: args[0]})})
		}),
	}
	o.register(cmd, 30*time.Second)
	o.registerBase(cmd)
	return cmd
}

// dialRemote reaches the nodes from another machine, with a pass.
func dialRemote(file string) (api.Backend, func()) {
	c := api.Remote(func(ctx context.Context) (net.Conn, error) {
		p, err := member.ReadPass(file)
		if err != nil {
			return nil, err
		}
		return p.Dial(ctx)
	}, member.PassRefused)
	return c, c.Close
}
