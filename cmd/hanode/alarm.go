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

func alarmCmd(e *env) *cobra.Command {
	return cli.Group("alarm", "List and acknowledge alarms", alarmListCmd(e), alarmAckCmd(e))
}

func alarmListCmd(e *env) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List active alarms, including acknowledged ones",
		Example: "  hanode alarm list",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			l, err := ask(ctx, e, api.OpAlarms)
			if err != nil {
				return err
			}
			draw := ui.Alarms
			if all {
				draw = ui.AllAlarms
			}
			return e.Print(map[string]any{"alarms": api.List[api.Alarm](l)}, func(w io.Writer) { draw(w, l, e.Screen()) })
		}),
	}
	cmd.Flags().BoolVar(&all, "all", false, "list every alarm of an incident instead of counting similar ones")
	return cmd
}

func alarmAckCmd(e *env) *cobra.Command {
	var o orderFlags
	var object string
	cmd := &cobra.Command{
		Use:   "ack CODE",
		Short: "Acknowledge an alarm",
		Long: `Acknowledges an alarm. The alarm remains active until its cause is fixed, but no longer asks for
attention. Acknowledging the alarm that names the cause of an incident acknowledges the whole incident.`,
		Example: "  hanode alarm ack node-silent --object b --reason 'waiting for a new disk'",
		Args:    cli.Args("CODE"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.carryOut(ctx, order{flags: o, command: "hanode alarm ack " + args[0], next: []string{"hanode status"},
				do: send(e, api.OpAckAlarm, &api.AckRequest{Code: args[0], Object: object})})
		}),
	}
	o.register(cmd, time.Minute)
	cmd.Flags().StringVar(&object, "object", "", "acknowledge the alarm only for this service, member or link")
	return cmd
}

func alertCmd(e *env) *cobra.Command {
	return cli.Group("alert", "Test the delivery of alarm notifications", alertTestCmd(e))
}

func alertTestCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:   "test [ALERT]",
		Short: "Send a test notification from this node",
		Long: `Sends a test alarm (code "test", severity info) and its resolution to one alert block of the spec,
or to all of them, regardless of their severity filter. The command waits for the result. To select
an alert of a service, name it as SERVICE/ALERT.

Each node sends its own notifications, so run the test on every node. The exit status is 1 if a
notification was not delivered.`,
		Example: "  hanode alert test\n  hanode alert test db/mail",
		Args:    atMostOne("ALERT"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.carryOut(ctx, order{flags: o, command: "hanode alert test " + optional(args), next: []string{"hanode alarm list"},
				do: send(e, api.OpAlertTest, &api.AlertRequest{Name: optional(args)})})
		}),
	}
	o.register(cmd, 2*time.Minute)
	return cmd
}
