package ui

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

func TestStatusShowsRestorePointsAndJobs(t *testing.T) {
	now := time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)
	ago := func(d time.Duration) api.Time { return api.At(now.Add(-d)) }
	recording := func(node string, d time.Duration) api.Archive {
		return api.Archive{Node: node, State: api.ArchiveRecording, Earliest: ago(d)}
	}
	unknown := api.Archive{Node: "b", State: api.ArchiveUnknown, Why: "it is unreachable"}
	good := &api.JobRun{Node: "b", Result: api.JobSucceeded, Ended: ago(3 * time.Hour)}
	bad := &api.JobRun{Node: "b", Result: api.JobFailed, Reason: "exit status 1\x1b[2J", Ended: ago(5 * time.Minute)}
	for _, c := range []struct {
		archives  []api.Archive
		job       api.Job
		want      string
		attention bool
	}{
		{archives: []api.Archive{recording("a", time.Hour), recording("b", 24*time.Hour)}, want: "rewind earliest restore point 2026-03-01 12:00:00 UTC (24 h ago), on b"},
		{archives: []api.Archive{recording("a", time.Hour), unknown}, attention: true, want: "on a the state of the archive on b is unknown: it is unreachable"},
		{archives: []api.Archive{unknown}, attention: true, want: "rewind restore points are unknown"},
		{archives: []api.Archive{{Node: "a", State: api.ArchiveSyncing}}, attention: true, want: "no restore points yet the archive on a is not recording (syncing)"},
		{job: api.Job{Kind: api.JobDrill, Last: good, LastSuccess: good, Next: ago(-time.Hour)}, want: "drill succeeded 3 h ago on b; next run 13:00"},
		{job: api.Job{Kind: api.JobDrill}, want: "drill has not run yet"},
		{job: api.Job{Kind: api.JobDrill, Elsewhere: true}, want: "drill runs at the other site"},
		{job: api.Job{Kind: api.JobDrill, Running: &api.JobRun{Node: "b", Started: ago(time.Minute)}}, want: "drill running on b since 11:59:00"},
		{job: api.Job{Kind: api.JobBackup, Name: "offsite", Last: bad, LastSuccess: good, Failing: true, Overdue: true}, attention: true,
			want: "backup offsite: OVERDUE; FAILED 5 min ago on b (exit status 1?[2J); last success 3 h ago"},
		{job: api.Job{Kind: api.JobDrill, Last: bad, Failing: true}, attention: true, want: "it has never succeeded"},
	} {
		s := apitest.Healthy()
		s.At = api.At(now)
		healthy := s.Services[0]
		s.Services[0].Archives = c.archives
		if c.job.Kind != "" {
			s.Services[0].Jobs = []api.Job{c.job}
		}
		shown := func() bool {
			var b strings.Builder
			Status(&b, &s, Options{Now: now})
			return strings.Contains(strings.Join(strings.Fields(b.String()), " "), c.want)
		}
		if !shown() {
			t.Errorf("the status does not say %q", c.want)
		}
		for i := range 2 * manyWell {
			healthy.Name = fmt.Sprint("s", i)
			s.Services = append(s.Services, healthy)
		}
		if shown() != c.attention {
			t.Errorf("among many services, %q is shown: %v", c.want, !c.attention)
		}
	}
}
