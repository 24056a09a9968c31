package main

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

func certCmd(e *env) *cobra.Command {
	return cli.Group("cert", "Show and renew member certificates", certStatusCmd(e), certRenewCmd(e))
}

func certStatusCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show when member certificates expire",
		Long: `Shows when each member's certificate expires and when it will be renewed. Certificates are valid for
90 days and are renewed automatically after 60. The cert-expires alarm is raised if renewal fails.`,
		Example: "  hanode cert status",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			st, err := ask(ctx, e, api.OpCertStatus)
			if err != nil {
				return err
			}
			return e.Print(st, func(w io.Writer) {
				ui.Certs(w, st, e.Screen())
				e.Next(st.Next...)
			})
		}),
	}
}

func certRenewCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:   "renew [MEMBER]",
		Short: "Renew member certificates now",
		Long: `Generates a new key and certificate for one member, or for all members. Use it if a key may have
been compromised, or to test renewal. Services are not interrupted. An unreachable member renews its
certificate when it returns.`,
		Example:           "  hanode cert renew\n  hanode cert renew b",
		Args:              atMostOne("MEMBER"),
		ValidArgsFunction: e.completeMembers,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runCertRenew(ctx, e, o, optional(args)) }),
	}
	o.register(cmd, time.Minute)
	o.registerBase(cmd)
	return cmd
}

func runCertRenew(ctx context.Context, e *env, o orderFlags, name string) error {
	what, command := "renew the certificates of all members", "hanode cert renew"
	if name != "" {
		what, command = "renew the certificate of "+name, command+" "+name
	}
	return e.carryOut(ctx, order{flags: o, what: what, command: command, next: []string{"hanode cert status"},
		do: send(e, api.OpCertRenew, &api.CertRequest{Member: name})})
}

func keyCmd(e *env) *cobra.Command {
	return cli.Group("key", "Rotate the gossip encryption key", keyRotateCmd(e))
}

func keyRotateCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:   "rotate",
		Short: "Replace the gossip encryption key on all members",
		Long: `Rotates the gossip encryption key in three steps: all members install the new key, switch to it, and
delete the old one. This takes about ten seconds and does not interrupt services. An unreachable
member reads the new key from the cluster log when it returns. If an earlier rotation was
interrupted, the command resumes it. To renew certificates, use "hanode cert renew".`,
		Example: "  hanode key rotate",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			return e.carryOut(ctx, order{flags: o, what: "rotate the gossip encryption key", command: "hanode key rotate", next: []string{"hanode status"},
				do: send(e, api.OpKeyRotate, &api.KeyRequest{})})
		}),
	}
	o.register(cmd, 2*time.Minute)
	o.registerBase(cmd)
	return cmd
}
