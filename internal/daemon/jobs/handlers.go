package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication/delta"
)

// DrillRun runs a drill on the best node, and waits for its result.
func (b *Runner) DrillRun(ctx context.Context, r api.DrillRequest, p api.Progress) (*api.Outcome, error) {
	if len(r.From) > 0 {
		r.Node = cmp.Or(r.Node, b.Self)
	}
	return b.runSomewhere(ctx, request{Key: Key{Service: r.Service, Kind: cluster.JobDrill}, from: r.From}, r.JobRequest, p, func(c *api.Client, node string) (*api.Outcome, error) {
		r.Node = node
		return api.OpDrillRun.Call(ctx, c, r, p)
	})
}

// VolumeBackup runs a backup on the best node, and waits for its result.
func (b *Runner) VolumeBackup(ctx context.Context, r api.VolumeBackupRequest, p api.Progress) (*api.Outcome, error) {
	return b.runSomewhere(ctx, request{Key: Key{r.Service, cluster.JobBackup, r.Name}}, r.JobRequest, p, func(c *api.Client, node string) (*api.Outcome, error) {
		r.Node = node
		return api.OpVolumeBackup.Call(ctx, c, r, p)
	})
}

// runSomewhere offers a job to one node after another, until one does not refuse it.
func (b *Runner) runSomewhere(ctx context.Context, q request, r api.JobRequest, p api.Progress, forward func(*api.Client, string) (*api.Outcome, error)) (*api.Outcome, error) {
	if err := b.Commits.CheckBase(ctx, r.Order); err != nil {
		return nil, err
	}
	nodes, err := b.candidates(q.Key, r.Node)
	if err == nil {
		err = checkIdle(q.Key, b.recordOf(q.Key))
	}
	if err != nil {
		return nil, err
	}
	var refusals []*api.Error
	for _, node := range nodes {
		var out *api.Outcome
		if node == b.Self {
			out, err = b.runHere(ctx, q, r, p)
		} else if c, unreachable := b.Peers.Peer(node); unreachable != nil || r.Via != "" {
			err = commit.Refused(node+" cannot run the "+q.Key.String(), "it is unreachable", "hanode status")
		} else {
			out, err = forward(c, node)
			c.Close()
		}
		var e *api.Error
		if !errors.As(err, &e) || !slices.Contains([]api.Code{api.CodeRefused, api.CodeNotFound, api.CodeUsage}, e.Code) {
			return out, err
		}
		if refusals = append(refusals, e); len(refusals) < len(nodes) {
			commit.TellStep(p, "skipping %s: %s", node, cmp.Or(e.Why, e.What))
		}
	}
	if len(refusals) == 1 || !slices.ContainsFunc(refusals, func(e *api.Error) bool { return e.Code == api.CodeRefused }) {
		return nil, refusals[0]
	}
	var why []string
	for i, e := range refusals {
		why = append(why, nodes[i]+": "+cmp.Or(e.Why, e.What))
	}
	return nil, commit.Refused("no node can run the "+q.Key.String(), strings.Join(why, "; "), refusals[0].Do)
}

// candidates returns the nodes that may run a job: standbys first, starting with this node.
func (b *Runner) candidates(key Key, chosen string) ([]string, error) {
	sv := b.compiled().Service(key.Service)
	if sv == nil {
		return nil, api.NoService(key.Service)
	}
	nodes := slices.Clone(sv.Nodes)
	if key.Kind == cluster.JobBackup {
		block := sv.Backup(key.Name)
		if block == nil {
			return nil, noBackup(sv, key.Name)
		}
		if nodes = status.JobNodes(sv, block.Nodes); len(nodes) == 0 {
			return nil, commit.Refused("the "+key.String()+" runs at the other site", "", "run the command on "+strings.Join(block.Nodes, " or "))
		}
	} else if sv.Drill != nil && chosen == "" && len(status.JobNodes(sv, sv.Drill.Nodes)) > 0 {
		nodes = status.JobNodes(sv, sv.Drill.Nodes)
	}
	if chosen != "" {
		if !slices.Contains(nodes, chosen) {
			return nil, &api.Error{Code: api.CodeUsage, What: fmt.Sprintf("%.64q is not a node of this site that can run the %s", chosen, key),
				Do: "choose " + strings.Join(nodes, " or ") + " with --node; to use the other site, run the command there"}
		}
		return []string{chosen}, nil
	}
	tenant := b.Cluster.Snapshot().Tenant(key.Service)
	rank := func(node string) int { return map[string]int{b.Self: -1, tenant.Name(): 1}[node] }
	slices.SortStableFunc(nodes, func(x, y string) int { return rank(x) - rank(y) })
	return nodes, nil
}

func noBackup(sv *cluster.ServiceSpec, name string) error {
	var names []string
	for i := range sv.Backups {
		names = append(names, sv.Backups[i].Name)
	}
	e := &api.Error{Code: api.CodeNotFound, What: fmt.Sprintf("%s has no backup block named %.64q", sv.Name, name), Do: "add one with hanode spec edit"}
	if len(names) > 0 {
		e.Do = "choose " + strings.Join(names, " or ")
	}
	return e
}

func (b *Runner) runHere(ctx context.Context, q request, r api.JobRequest, p api.Progress) (*api.Outcome, error) {
	q.who = cmp.Or(r.Who, "unknown user")
	if err := checkSources(b.compiled().Service(q.Service), q.from, b.Self); err != nil {
		return nil, err
	}
	if when := strings.TrimSpace(r.When); when != "" && !strings.EqualFold(when, "now") {
		point, err := b.Points.ResolvePoint(ctx, api.PointQuery{Service: q.Service, When: when, Timezone: r.Timezone})
		if err != nil {
			return nil, err
		}
		q.point = &point
	}
	if r.Plan {
		return b.plan(ctx, q)
	}
	run, err := b.start(ctx, q)
	if err != nil {
		return nil, err
	}
	commit.TellStep(p, "started run %s of the %s on %s", run.id, q.Key, b.Self)
	for {
		select {
		case text := <-run.steps:
			commit.TellStep(p, "%s", text)
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-run.done:
			return outcomeOf(run)
		}
	}
}

func checkSources(sv *cluster.ServiceSpec, from map[string]string, node string) error {
	for _, volume := range slices.Sorted(maps.Keys(from)) {
		if sv == nil || !slices.ContainsFunc(sv.Volumes, func(v cluster.VolumeSpec) bool { return v.Name == volume }) {
			return &api.Error{Code: api.CodeNotFound, What: fmt.Sprintf("the service has no volume named %.64q", volume), Do: "hanode volume list"}
		}
		if st, err := os.Stat(from[volume]); err != nil || !st.IsDir() || !filepath.IsAbs(from[volume]) {
			return &api.Error{Code: api.CodeUsage, What: fmt.Sprintf("%.200q is not the absolute path of a directory on %s", from[volume], node), Do: "restore the backup into a directory on that node"}
		}
	}
	return nil
}

func (b *Runner) plan(ctx context.Context, q request) (*api.Outcome, error) {
	if _, err := b.prepare(ctx, q); err != nil {
		return nil, err
	}
	text := "run the " + q.Key.String() + " on " + b.Self
	if q.point != nil {
		text += ", at the restore point " + delta.FormatTime(q.point.Time)
	}
	return b.oneStep(q.Service, text), nil
}

func (b *Runner) oneStep(service, text string) *api.Outcome {
	return &api.Outcome{Service: service, Plan: b.Commits.Based(&api.Plan{Order: text, Steps: []api.Step{{N: 1, Of: 1, Text: text}}, Risk: api.NoReplicaAffected})}
}

func outcomeOf(r *run) (*api.Outcome, error) {
	report := &r.report
	if report.Result != api.JobSucceeded {
		verb := map[string]string{api.JobFailed: "failed", api.JobInterrupted: "was interrupted"}[report.Result]
		return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("the %s %s on %s", r.key, verb, report.Node), Why: report.Reason, Do: r.key.ShowCommand(r.id)}
	}
	text := fmt.Sprintf("the %s succeeded on %s", r.key, report.Node)
	if !report.Point.IsZero() {
		text += ", at the restore point " + delta.FormatTime(report.Point.Time)
	}
	if r.onActive {
		text += ". " + report.Node + " is the active node, so no standby was tested"
	}
	return &api.Outcome{Service: r.Service, Text: text, Job: report, OutageMs: api.NotKnown, ReadyMs: api.NotKnown, TookMs: api.Ms(report.Ended.Sub(report.Started.Time)),
		Next: []string{r.key.ShowCommand(r.id)}}, nil
}

// DrillStop stops a running drill or backup, and waits until its processes are gone.
func (b *Runner) DrillStop(ctx context.Context, r api.JobStopRequest) (*api.Outcome, error) {
	key := Key{Service: r.Service, Kind: cluster.JobDrill}
	if r.Backup != "" {
		key.Kind, key.Name = cluster.JobBackup, r.Backup
	}
	if run := b.runOf(key); run != nil {
		if r.Plan {
			return b.oneStep(r.Service, "stop the "+key.String()+" on "+b.Self), nil
		}
		run.cancel(interruption{reason: "stopped by " + r.Who})
		select {
		case <-run.done:
			return &api.Outcome{Service: r.Service, Text: "the " + key.String() + " was stopped on " + b.Self, OutageMs: api.NotKnown, ReadyMs: api.NotKnown, Next: []string{key.ShowCommand(run.id)}}, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	sv := b.compiled().Service(r.Service)
	switch {
	case sv == nil:
		return nil, api.NoService(r.Service)
	case r.Backup != "" && sv.Backup(r.Backup) == nil:
		return nil, noBackup(sv, r.Backup)
	case r.Via == "":
		for _, out := range peers.AskNodes(ctx, b.Peers, backupGrace+2*askWithin, b.Peers.OtherNames(), func(ctx context.Context, c *api.Client) (*api.Outcome, error) { return api.OpDrillStop.Get(ctx, c, r) }) {
			return out, nil
		}
	}
	if record := b.recordOf(key); record != nil && record.Running != nil && r.Via == "" {
		return nil, &api.Error{Code: api.CodeUnreachable, What: "cannot stop the " + key.String(), Why: record.Running.Node + " did not respond", Do: "hanode status"}
	}
	return nil, &api.Error{Code: api.CodeNotFound, What: "the " + key.String() + " is not running at this site", Do: key.ShowCommand("")}
}

// JobReports collects the reports of all nodes of this site.
func (b *Runner) JobReports(ctx context.Context, q api.JobQuery) (*api.JobReports, error) {
	if q.Limit <= 0 {
		q.Limit = cluster.MaxJobReports
	}
	q.Limit = min(q.Limit, 1000)
	out := &api.JobReports{Reports: b.reports.list(q)}
	if q.Local {
		return out, nil
	}
	var others []string
	c := b.Cluster.Snapshot()
	for _, m := range c.State().Members {
		if m.Role == cluster.RoleNode && !m.Removed && m.No != c.Self() {
			others = append(others, m.Name)
		}
	}
	q.Local = true
	answers := peers.AskNodes(ctx, b.Peers, 5*time.Second, others, func(ctx context.Context, c *api.Client) (*api.JobReports, error) {
		return api.OpJobReports.Get(ctx, c, q)
	})
	for _, name := range others {
		if a := answers[name]; a != nil {
			out.Reports = append(out.Reports, a.Reports...)
		} else {
			out.Missing = append(out.Missing, name)
		}
	}
	if len(out.Reports) == 0 && q.Service != "" && b.compiled().Service(q.Service) == nil {
		return nil, api.NoService(q.Service)
	}
	out.Reports = newestFirst(out.Reports, q.Limit)
	return out, nil
}
