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
	nodeInfo         = prometheus.NewDesc("hanode_info", "Always 1. The labels identify the node and its version.", []string{"version", "node", "cluster", "profile"}, nil)
	serviceRole      = prometheus.NewDesc("hanode_service_role", "1 for this node's role in the service (active, standby or none), 0 for the other roles.", []string{"service", "role"}, nil)
	serviceProtected = prometheus.NewDesc("hanode_service_protected", "1 if the service is protected against the next failure, 0.5 if it is degraded, 0 if it is down.", []string{"service"}, nil)
	serviceEpoch     = prometheus.NewDesc("hanode_service_epoch", "Current epoch of the service, as seen by this node.", []string{"service"}, nil)
	leaseLength      = prometheus.NewDesc("hanode_lease_seconds", "Lease duration of the current timing profile.", nil, nil)
	leaseRemaining   = prometheus.NewDesc("hanode_lease_remaining_seconds", "Time remaining on the service's lease. Reported by the active node only.", []string{"service"}, nil)
	raftLeads        = prometheus.NewDesc("hanode_raft_leader", "1 if this node is the Raft leader.", nil, nil)
	raftTerm         = prometheus.NewDesc("hanode_raft_term", "Current Raft term. It increases with every election.", nil, nil)
	raftCommit       = prometheus.NewDesc("hanode_raft_commit_index", "Index of the latest committed Raft log entry, as seen by this node.", nil, nil)
	raftApplied      = prometheus.NewDesc("hanode_raft_applied_index", "Index of the latest Raft log entry applied on this node.", nil, nil)
	raftFsync        = prometheus.NewDesc("hanode_raft_fsync_p99_seconds", "99th percentile latency of the last 512 durable writes to the Raft log.", nil, nil)
	loopLate         = prometheus.NewDesc("hanode_lateness_p999_seconds", "99.9th percentile of the timer delay in the daemon's decision loop over the last 5 minutes.", nil, nil)
	memberUp         = prometheus.NewDesc("hanode_member_up", "1 if the member is reachable, as seen by this node.", []string{"member", "role"}, nil)
	linkUp           = prometheus.NewDesc("hanode_link_up", "1 if the link to the member works in both directions.", []string{"member", "address", "from"}, nil)
	linkRTT          = prometheus.NewDesc("hanode_link_rtt_seconds", "Smoothed round-trip time of the link.", []string{"member", "address", "from"}, nil)
	gatePackets      = prometheus.NewDesc("hanode_gate_packets_total", "Packets processed by the kernel packet gate, by result: `dropped_ipv4`, `dropped_ipv6`, `dropped_arp`, `dropped_nd` or `passed` (eBPF only). In addition, `mended` counts repairs of the gate, and `uncovered` is 1 while the gate is incomplete.", []string{"what"}, nil)
	alarmsNow        = prometheus.NewDesc("hanode_alarms", "Number of active alarms on this node.", []string{"severity"}, nil)
	quorumNow        = prometheus.NewDesc("hanode_quorum", "1 if this node can reach a majority of the voters.", nil, nil)
	framesDropped    = prometheus.NewDesc("hanode_frames_dropped_total", "Cluster messages dropped because the decision loop did not process them in time.", nil, nil)
	connections      = prometheus.NewDesc("hanode_connections", "Client TCP connections to the service's virtual IPs. A standby reports the count that it received from the active node.", []string{"service"}, nil)
	connectionsTold  = prometheus.NewDesc("hanode_connections_told_total", "Client connections that this node reset after a takeover.", nil, nil)
	framesMalformed  = prometheus.NewDesc("hanode_frames_malformed_total", "Messages from other members that could not be decoded.", nil, nil)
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
		renew: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "hanode_renew_round_trip_seconds", Help: "Time from sending a lease renewal to receiving a voter's response.",
			Buckets: []float64{.0002, .0005, .001, .002, .005, .01, .025, .05, .1, .25}}),
		moves: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "hanode_service_moves_total", Help: "Number of times the service was granted to a node since this daemon started, by kind, such as failover, switchover, failback, start or return."},
			[]string{"service", "kind"})}
	m.registry.MustRegister(m.renew, reader{n})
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
		n.metrics.moves.WithLabelValues(s.Name, "failover") // increase() misses a series that first appears with the value 1
	}
	n.metrics.moves.Collect(ch)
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
		n.archiveFigures(f, v)
		jobFigures(f, v)
		if v.State == api.StateAway { // a rule over both sites must see the holder's figures only
			continue
		}
		f.protection(v)
		f.regions(v)
		n.volumeFigures(f, v)
		if role == "active" {
			f.gauge(leaseRemaining, v.LeaseRemainingMs.D().Seconds(), v.Name)
		}
	}
	n.availabilityFigures(f)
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
		return fmt.Errorf("invalid --metrics %s: use a loopback address and a port, such as 127.0.0.1:9743; for remote access, put a TLS proxy in front of it", addr)
	}
	return nil
}

// protection omits what is unknown, because 0 would mean that the service is down.
func (f figures) protection(v *api.Service) {
	if v.Protection != api.ProtectionUnknown {
		f.gauge(serviceProtected, map[string]float64{api.Protected: 1, api.Degraded: 0.5}[v.Protection], v.Name)
	}
	if !v.Provisional {
		f.gauge(serviceEpoch, float64(v.Epoch), v.Name)
	}
}
