package main

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

func incidentCmd(e *env) *cobra.Command {
	return cli.Group("incident", "Review, acknowledge and export incidents", incidentListCmd(e), incidentShowCmd(e), incidentAckCmd(e), incidentExportCmd(e))
}

func incidentListCmd(e *env) *cobra.Command {
	var q api.IncidentQuery
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List incidents, newest first",
		Long: `Lists the incidents that the reachable nodes have recorded in the last 90 days. An incident is one
cause with all of its consequences. OUTAGE is the longest time for which one of its services was down.`,
		Example: "  hanode incident list\n  hanode incident list --service db --json",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			all, err := askWith(ctx, e, func(b api.Backend, ctx context.Context) ([]api.Incident, error) {
				return api.OpIncidents.Get(ctx, b, q)
			})
			if err != nil {
				return err
			}
			return e.Print(map[string]any{"incidents": api.List[api.Incident](all)}, func(w io.Writer) { ui.Incidents(w, all, e.Screen()) })
		}),
	}
	cmd.Flags().StringVar(&q.Service, "service", "", "list only the incidents that affected this service")
	_ = cmd.RegisterFlagCompletionFunc("service", e.completeServices) // the flag was defined above
	return cmd
}

func incidentShowCmd(e *env) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:   "show [ID]",
		Short: "Show the cause, outages and timeline of an incident",
		Long: `Shows what failed, which services moved, how long each was down, what was lost, and what to do.
Without ID, shows the latest incident.`,
		Example: "  hanode incident show\n  hanode incident show I-20260314-031502-417 --all",
		Args:    atMostOne("ID"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			in, err := askIncident(ctx, e, optional(args))
			if err != nil {
				return err
			}
			return e.Print(in, func(w io.Writer) { ui.Incident(w, in, all, e.Screen()) })
		}),
	}
	cmd.Flags().BoolVar(&all, "all", false, "list all affected services instead of the first ten")
	return cmd
}

func askIncident(ctx context.Context, e *env, id string) (*api.Incident, error) {
	return askWith(ctx, e, func(b api.Backend, ctx context.Context) (*api.Incident, error) { return api.OpIncident.Get(ctx, b, id) })
}

func incidentAckCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{
		Use:   "ack [ID]",
		Short: "Acknowledge an incident and all of its alarms",
		Long: `Acknowledges an incident. Its notification is no longer repeated, and its failed-over alarms are
cleared. A new kind of critical alarm makes it ask for attention again. ID can be omitted if only one
incident in the status is not acknowledged.`,
		Example: "  hanode incident ack\n  hanode incident ack I-20260314-031502-417 --reason 'replacing the power supply'",
		Args:    atMostOne("ID"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			return e.carryOut(ctx, order{flags: o, command: strings.TrimSpace("hanode incident ack " + optional(args)), next: []string{"hanode status"},
				do: send(e, api.OpAckIncident, &api.IncidentAckRequest{ID: optional(args)})})
		}),
	}
	o.register(cmd, time.Minute)
	return cmd
}

func incidentExportCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "export [ID]",
		Short: "Print the report of an incident as Markdown",
		Long: `Prints a report with every affected service and the timeline, for a ticket or a postmortem. Times are
in UTC. Without ID, exports the latest incident.`,
		Example: "  hanode incident export I-20260314-031502-417 > report.md",
		Args:    atMostOne("ID"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			in, err := askIncident(ctx, e, optional(args))
			if err != nil {
				return err
			}
			s, err := askWith(ctx, e, func(b api.Backend, ctx context.Context) (*api.Status, error) {
				return b.Status(ctx, api.StatusQuery{Local: true})
			})
			if err != nil {
				return err
			}
			return e.Print(in, func(w io.Writer) { io.WriteString(w, incident.Markdown(s.Cluster.Name, in)) })
		}),
	}
}
