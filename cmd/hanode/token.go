package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

type tokenOptions struct {
	role    string
	ttl     time.Duration
	replace string
	reason  string
	yes     bool
	timeout time.Duration
}

func tokenCmd(e *env) *cobra.Command {
	return cli.Group("token", "Create join tokens", tokenCreateCmd(e))
}

func tokenCreateCmd(e *env) *cobra.Command {
	var o tokenOptions
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a single-use join token",
		Long: `Creates a short-lived token that lets one machine join the cluster. The token includes the
fingerprint of the cluster's CA, so the new member can verify the cluster. It is printed once, on
stdout; the cluster stores only its hash.`,
		Example: "  hanode token create\n  hanode token create --role witness --ttl 1h",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runTokenCreate(ctx, e, o) }),
	}
	cmd.Flags().StringVar(&o.role, "role", "node", "role of the new member: node or witness")
	cmd.Flags().DurationVar(&o.ttl, "ttl", 10*time.Minute, "how long the token is valid")
	cmd.Flags().StringVar(&o.replace, "replace", "", "lost `MEMBER` that the new member replaces")
	cmd.Flags().StringVar(&o.reason, "reason", "", "reason to record in the log")
	cmd.Flags().DurationVar(&o.timeout, "timeout", 30*time.Second, "maximum time to wait")
	cmd.Flags().BoolVar(&o.yes, "yes", false, "no effect; this command never prompts")
	return cmd
}

func runTokenCreate(ctx context.Context, e *env, o tokenOptions) error {
	if o.role != "node" && o.role != "witness" {
		return api.Errorf(api.CodeUsage, "invalid --role %s: must be node or witness", o.role)
	}
	if o.ttl < time.Second || o.ttl > 24*time.Hour {
		return api.Errorf(api.CodeUsage, "invalid --ttl %v: must be between 1s and 24h", o.ttl)
	}
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	tok, err := api.OpTokenCreate.Get(ctx, b, api.TokenRequest{Order: api.Order{Reason: o.reason}, Role: o.role, TTLMs: api.Ms(o.ttl), Replace: o.replace})
	if err != nil {
		return err
	}
	if len(tok.Next) == 0 {
		tok.Next = []string{joinLine(tok)}
	}
	return e.Print(tok, func(w io.Writer) {
		fmt.Fprintln(w, tok.Token)
		e.Say("token for one %s, valid until %s (%s)", tok.Role, e.Screen().Clock(tok.Expires.Time), tok.Decision)
		e.Next(tok.Next...)
	})
}

func joinLine(t *api.Token) string {
	if t.Role == "witness" {
		return "hanode-witness join --token " + t.Token + " --name " + firstOf(t.Replace, "w") + " --advertise IP     on the witness"
	}
	return "hanode join --token " + t.Token + " --name " + firstOf(t.Replace, "b") + " --advertise IP     on the new node"
}
