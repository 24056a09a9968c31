package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

func availabilityCmd(e *env) *cobra.Command {
	var q api.AvailabilityQuery
	cmd := &cobra.Command{
		Use:   "availability [SERVICE]",
		Short: "Show the availability of services over the last 90 days",
		Long: `Shows how long each service was up, down or stopped. Time that no node could observe is shown as
unknown, and does not count as uptime. For one service, the command also shows each day and the
latest outages. It works without a quorum.`,
		Example:           "  hanode availability\n  hanode availability db --days 30",
		Args:              atMostOne("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			if q.Days < 1 || q.Days > api.AvailabilityDays {
				return api.Errorf(api.CodeUsage, "invalid --days %d: use a number from 1 to %d", q.Days, api.AvailabilityDays)
			}
			q.Service = optional(args)
			q.Daily = q.Service != ""
			a, err := askWith(ctx, e, func(b api.Backend, ctx context.Context) (*api.Availability, error) {
				return api.OpAvailability.Get(ctx, b, q)
			})
			if err != nil {
				return err
			}
			return e.Print(a, func(w io.Writer) { ui.Availability(w, a, e.Screen()) })
		}),
	}
	cmd.Flags().IntVar(&q.Days, "days", api.AvailabilityDays, "show the last `N` calendar days in UTC, including today")
	return cmd
}
