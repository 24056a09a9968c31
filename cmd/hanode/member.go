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
	return cli.Group("member", "list and change the members",
		memberListCmd(e), memberSetCmd(e), memberReaddressCmd(e), memberReplaceCmd(e), memberRemoveCmd(e), drainCmd(e), undrainCmd(e))
}

func memberListCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "list the members with their votes, addresses and links",
		Args:  cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			l, err := ask(ctx, e, api.Backend.Members)
			if err != nil {
				return err
			}
			self := ""
			if v, err := ask(ctx, e, api.Backend.Version); err == nil {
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
	asking  asking
	verb    string // of the command
	what    string // completes "Really ...?"
	timeout time.Duration
	which   func(api.Backend, context.Context, api.MemberRequest, api.Progress) (*api.Outcome, error)
	next    string
}

func (o *memberOrder) cmd(e *env, short, long string) *cobra.Command {
	cmd := &cobra.Command{
		Use:               o.verb + " NAME",
		Short:             short,
		Long:              long,
		Args:              cli.Args("NAME"),
		ValidArgsFunction: e.completeMembers,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			o.req.Name = args[0]
			return e.carryOut(ctx, order{flags: o.orderFlags, asking: o.asking, what: o.what + " " + args[0],
				command: "hanode member " + o.verb + " " + args[0], next: []string{firstOf(o.next, "hanode member list")}, do: send(e, o.which, &o.req)})
		}),
	}
	o.register(cmd, o.timeout)
	o.registerBase(cmd)
	return cmd
}

// registerRemoval is for the commands that take a member's replicas out of the cluster.
func (o *memberOrder) registerRemoval(cmd *cobra.Command) {
	o.registerDiscard(cmd)
	cmd.Flags().BoolVar(&o.req.Force, "force", false, "has no effect: an unreachable member needs no flag, and only --discard gives up data")
}

func memberSetCmd(e *env) *cobra.Command {
	o := &memberOrder{verb: "set", what: "change", timeout: time.Minute, which: api.Backend.MemberSet}
	cmd := o.cmd(e, "change a member's address and links", `Changes where the others reach a member. It needs a quorum, and is refused if no working path to a running member
would be left. If all members get new addresses at once, use "hanode member readdress".`)
	cmd.Flags().StringVar(&o.req.Advertise, "advertise", "", "address where the others reach it, IP or IP:PORT")
	cmd.Flags().StringArrayVar((*[]string)(&o.req.Links), "link", nil, "all its further addresses; may be repeated; an empty one means none")
	cmd.Flags().StringArrayVar(&o.req.ReachedAt, "reached-at", nil, witness.ReachedAtHelp+"; an empty one means none")
	cmd.MarkFlagsOneRequired("advertise", "link", "reached-at")
	cmd.PreRun = func(cmd *cobra.Command, _ []string) {
		o.req.SetLinks = cmd.Flags().Changed("link")
		o.req.Links = slices.DeleteFunc(o.req.Links, func(l string) bool { return l == "" })
	}
	return cmd
}

func memberReplaceCmd(e *env) *cobra.Command {
	o := &memberOrder{verb: "replace", what: "replace", timeout: 10 * time.Minute, asking: askAlways, which: api.Backend.MemberReplace}
	cmd := o.cmd(e, "let a new member take the place of a lost one", `Lets a new member take the place of one whose disk is gone. With --by it is a member that has joined already;
without, a token for the newcomer is printed, and the exchange happens when it has joined and caught up.
Refused (exit status 3) while the old member has, or may have, data that no other replica has; see --discard.`)
	cmd.Flags().StringVar(&o.req.By, "by", "", "the member that takes its place")
	o.registerRemoval(cmd)
	return cmd
}

func memberRemoveCmd(e *env) *cobra.Command {
	o := &memberOrder{verb: "remove", what: "remove", timeout: 10 * time.Minute, asking: askAlways, which: api.Backend.MemberRemove}
	cmd := o.cmd(e, "remove a member for good", `Removes a member for good: its certificate is revoked. Refused (exit status 3) while it is active for a service, or
while it has, or may have, data that no other replica has. --discard names a service whose data may be given up.`)
	o.registerRemoval(cmd)
	return cmd
}

func drainCmd(e *env) *cobra.Command {
	o := &memberOrder{verb: "drain", what: "move all services off", timeout: moveTimeout, asking: askIfThere, next: "hanode status", which: api.Backend.Drain}
	cmd := o.cmd(e, "move all services off a node and keep it free, over reboots", `Moves all services off a node without loss, and lets none come back until "hanode member undrain". It survives reboots.`)
	cmd.Flags().BoolVar(&o.req.AllowDown, "allow-down", false, "stop the services that can go nowhere else")
	return cmd
}

func undrainCmd(e *env) *cobra.Command {
	o := &memberOrder{verb: "undrain", what: "let services return to", timeout: time.Minute, next: "hanode failback --all", which: api.Backend.Undrain}
	return o.cmd(e, "let a drained node carry services again", "Lets a drained node carry services again. Nothing is moved to it by that alone.")
}
