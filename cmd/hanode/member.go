package main

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/witness"
)

func memberCmd(e *env) *cobra.Command {
	return cli.Group("member", "List, drain, replace and remove members (nodes and witnesses)",
		memberListCmd(e), memberSetCmd(e), memberReaddressCmd(e), memberReplaceCmd(e), memberRemoveCmd(e), drainCmd(e), undrainCmd(e))
}

func memberListCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List members with their votes, addresses and links",
		Example: "  hanode member list",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			l, err := ask(ctx, e, api.OpMembers)
			if err != nil {
				return err
			}
			self := ""
			if v, err := ask(ctx, e, api.OpVersion); err == nil {
				self = v.Node
			}
			return e.Print(map[string]any{"members": api.List[api.Member](l)}, func(w io.Writer) { ui.Members(w, l, self, e.Screen()) })
		}),
	}
}

// memberOrder is one order about one member.
type memberOrder struct {
	orderFlags
	req     api.MemberRequest
	verb    string // of the command
	what    string // completes "Really ...?"
	timeout time.Duration
	which   api.Op[api.MemberRequest, *api.Outcome]
	next    string
}

func (o *memberOrder) cmd(e *env, short, long string) *cobra.Command {
	cmd := &cobra.Command{
		Use:               o.verb + " NAME",
		Short:             short,
		Long:              long,
		Example:           "  hanode member " + o.verb + " b",
		Args:              cli.Args("NAME"),
		ValidArgsFunction: e.completeMembers,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			o.req.Name = args[0]
			return e.carryOut(ctx, order{flags: o.orderFlags, what: o.what + " " + args[0],
				command: "hanode member " + o.verb + " " + args[0] + o.given("advertise", "link", "reached-at", "by", "allow-down", "skip-verify"),
				next:    []string{firstOf(o.next, "hanode member list")}, do: send(e, o.which, &o.req),
				words: func(p *api.Plan) []string { return declareOff(p, &o.req.VerifiedOff) }})
		}),
	}
	o.register(cmd, o.timeout)
	o.registerBase(cmd)
	return cmd
}

// registerRemoval is for the commands that take a member's replicas out of the cluster.
func (o *memberOrder) registerRemoval(cmd *cobra.Command) {
	o.registerDiscard(cmd)
	cmd.Flags().BoolVar(&o.req.Force, "force", false, "no effect; kept for compatibility (use --discard to give up data)")
}

func memberSetCmd(e *env) *cobra.Command {
	o := &memberOrder{verb: "set", what: "change", timeout: time.Minute, which: api.OpMemberSet}
	cmd := o.cmd(e, "Change a member's addresses", `Changes the addresses at which other members reach a member. This requires a quorum, and is refused
if it would leave no working path to a running member. To change the addresses of all members at
once, use "hanode member readdress".`)
	cmd.Flags().StringVar(&o.req.Advertise, "advertise", "", "address at which other members reach it, as IP or IP:PORT")
	cmd.Flags().StringArrayVar((*[]string)(&o.req.Links), "link", nil, "additional address (repeatable); replaces the current list, and an empty value clears it")
	cmd.Flags().StringArrayVar(&o.req.ReachedAt, "reached-at", nil, witness.ReachedAtHelp+"; an empty value clears the list")
	cmd.Example = "  hanode member set b --advertise 10.0.0.22 --link 10.1.0.22"
	cmd.MarkFlagsOneRequired("advertise", "link", "reached-at")
	cmd.PreRun = func(cmd *cobra.Command, _ []string) {
		o.req.SetLinks = cmd.Flags().Changed("link")
		o.req.Links = slices.DeleteFunc(o.req.Links, func(l string) bool { return l == "" })
	}
	return cmd
}

func memberReplaceCmd(e *env) *cobra.Command {
	o := &memberOrder{verb: "replace", what: "replace", timeout: 10 * time.Minute, which: api.OpMemberReplace}
	cmd := o.cmd(e, "Replace a lost member", `Replaces a member whose disk is lost. The command prints a join token, and the replacement takes
effect once the new member has joined under the same name and caught up. To use an existing member
instead, update the node lists in the spec, then run "hanode member remove".

The command is refused (exit status 3) if the old member may have data that no other replica has,
unless --discard names the service.`)
	cmd.Flags().StringVar(&o.req.By, "by", "", "no effect; a `MEMBER` is accepted for compatibility")
	o.registerRemoval(cmd)
	return cmd
}

func memberRemoveCmd(e *env) *cobra.Command {
	o := &memberOrder{verb: "remove", what: "remove", timeout: 10 * time.Minute, which: api.OpMemberRemove}
	cmd := o.cmd(e, "Remove a member permanently", `Removes a member permanently and revokes its certificate. The command is refused (exit status 3)
while the member is active for a service. It is also refused if the member may have data that no
other replica has, unless --discard names the service. The volumes of removed services
cause only a warning.`)
	o.registerRemoval(cmd)
	cmd.Flags().StringSliceVar((*[]string)(&o.req.VerifiedOff), "i-have-verified-off", nil, "the member's name, if it is powered off; required if a service is pinned to it")
	return cmd
}

func drainCmd(e *env) *cobra.Command {
	o := &memberOrder{verb: "drain", what: "move all services off", timeout: moveTimeout, next: "hanode status", which: api.OpDrain}
	cmd := o.cmd(e, "Move all services off a node for maintenance", `Moves all services off a node without data loss. The node stays drained, even after a reboot, until
you run "hanode node undrain".

The command waits until the services are ready on their new nodes. If one fails there, the node is
undrained, that service moves back, and the command fails. --allow-down skips this wait.`)
	o.registerSkipVerify(cmd)
	cmd.Flags().BoolVar(&o.req.AllowDown, "allow-down", false, "stop services that cannot run on any other node")
	return cmd
}

func undrainCmd(e *env) *cobra.Command {
	o := &memberOrder{verb: "undrain", what: "allow services to run on", timeout: time.Minute, next: "hanode failback --all", which: api.OpUndrain}
	return o.cmd(e, "Allow a drained node to run services again", `Allows a drained node to run services again. The command does not move services back; use "hanode
failback" for that.`)
}
