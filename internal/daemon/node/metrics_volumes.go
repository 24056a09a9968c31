package node

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication/server"
)

// What is measured of volumes. Copies are of a whole service: its volumes have one stream.
var (
	byMember = []string{"service", "member"}
	byVolume = []string{"service", "volume"}

	volumeInSync   = prometheus.NewDesc("hanode_volume_in_sync", "1 if the member's replica is in the in-sync set, even if the member is down.", byMember, nil)
	volumePosition = prometheus.NewDesc("hanode_volume_position", "Sequence number of the latest operation in this node's replica.", []string{"service"}, nil)
	volumeLagOps   = prometheus.NewDesc("hanode_volume_lag_operations", "Number of operations by which the member's replica is behind, as seen by the active node.", byMember, nil)
	volumeLagBytes = prometheus.NewDesc("hanode_volume_lag_bytes", "Number of bytes by which the member's replica is behind.", byMember, nil)
	volumeLagAge   = prometheus.NewDesc("hanode_volume_lag_seconds", "Age of the oldest operation that is missing from the member's replica. For a replica at a remote site, this is a lower bound on its lag.", byMember, nil)
	volumeDone     = prometheus.NewDesc("hanode_volume_resync_done_bytes", "Bytes compared so far by the resync of this node's replica. Reported only during a resync.", byMember, nil)
	volumeTotal    = prometheus.NewDesc("hanode_volume_resync_total_bytes", "Total bytes to compare in the resync of this node's replica. Reported only during a resync.", byMember, nil)
	volumeBytes    = prometheus.NewDesc("hanode_volume_written_bytes_total", "Bytes written to the volume on this node since its volume server started.", byVolume, nil)
	volumeOps      = prometheus.NewDesc("hanode_volume_operations_total", "Operations that modified the volume on this node since its volume server started.", byVolume, nil)
	volumeAcks     = prometheus.NewDesc("hanode_volume_ack_seconds", "Time that operations waited for the acknowledgement required by the volume's replication mode.", byVolume, nil)
	volumeSyncs    = prometheus.NewDesc("hanode_volume_sync_seconds", "Duration of fsync and other calls that make writes durable.", byVolume, nil)
)

// volumeFigures tells of the copy here, and on the active of those that follow it.
func (n *Node) volumeFigures(f figures, s *api.Service) {
	if len(s.Volumes) == 0 {
		return
	}
	for _, c := range s.Volumes[0].Copies {
		if !s.Provisional {
			f.gauge(volumeInSync, yes(slices.Contains(s.InSync, c.Member)), s.Name, c.Member)
		}
	}
	for _, one := range n.list() {
		if one.Name != s.Name || one.vol == nil {
			continue
		}
		if st, age, why := one.vol.Status(); why == "" && age < 5*time.Second { // older ones are of a server that is gone
			names := map[cluster.MemberNo]string{st.Own.Member: n.dir.Identity.Name}
			for _, r := range slices.Concat(st.Replicas, st.Remotes) {
				names[r.Member] = one.vol.MemberName(r.Member)
			}
			f.copies(s.Name, &st, names)
		}
	}
}

func (f figures) copies(service string, st *server.Status, names map[cluster.MemberNo]string) {
	f.gauge(volumePosition, float64(st.Pos.Seq), service)
	if p := st.Own.Resync; p != nil {
		self := names[st.Own.Member]
		f.gauge(volumeDone, float64(p.DoneBytes), service, self)
		f.gauge(volumeTotal, float64(p.TotalBytes), service, self)
	}
	for _, r := range slices.Concat(st.Replicas, st.Remotes) {
		m := names[r.Member]
		f.gauge(volumeLagOps, float64(r.LagOps), service, m)
		f.gauge(volumeLagBytes, float64(r.LagBytes), service, m)
		f.gauge(volumeLagAge, (time.Duration(r.LagMs) * time.Millisecond).Seconds(), service, m)
	}
	for i := range st.Volumes {
		v := &st.Volumes[i]
		f.count(volumeBytes, v.WriteBytes, service, v.Name)
		f.count(volumeOps, v.Ops, service, v.Name)
		f <- timesMetric(volumeAcks, v.Acks, service, v.Name)
		f <- timesMetric(volumeSyncs, v.Syncs, service, v.Name)
	}
}

// leastBucket leaves out bounds below 16 µs: nothing crosses a network in less.
const leastBucket = 4

func timesMetric(d *prometheus.Desc, t server.Times, labels ...string) prometheus.Metric {
	upTo := map[float64]uint64{}
	all := uint64(0)
	for i, k := range t.Counts {
		all += k
		if i >= leastBucket && i < len(t.Counts)-1 {
			upTo[float64(uint64(1)<<i)/1e6] = all
		}
	}
	return prometheus.MustNewConstHistogram(d, all, float64(t.SumUs)/1e6, upTo, labels...)
}

// What is measured of regions: whether the next failure would lose something, and how old what is held is.
var (
	regionWhole = prometheus.NewDesc("hanode_region_protected", "1 if a standby has every acknowledged checkpoint of the memory region.", []string{"service", "region"}, nil)
	regionAge   = prometheus.NewDesc("hanode_region_age_seconds", "Time since the latest checkpoint of the memory region completed on this node.", []string{"service", "region"}, nil)
	regionSize  = prometheus.NewDesc("hanode_region_bytes", "Size of the latest image of the memory region on this node.", []string{"service", "region"}, nil)
)

func (f figures) regions(v *api.Service) {
	for _, g := range v.Regions {
		f.gauge(regionWhole, yes(g.State == "all"), v.Name, g.Name)
		f.gauge(regionSize, float64(g.SizeBytes), v.Name, g.Name)
		if g.AgeMs >= 0 {
			f.gauge(regionAge, g.AgeMs.D().Seconds(), v.Name, g.Name)
		}
	}
}

// What the files of a service cost on the network, and what compression saves of it. Both begin anew with the volume server.
var (
	streamSent = prometheus.NewDesc("hanode_stream_sent_bytes_total", "Bytes that this node sent to other replicas of the service's volumes, before compression.", []string{"service"}, nil)
	streamWire = prometheus.NewDesc("hanode_stream_wire_bytes_total", "Bytes that this node sent to other replicas of the service's volumes, after compression and excluding TLS overhead.", []string{"service"}, nil)
)

func (f figures) stream(s *hosted) {
	if s.vol == nil {
		return
	}
	st, _, _ := s.vol.Status()
	if len(st.Volumes) == 0 {
		return // memory alone, or not asked yet
	}
	f.count(streamSent, st.SentBytes, s.Name)
	f.count(streamWire, st.WireBytes, s.Name)
}
