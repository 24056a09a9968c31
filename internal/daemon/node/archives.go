package node

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/hanode/hanode/internal/api"
)

func (n *Node) keepArchives(ctx context.Context) error {
	w := n.data()
	if n.simulated() {
		w.EmbedRecorder = n.cfg.Simulation.EmbedRecorder
	}
	n.archives.Repair = n.operator.Points.Repair
	n.archives.Run(ctx, w, n.root)
	return nil
}

var (
	byService = []string{"service"}

	rewindRecording = prometheus.NewDesc("hanode_rewind_recording", "1 if this node is recording restore points of the service. Reported only on nodes that keep an archive.", byService, nil)
	rewindLag       = prometheus.NewDesc("hanode_rewind_lag_seconds", "How far this node's archive is behind the service. Not reported while that is unknown.", byService, nil)
	rewindEarliest  = prometheus.NewDesc("hanode_rewind_earliest_timestamp_seconds", "Time of the earliest restore point on this node.", byService, nil)
	rewindMirror    = prometheus.NewDesc("hanode_rewind_mirror_bytes", "Disk space of the archive's copy of the volumes.", byService, nil)
	rewindHistory   = prometheus.NewDesc("hanode_rewind_history_bytes", "Disk space of overwritten and deleted data in the archive.", byService, nil)
	rewindLimit     = prometheus.NewDesc("hanode_rewind_history_limit_bytes", "Effective max_size of the archive.", byService, nil)
)

func (n *Node) archiveFigures(f figures, v *api.Service) {
	for _, a := range v.Archives {
		if a.Node != n.dir.Identity.Name {
			continue
		}
		f.gauge(rewindRecording, yes(a.State == api.ArchiveRecording), v.Name)
		if a.State == api.ArchiveUnknown {
			continue
		}
		if a.LagMs >= 0 {
			f.gauge(rewindLag, a.LagMs.D().Seconds(), v.Name)
		}
		if !a.Earliest.IsZero() {
			f.gauge(rewindEarliest, float64(a.Earliest.Unix()), v.Name)
		}
		f.gauge(rewindMirror, float64(a.MirrorBytes), v.Name)
		f.gauge(rewindHistory, float64(a.HistoryBytes), v.Name)
		f.gauge(rewindLimit, float64(a.MaxBytes), v.Name)
	}
}
