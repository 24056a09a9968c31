package node

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/operate"
)

// metrics are the figures for Prometheus. What counts is counted as it happens; everything else is read when it is asked for.
type metrics struct {
	registry *prometheus.Registry
	renew    prometheus.Histogram
	moves    *prometheus.CounterVec
}

// Those that are read. Each has a reason: an alert, or a graph that an operator looks at after a bad night.
var (
	nodeInfo         = prometheus.NewDesc("hanode_info", "Always 1.", []string{"version", "node", "cluster", "profile"}, nil)
	serviceRole      = prometheus.NewDesc("hanode_service_role", "1 for the role that this node has for the service: active, standby or none.", []string{"service", "role"}, nil)
	serviceProtected = prometheus.NewDesc("hanode_service_protected", "1 if the service survives the next failure by itself, 0.5 if it serves and would not, 0 if nobody serves.", []string{"service"}, nil)
	serviceEpoch     = prometheus.NewDesc("hanode_service_epoch", "Epoch of the service, as this node knows it.", []string{"service"}, nil)
	leaseLength      = prometheus.NewDesc("hanode_lease_seconds", "Length of a lease of the profile in force.", nil, nil)
	leaseRemaining   = prometheus.NewDesc("hanode_lease_remaining_seconds", "Rest of the lease that this node holds.", []string{"service"}, nil)
	raftLeads        = prometheus.NewDesc("hanode_raft_leader", "1 if this node leads the group.", nil, nil)
	raftTerm         = prometheus.NewDesc("hanode_raft_term", "Term of the group; it grows with every election.", nil, nil)
	raftCommit       = prometheus.NewDesc("hanode_raft_commit_index", "Newest entry of the log that is committed, as this node knows it.", nil, nil)
	raftApplied      = prometheus.NewDesc("hanode_raft_applied_index", "Newest entry of the log that was applied here.", nil, nil)
	raftFsync        = prometheus.NewDesc("hanode_raft_fsync_p99_seconds", "p99 of the last 512 writes to the log, each made durable.", nil, nil)
	loopLate         = prometheus.NewDesc("hanode_lateness_p999_seconds", "p99.9 of how late the timer of the deciding loop rang in the last 5 minutes.", nil, nil)
	memberUp         = prometheus.NewDesc("hanode_member_up", "1 if this node hears the member.", []string{"member", "role"}, nil)
	linkUp           = prometheus.NewDesc("hanode_link_up", "1 if the path to the member works in both directions.", []string{"member", "address", "from"}, nil)
	linkRTT          = prometheus.NewDesc("hanode_link_rtt_seconds", "Smoothed round trip on the path.", []string{"member", "address", "from"}, nil)
	gatePackets      = prometheus.NewDesc("hanode_gate_packets_total", "Packets that the kernel's gate has seen, by what became of them.", []string{"what"}, nil)
	alarmsNow        = prometheus.NewDesc("hanode_alarms", "Alarms that stand on this node.", []string{"severity"}, nil)
	quorumNow        = prometheus.NewDesc("hanode_quorum", "1 if the voters that this node hears are a majority.", nil, nil)
	framesDropped    = prometheus.NewDesc("hanode_frames_dropped_total", "Frames that were dropped because the deciding loop did not take them in time.", nil, nil)
	connections      = prometheus.NewDesc("hanode_connections", "TCP connections of clients with the service's addresses: those here if this node is active, else those that the active has told.", []string{"service"}, nil)
	connectionsTold  = prometheus.NewDesc("hanode_connections_told_total", "Clients that this node has told after a takeover that their connection is gone.", nil, nil)
	framesMalformed  = prometheus.NewDesc("hanode_frames_malformed_total", "Frames of members that could not be read.", nil, nil)
)

// figures is where those that are read go.
type figures chan<- prometheus.Metric

func (f figures) gauge(d *prometheus.Desc, v float64, labels ...string) {
	f <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
}

func (f figures) count(d *prometheus.Desc, v uint64, labels ...string) {
	f <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
}

func yes(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func newMetrics(n *Node) *metrics {
	m := &metrics{registry: prometheus.NewRegistry(),
		renew: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "hanode_renew_round_trip_seconds", Help: "Time from the sending of a renewal to a voter's answer.",
			Buckets: []float64{.0002, .0005, .001, .002, .005, .01, .025, .05, .1, .25}}),
		moves: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "hanode_service_moves_total", Help: "Grants of the service since this daemon started, by kind: failover, switchover, failback, start, return."},
			[]string{"service", "kind"})}
	m.registry.MustRegister(m.renew, m.moves, reader{n})
	return m
}

// granted counts a move that the log has told. It runs on the loop.
func (m *metrics) granted(service string, cmd *state.Command, o state.Outcome) {
	if cmd.Grant != nil && o.Result == lock.Accepted && cmd.Decision != nil {
		m.moves.WithLabelValues(service, cmd.Decision.Kind).Inc()
	}
}

// links are the paths to a member. Members with unequal numbers of links have several paths to one address.
func (f figures) links(m api.Member) {
	for _, l := range m.Links {
		f.gauge(linkUp, yes(l.State == "up"), m.Name, l.Address, l.From)
		f.gauge(linkRTT, l.RTTMs.D().Seconds(), m.Name, l.Address, l.From)
	}
}

// reader answers with the figures of now.
type reader struct{ n *Node }

func (reader) Describe(ch chan<- *prometheus.Desc) {
	// Unchecked: the labels depend on the spec and the members.
}

func (r reader) Collect(ch chan<- prometheus.Metric) {
	n, f := r.n, figures(ch)
	s := n.m.Group().Stats()
	f.gauge(raftLeads, yes(s.State.Mine))
	f.gauge(raftTerm, float64(s.State.Term))
	f.gauge(raftCommit, float64(s.Commit))
	f.gauge(raftApplied, float64(s.Applied))
	f.gauge(raftFsync, s.FsyncP99.Seconds())
	late, _ := n.late.Quantile(n.m.Now(), 0.999)
	f.gauge(loopLate, late.Seconds())
	for what, v := range n.gate.Stats() {
		f.count(gatePackets, v, what)
	}
	drops, malformed := n.m.Drops()
	f.count(framesDropped, drops)
	f.count(framesMalformed, malformed)
	f.count(connectionsTold, n.conns.Told())
	for _, s := range n.list() {
		if len(s.Addresses) > 0 {
			f.gauge(connections, float64(n.conns.Count(s.No)), s.Name)
		}
		f.stream(s)
	}
	st, err := n.operator.Status(context.Background(), api.StatusQuery{Local: true})
	if err != nil {
		return // the daemon is ending
	}
	self := n.dir.Identity.Name
	f.gauge(nodeInfo, 1, n.cfg.Version, self, st.Cluster.Name, st.Cluster.Profile)
	if st.Cluster.LeaseMs >= 0 { // unknown until the log has been read
		f.gauge(leaseLength, st.Cluster.LeaseMs.D().Seconds())
	}
	f.gauge(quorumNow, yes(st.Cluster.Quorum))
	for _, m := range st.Members {
		f.gauge(memberUp, yes(m.Name == self || m.State != api.MemberSilent && m.State != api.MemberDown), m.Name, m.Role)
		f.links(m)
	}
	for i := range st.Services {
		v := &st.Services[i]
		role := "none"
		switch self {
		case v.Active:
			role = "active"
		case v.Standby:
			role = "standby"
		}
		for _, one := range []string{"active", "standby", "none"} {
			f.gauge(serviceRole, yes(one == role), v.Name, one)
		}
		n.siteFigures(f, v)
		if v.State == api.StateAway { // a rule over both sites must see the holder's figures only
			continue
		}
		f.gauge(serviceProtected, map[string]float64{api.Protected: 1, api.Degraded: 0.5}[v.Protection], v.Name)
		f.gauge(serviceEpoch, float64(v.Epoch), v.Name)
		f.regions(v)
		n.volumeFigures(f, v)
		if role == "active" {
			f.gauge(leaseRemaining, v.LeaseRemainingMs.D().Seconds(), v.Name)
		}
	}
	bySeverity := map[string]int{"info": 0, "warn": 0, "crit": 0}
	for _, a := range st.Alarms {
		bySeverity[a.Severity]++
	}
	for severity, k := range bySeverity {
		f.gauge(alarmsNow, float64(k), severity)
	}
}

// handler answers GET /metrics.
func (m *metrics) handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 2, Timeout: 5 * time.Second})
}

// serveMetrics answers over HTTP on a loopback address, if one is configured: the figures tell much about the machine, and HTTP does not know
// who asks.
func (n *Node) serveMetrics(ctx context.Context) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", n.metrics.handler())
	return operate.ServeHTTP(ctx, "--metrics", n.cfg.Metrics, mux)
}

// checkMetrics refuses an address that is not of this machine alone.
func checkMetrics(addr string) error {
	if addr == "" {
		return nil
	}
	ap, err := netip.ParseAddrPort(addr)
	if err != nil || !ap.Addr().IsLoopback() {
		return fmt.Errorf("--metrics %s: choose a loopback address and a port, as 127.0.0.1:9743; let a proxy with TLS in front of it serve others", addr)
	}
	return nil
}
