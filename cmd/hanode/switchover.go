package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

func switchoverCmd(e *env) *cobra.Command {
	var o moveOptions
	var at string
	var cancel bool
	cmd := &cobra.Command{
		Use:   "switchover SERVICE",
		Short: "Move a service to another node without data loss",
		Long: `Moves a service to another node without data loss. Writes are paused until the target has confirmed
all of them, and then the target is promoted. If the target is out of sync, unreachable or
unhealthy, the command is refused (exit status 3) and prints a remedy. An error before the new epoch
is granted rolls the switchover back. If the service fails on the target, it is moved back and the
command fails. A program that replicates its own data loses what its standby has not received.

A service with data cannot fail over until a standby is in sync with the target. To wait for that,
run hanode wait SERVICE --for protected.

With --at, the cluster schedules the switchover and shows it in the status. It takes place even if
this shell or daemon has exited by then. If the target cannot take over within two minutes of that
time, the service stays where it is, and the cluster logs an event and raises an alarm.`,
		Example:           "  hanode switchover db --plan\n  hanode switchover db --yes --reason 'kernel upgrade of a'\n  hanode switchover db --at 02:00\n  hanode switchover db --cancel",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			if at != "" || cancel {
				return runSwitchoverAt(ctx, e, args[0], at, cancel, o)
			}
			return runMove(ctx, e, "switchover", args[0], o, api.OpSwitchover)
		}),
	}
	moveFlags(cmd, &o)
	toFlag(cmd, e, &o.to)
	o.registerSkipVerify(cmd)
	cmd.Flags().StringVar(&at, "at", "", "schedule the switchover for this `TIME`: 02:00 (next occurrence) or '2026-12-31 02:00'")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel the scheduled switchover")
	return cmd
}

func runSwitchoverAt(ctx context.Context, e *env, service, at string, cancel bool, o moveOptions) error {
	if cancel {
		if at != "" || o.to != "" {
			return api.Errorf(api.CodeUsage, "--cancel cannot be combined with --at or --to")
		}
		return e.carryOut(ctx, order{flags: o.orderFlags, command: "hanode switchover " + service + " --cancel", next: []string{"hanode status"},
			do: send(e, api.OpService, &api.ServiceRequest{Service: service, Action: api.ActionMoveCancel})})
	}
	if o.skipVerify {
		return api.Errorf(api.CodeUsage, "--skip-verify cannot be combined with --at; add the failing check to verify_ignore instead")
	}
	when, err := clockTime(at, e.Now(), e.Zone)
	if err != nil {
		return err
	}
	command := fmt.Sprintf("hanode switchover %s --at '%s'", service, when.Format("2006-01-02 15:04"))
	if o.to != "" {
		command += " --to " + o.to
	}
	return e.carryOut(ctx, order{flags: o.orderFlags, command: command, next: []string{"hanode switchover " + service + " --cancel"},
		do: send(e, api.OpService, &api.ServiceRequest{Service: service, Action: api.ActionMoveAt, Node: o.to, At: api.At(when)})})
}

// clockTime reads a time as people write it. One without a date is the next time that it is that late.
func clockTime(s string, now time.Time, zone *time.Location) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, "2006-01-02 15:04:05", "2006-01-02 15:04", "2006-01-02T15:04:05", "2006-01-02T15:04"} {
		if t, err := time.ParseInLocation(layout, s, zone); err == nil {
			if !t.After(now) {
				return t, api.Errorf(api.CodeUsage, "invalid --at %s: the time is in the past", s)
			}
			return t, nil
		}
	}
	for _, layout := range []string{"15:04:05", "15:04"} {
		if t, err := time.Parse(layout, s); err == nil {
			today := now.In(zone)
			out := time.Date(today.Year(), today.Month(), today.Day(), t.Hour(), t.Minute(), t.Second(), 0, zone)
			if !out.After(now) {
				out = time.Date(today.Year(), today.Month(), today.Day()+1, t.Hour(), t.Minute(), t.Second(), 0, zone)
			}
			return out, nil
		}
	}
	return time.Time{}, api.Errorf(api.CodeUsage, "invalid --at %s: expected a time such as 02:00 or '2026-12-31 02:00'", s)
}
