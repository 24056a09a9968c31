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
	"github.com/hanode/hanode/internal/daemon/membership"
)

func operatorCmd(e *env) *cobra.Command {
	return cli.Group("operator", "Manage credentials for remote administration", operatorCreateCmd(e), operatorListCmd(e), operatorRemoveCmd(e))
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
		Short: "Create a credential for remote administration",
		Long: `Creates a credential file with a client certificate that is valid for 90 days. Its owner can run
hanode commands from another machine, using --credential FILE or HANODE_CREDENTIAL. The connection
uses mutual TLS on port 7400, and every change is logged under the operator's name. Remote
administration is disabled until you create the first credential.

The read role can only view the cluster. The operate role can also move, start and stop services and
apply specs. The admin role can run every command, including those that can lose data.`,
		Example: "  hanode operator create alice --role operate -o alice.credential",
		Args:    cli.Args("NAME"),
		RunE:    cli.Run(func(ctx context.Context, args []string) error { return runOperatorCreate(ctx, e, o, args[0]) }),
	}
	o.register(cmd, 30*time.Second)
	cmd.Flags().StringVar(&o.role, "role", "read", strings.Join(api.RemoteRoles, ", "))
	cmd.Flags().StringVarP(&o.file, "output", "o", "", "credential `FILE` to create with mode 0600; send it to its owner over a secure channel")
	_ = cmd.MarkFlagRequired("output") // the flag was defined above
	return cmd
}

func runOperatorCreate(ctx context.Context, e *env, o operatorOptions, name string) error {
	if _, err := os.Lstat(o.file); !errors.Is(err, fs.ErrNotExist) {
		return api.Errorf(api.CodeUsage, "%s already exists: choose another file name", o.file)
	}
	if o.plan { // the daemon has no plan for this operation, and would run it
		p := &api.Plan{Order: "create a credential for " + name, Risk: api.NoReplicaAffected,
			Steps:    []api.Step{{N: 1, Of: 1, Text: "issue a certificate with the role " + o.role}},
			Warnings: []string{"any earlier credential of " + name + " stops working"}}
		p.MarkUnknownTimes()
		return e.Print(p, func(w io.Writer) { ui.Plan(w, p, "", e.Screen()) })
	}
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	p, err := api.OpOperatorCreate.Call(ctx, b, api.OperatorRequest{Order: o.order(), Name: name, Role: o.role}, e.Progress())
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
	p.File, p.Next = o.file, []string{"hanode --credential " + o.file + " status     on another machine"}
	return e.Print(p, func(w io.Writer) {
		fmt.Fprintf(w, "wrote %s, the credential of %s (role %s), valid until %s\n", o.file, name, o.role, p.Until.Format(time.DateOnly))
		e.Next(p.Next...)
	})
}

func operatorListCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List operators and their roles",
		Example: "  hanode operator list",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			l, err := ask(ctx, e, api.OpOperators)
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
		Use:     "remove NAME",
		Short:   "Revoke an operator's credential immediately",
		Example: "  hanode operator remove alice",
		Args:    cli.Args("NAME"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.carryOut(ctx, order{flags: o, what: "revoke the credential of " + args[0], command: "hanode operator remove " + args[0], next: []string{"hanode operator list"},
				do: send(e, api.OpOperatorRemove, &api.OperatorRequest{Name: args[0]})})
		}),
	}
	o.register(cmd, 30*time.Second)
	o.registerBase(cmd)
	return cmd
}

// dialRemote reaches the nodes from another machine, with a pass.
func dialRemote(file string) (api.Backend, func()) {
	c := api.Remote(func(ctx context.Context) (net.Conn, error) {
		p, err := membership.ReadPass(file)
		if err != nil {
			return nil, err
		}
		return p.Dial(ctx)
	}, member.PassRefused)
	return c, c.Close
}
