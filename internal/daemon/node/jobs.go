package node

import (
	"context"
	"strings"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/daemon/jobs"
	"github.com/hanode/hanode/internal/daemon/status"
)

func (n *Node) keepJobs(ctx context.Context) error {
	n.operator.Jobs.KeepJobs(ctx, n.root, n.watchJobs)
	return nil
}

// watchJobs raises and clears the alarms of all drills and backups.
func (n *Node) watchJobs(all []status.Job) {
	look := n.look()
	for i := range all {
		j := &all[i]
		if !j.Ours {
			continue
		}
		key := jobs.Key{Service: j.Service.Name, Kind: j.Kind, Name: j.Name}
		object := strings.TrimSuffix(key.Service+"/"+string(key.Kind)+"/"+key.Name, "/")
		if f := j.Record.LastFailure; f != nil {
			look.raise(alarm.JobFailed, object, key, f.Node, f.Reason, key.ShowCommand(f.ID), key.RunCommand())
		}
		if j.Overdue {
			since := "it has never succeeded at this site"
			if s := j.Record.LastSuccess; s != nil {
				since = "the last success was at " + time.UnixMilli(s.Started).UTC().Format("2006-01-02 15:04 UTC")
			}
			look.raise(alarm.JobOverdue, object, key, since, key.RunCommand())
		}
	}
	look.clearOthers(alarm.JobFailed, alarm.JobOverdue)
}
