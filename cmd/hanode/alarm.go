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
	return cli.Group("alarm", "list and acknowledge alarms", alarmListCmd(e), alarmAckCmd(e))
}

func alarmListCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "list the alarms, the acknowledged ones too",
		Args:  cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			l, err := ask(ctx, e, api.Backend.Alarms)
			if err != nil {
				return err
			}
			return e.Print(map[string]any{"alarms": api.List[api.Alarm](l)}, func(w io.Writer) { ui.Alarms(w, l, e.Screen()) })
		}),
	}
}

func alarmAckCmd(e *env) *cobra.Command {
	var o orderFlags
	var object string
	cmd := &cobra.Command{
		Use:   "ack CODE",
		Short: "acknowledge an alarm: it stays until its cause is gone, but nags nobody",
		Args:  cli.Args("CODE"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.carryOut(ctx, order{flags: o, command: "hanode alarm ack " + args[0], next: []string{"hanode status"},
				do: send(e, api.Backend.AckAlarm, &api.AckRequest{Code: args[0], Object: object})})
		}),
	}
	o.register(cmd, time.Minute)
	cmd.Flags().StringVar(&object, "object", "", "only of this service, member or link")
	return cmd
}

func alertCmd(e *env) *cobra.Command {
	return cli.Group("alert", "try the alerts", alertTestCmd(e))
}

func alertTestCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:   "test [ALERT]",
		Short: "tell a trial alarm to an alert of the spec, or to all, from this node",
		Long: `Tells a trial alarm (code "test", severity info), and that it is over, to one alert of the spec or to all, whatever
their severity, and waits for what comes of it. A service's own alert is named SERVICE/ALERT. Every node tells what it
sees itself: test on each. Exit status 1: an alert told nobody.`,
		Args: atMostOne("ALERT"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.carryOut(ctx, order{flags: o, command: "hanode alert test " + optional(args), next: []string{"hanode alarm list"},
				do: send(e, api.Backend.AlertTest, &api.AlertRequest{Name: optional(args)})})
		}),
	}
	o.register(cmd, 2*time.Minute)
	return cmd
}
