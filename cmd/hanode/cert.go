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
	return cli.Group("cert", "the certificates by which members know each other", certStatusCmd(e), certRenewCmd(e))
}

func certStatusCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "show until when each member's certificate is valid",
		Long: `Shows until when each member's certificate is valid, and when it is renewed. Members renew theirs by themselves when
two thirds of the 90 days are over; the alarm cert-expires says when that has not worked.`,
		Args: cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			st, err := ask(ctx, e, api.Backend.CertStatus)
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
		Short: "renew a member's certificate, or all, before their time",
		Long: `Has a member, or all, make a new key and get a new certificate now: after a key may have been read by others, or to
see that it works. Nothing is interrupted. A member that is away follows when it is back.`,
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
	return e.carryOut(ctx, order{flags: o, asking: askIfThere, what: what, command: command, next: []string{"hanode cert status"},
		do: send(e, api.Backend.CertRenew, &api.CertRequest{Member: name})})
}

func keyCmd(e *env) *cobra.Command {
	return cli.Group("key", "change the key of gossip", keyRotateCmd(e))
}

func keyRotateCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:   "rotate",
		Short: "give gossip a new key, in three steps that every member follows",
		Long: `Gives gossip a new key: all members learn it, all use it, all forget the old one; it takes some ten seconds and
disturbs nothing. A member that is away learns the new key from the log when it is back. One that was left half-way is
taken up again. Certificates are another matter: hanode cert.`,
		Args: cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			return e.carryOut(ctx, order{flags: o, asking: askIfThere, what: "give gossip a new key", command: "hanode key rotate", next: []string{"hanode status"},
				do: send(e, api.Backend.KeyRotate, &api.KeyRequest{})})
		}),
	}
	o.register(cmd, 2*time.Minute)
	o.registerBase(cmd)
	return cmd
}
