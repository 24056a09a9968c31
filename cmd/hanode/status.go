package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/daemon/member"
)

// dataDir is the default state directory of a node.
const dataDir = "/var/lib/hanode"

type statusOptions struct {
	service string // "": all
	watch   bool
	local   bool
	every   time.Duration
	nagios  bool
	timeout time.Duration
	data    string
}

func statusCmd(e *env) *cobra.Command {
	var o statusOptions
	cmd := &cobra.Command{
		Use:   "status [SERVICE]",
		Short: "Show the state of the cluster or of one service",
		Long: `Shows the members, the services, and what would happen if an active node failed. If something is wrong,
the first line names the cause and says whether clients are served. Without a quorum or a running
daemon, the command shows the last known state, its age and what the cluster is waiting for, and exits
with status 4.

With SERVICE, other services and their alarms are omitted, and the exit status is 1 if that service
is down, or stopped at this site. A degraded service counts as running; use --nagios to distinguish
it from a protected one.`,
		Example:           "  hanode status\n  hanode status db --json\n  hanode status --watch",
		Args:              atMostOne("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			o.service = optional(args)
			return runStatus(ctx, e, o)
		}),
	}
	cmd.Flags().BoolVar(&o.watch, "watch", false, "refresh until interrupted")
	cmd.Flags().BoolVar(&o.local, "local", false, "show only what this node knows, without querying other members")
	cmd.Flags().BoolVar(&o.nagios, "nagios", false, "print one line and exit like a Nagios plugin: 0 OK, 1 WARNING, 2 CRITICAL, 3 unknown service")
	cmd.Flags().DurationVar(&o.every, "every", time.Second, "refresh interval for --watch")
	cmd.Flags().DurationVar(&o.timeout, "timeout", 5*time.Second, "consider the daemon unresponsive after this time")
	cmd.Flags().StringVar(&o.data, "data", dataDir, "state directory to read if the daemon is not responding")
	return cmd
}

func runStatus(ctx context.Context, e *env, o statusOptions) error {
	b, hangUp := e.daemon()
	defer hangUp()
	if o.nagios && o.watch {
		return api.Errorf(api.CodeUsage, "--nagios and --watch cannot be used together")
	}
	if o.nagios {
		return nagios(ctx, e, b, o)
	}
	if !o.watch {
		return statusOnce(ctx, e, b, o)
	}
	if o.every < 100*time.Millisecond {
		return api.Errorf(api.CodeUsage, "invalid --every %v: must be at least 100ms", o.every)
	}
	for {
		if e.Colour && !e.JSON {
			io.WriteString(e.Stdout, "\x1b[H\x1b[2J")
		}
		var quiet *cli.Quiet
		if err := statusOnce(ctx, e, b, o); err != nil && !errors.As(err, &quiet) {
			if ctx.Err() != nil {
				return nil
			}
			e.Fail(err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(o.every):
		}
		if !e.Colour && !e.JSON {
			fmt.Fprintln(e.Stdout)
		}
	}
}

func statusOnce(ctx context.Context, e *env, b api.Backend, o statusOptions) error {
	ask, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	s, err := b.Status(ask, api.StatusQuery{Local: o.local})
	if err != nil {
		return lastKnown(ctx, e, o, err)
	}
	if err := narrow(s, o.service); err != nil {
		return err
	}
	if len(s.Next) == 0 {
		s.Next = ui.NextFor(s)
	}
	if err := e.Print(s, func(w io.Writer) { ui.Status(w, s, e.Screen()) }); err != nil {
		return err
	}
	if !s.Cluster.Quorum && !o.local {
		return &cli.Quiet{Status: api.ExitUnreachable}
	}
	if v := s.Service(o.service); v != nil && (v.Protection == api.Down || v.State == api.StateStopped) {
		return &cli.Quiet{Status: api.ExitFailed}
	} else if v != nil && v.Protection == api.ProtectionUnknown && v.State != api.StateActive {
		return &cli.Quiet{Status: api.ExitUnreachable}
	}
	return nil
}

// narrow removes the other services and their alarms from a status. An empty name keeps all.
func narrow(s *api.Status, service string) error {
	if service == "" {
		return nil
	}
	v := s.Service(service)
	switch {
	case v == nil && (!s.Cluster.Quorum || s.Source == api.SourceLastKnown):
		return &api.Error{Code: api.CodeNoQuorum, What: "the state of " + service + " is unknown", Why: "this node has no record of that service and cannot query the cluster", Do: "hanode status"}
	case v == nil:
		return &api.Error{Code: api.CodeNotFound, What: "unknown service " + service, Do: "hanode status"}
	}
	s.Alarms = slices.DeleteFunc(s.Alarms, func(a api.Alarm) bool {
		owner, _, _ := strings.Cut(a.Object, "/")
		return owner != service && s.Service(owner) != nil && s.Member(a.Object) == nil
	})
	s.Incidents = slices.DeleteFunc(s.Incidents, func(in api.Incident) bool {
		hit := in.Object == service || slices.ContainsFunc(in.Unserved, func(u api.Unserved) bool { return u.Service == service })
		onlyServices := in.Cause == api.CauseService || !in.Active() && in.Affected > 0 && in.Affected == len(in.Unserved)
		return onlyServices && !hit && !slices.ContainsFunc(s.Alarms, func(a api.Alarm) bool { return a.Incident == in.ID })
	})
	s.Services, s.Next = api.List[api.Service]{*v}, nil
	if s.Headline != nil {
		headline := incident.Headline(s)
		s.Headline = &headline
	}
	return nil
}

// lastKnown shows what the daemon left, when it does not answer.
func lastKnown(ctx context.Context, e *env, o statusOptions, cause error) error {
	if ctx.Err() != nil || e.pass != "" {
		return cause
	}
	code := api.AsError(cause).Code
	if code != api.CodeUnreachable && code != api.CodeTimeout {
		return cause
	}
	if err := member.CheckRemoved(o.data); err != nil && !e.JSON { // scripts still get the last known state
		return &api.Error{Code: api.CodeUnreachable, What: err.Error()}
	}
	s, err := api.LoadLastStatus(o.data, e.Now())
	if err != nil {
		return whyNoState(cause, err, o)
	}
	if err := narrow(s, o.service); err != nil {
		return err
	}
	said := api.AsError(cause)
	if code == api.CodeTimeout {
		said = &api.Error{Code: api.CodeUnreachable, What: "the daemon did not respond within " + o.timeout.String(), Why: "it is hung or overloaded"}
	}
	s.Next = ui.NextFor(s)
	if !e.JSON {
		ui.Error(e.Stderr, &api.Error{What: said.What, Why: said.Why}, e.Side())
	}
	if err := e.Print(s.Unconfirmed(), func(w io.Writer) { ui.Status(w, s, e.Screen()) }); err != nil {
		return err
	}
	return &cli.Quiet{Status: api.ExitUnreachable}
}

func whyNoState(cause, err error, o statusOptions) error {
	e := *api.AsError(cause)
	e.Code = api.CodeUnreachable
	if errors.Is(err, os.ErrNotExist) {
		e.Why += fmt.Sprintf("; no saved state was found in %s", o.data)
		if _, statErr := os.Stat(o.data); errors.Is(statErr, os.ErrNotExist) {
			e.Do = "run hanode init or hanode join if this machine is not a member yet; otherwise run systemctl start hanode"
		}
		return &e
	}
	e.Why += "; " + err.Error()
	return &e
}

// nagios prints one line whatever happens: a plug-in that says nothing is taken for well by some.
func nagios(ctx context.Context, e *env, b api.Backend, o statusOptions) error {
	ask, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	s, err := b.Status(ask, api.StatusQuery{Local: o.local})
	if err != nil {
		cause := api.AsError(err)
		if s, err = api.LoadLastStatus(o.data, e.Now()); err != nil {
			fmt.Fprintf(e.Stdout, "HANODE CRITICAL - %s\n", cause.What)
			return &cli.Quiet{Status: 2}
		}
	}
	if err := narrow(s, o.service); err != nil && api.AsError(err).Code == api.CodeNotFound {
		fmt.Fprintf(e.Stdout, "HANODE UNKNOWN - %s\n", api.AsError(err).What)
		return &cli.Quiet{Status: 3}
	}
	line, code := ui.Nagios(s)
	fmt.Fprintln(e.Stdout, line)
	if code == 0 {
		return nil
	}
	return &cli.Quiet{Status: code}
}
