package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/hanode/hanode/internal/api"
)

var (
	jobRunning     = prometheus.NewDesc("hanode_job_running", "1 while a node of this site runs the drill or backup.", []string{"service", "kind", "name"}, nil)
	jobOverdue     = prometheus.NewDesc("hanode_job_overdue", "1 if the drill or backup has not succeeded for twice its interval.", []string{"service", "kind", "name"}, nil)
	jobFailed      = prometheus.NewDesc("hanode_job_failed", "1 if the last completed run of the drill or backup failed. Absent until a run has completed.", []string{"service", "kind", "name"}, nil)
	jobLastSuccess = prometheus.NewDesc("hanode_job_last_success_timestamp_seconds", "Start of the last successful run of the drill or backup. Absent until a run has succeeded.", []string{"service", "kind", "name"}, nil)
	jobDuration    = prometheus.NewDesc("hanode_job_last_success_duration_seconds", "Duration of the last successful run of the drill or backup.", []string{"service", "kind", "name"}, nil)
)

func jobFigures(f figures, v *api.Service) {
	for _, j := range v.Jobs {
		if j.Elsewhere {
			continue
		}
		f.gauge(jobRunning, yes(j.Running != nil), v.Name, j.Kind, j.Name)
		f.gauge(jobOverdue, yes(j.Overdue), v.Name, j.Kind, j.Name)
		if j.Failing || j.LastSuccess != nil {
			f.gauge(jobFailed, yes(j.Failing), v.Name, j.Kind, j.Name)
		}
		if s := j.LastSuccess; s != nil {
			f.gauge(jobLastSuccess, float64(s.Started.UnixMilli())/1000, v.Name, j.Kind, j.Name)
			f.gauge(jobDuration, s.Ended.Sub(s.Started.Time).Seconds(), v.Name, j.Kind, j.Name)
		}
	}
}
