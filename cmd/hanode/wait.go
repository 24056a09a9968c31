package main

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

type waitOptions struct {
	goal    string
	timeout time.Duration
}

func waitCmd(e *env) *cobra.Command {
	var o waitOptions
	cmd := &cobra.Command{
		Use:   "wait SERVICE --for STATE",
		Short: "Wait until a service is active, in sync or protected",
		Long: `Waits until a service reaches one of the following states, and reports the progress of any
resynchronization. The exit status is 5 if --timeout expires first.

  active             the service is running at this site
  locally-protected  it would survive the loss of its active node
  in-sync            the same, ignoring full volumes, approvals and the failover limit
  remote-in-sync     a replica at the remote site is within max_lag and could take over
  protected          it is locally-protected and, if it has a remote site, remote-in-sync`,
		Example:           "  hanode wait db --for in-sync --timeout 10m && hanode failback db --yes\n  hanode wait db --for remote-in-sync --timeout 12h",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runWait(ctx, e, args[0], o) }),
	}
	cmd.Flags().StringVar(&o.goal, "for", api.WaitActive, "`STATE` to wait for: "+strings.Join(api.WaitGoals, ", "))
	cli.Alias(cmd.Flags(), "for", "state")
	cmd.Flags().DurationVar(&o.timeout, "timeout", 10*time.Minute, "maximum time to wait")
	_ = cmd.RegisterFlagCompletionFunc("for", cobra.FixedCompletions(api.WaitGoals, cobra.ShellCompDirectiveNoFileComp)) // defined above
	return cmd
}

func runWait(ctx context.Context, e *env, service string, o waitOptions) error {
	if !slices.Contains(api.WaitGoals, o.goal) {
		return api.Errorf(api.CodeUsage, "invalid --for %s: must be one of %s", o.goal, strings.Join(api.WaitGoals, ", "))
	}
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	var mu sync.Mutex
	last, show := "", e.Progress()
	progress := func(s api.Step) {
		mu.Lock()
		defer mu.Unlock()
		if last == "" {
			show(api.Step{Text: "waiting up to " + ui.Span(o.timeout) + " for " + service + " to become " + o.goal})
		}
		last = s.Text
		show(s)
	}
	var watcher sync.WaitGroup
	watcher.Go(func() { reportCatchUp(ctx, b, service, o.goal, progress) })
	out, err := api.OpWait.Call(ctx, b, api.WaitRequest{Service: service, For: o.goal}, progress)
	cancel()
	watcher.Wait()
	if errors.Is(err, context.DeadlineExceeded) {
		return &api.Error{Code: api.CodeTimeout, What: service + " did not become " + o.goal + " within " + o.timeout.String(), Why: last, Do: "hanode explain " + service}
	}
	if err != nil {
		return err
	}
	if len(out.Next) == 0 {
		out.Next = []string{"hanode status"}
	}
	return e.Print(out, func(w io.Writer) {
		ui.Outcome(w, out, e.Screen())
		e.Next(out.Next...)
	})
}

// The progress of a resynchronization is first shown after a second, and then less and less often.
const firstReport, slowestReport = time.Second, 10 * time.Second

// reportCatchUp reports how far the replicas of a service have caught up, until ctx ends.
func reportCatchUp(ctx context.Context, b api.Backend, service, goal string, progress api.Progress) {
	var previous []string
	for pause := firstReport; ; pause = min(2*pause, slowestReport) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		st, err := b.Status(ctx, api.StatusQuery{})
		if err != nil || st.Service(service) == nil {
			continue // the wait itself reports what is wrong
		}
		lines := catchUpLines(st.Service(service), goal)
		for _, line := range lines {
			if !slices.Contains(previous, line) {
				progress(api.Step{Text: line})
			}
		}
		previous = lines
	}
}

// catchUpLines describes the replicas that are not in sync yet.
func catchUpLines(s *api.Service, goal string) (lines []string) {
	for _, v := range s.Volumes {
		for _, c := range v.Copies {
			if c.State == "resync" || c.State == "behind" {
				lines = append(lines, s.Name+"/"+v.Name+" on "+c.Member+" is "+replicaState(c))
			}
		}
	}
	if r := s.Remote; r != nil && r.State != api.RemoteInSync && r.Text != "" && (goal == api.WaitProtected || goal == api.WaitRemoteInSync) {
		lines = append(lines, r.Text)
	}
	return lines
}
