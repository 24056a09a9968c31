package node

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication/server"
)

// collected are figures that a function tells.
type collected func(ch chan<- prometheus.Metric)

func (collected) Describe(chan<- *prometheus.Desc)      {}
func (c collected) Collect(ch chan<- prometheus.Metric) { c(ch) }

func TestTheFiguresOfVolumesSayHowFarCopiesAreAndHowLongWritersWait(t *testing.T) {
	counts := make([]uint64, 24)
	counts[2], counts[6], counts[7], counts[23] = 1, 10, 5, 2
	st := server.Status{Role: "active", Pos: cluster.Position{Epoch: 1, Gen: 2, Seq: 900}, Own: cluster.Copy{Member: 1},
		Replicas: []cluster.Copy{{Member: 2, LagOps: 30, LagBytes: 4096, LagMs: 1500}},
		Volumes:  []server.Volume{{Name: "data", Ops: 880, WriteBytes: 1 << 20, Acks: server.Times{Counts: counts, SumUs: 2500}, Syncs: server.Times{Counts: counts, SumUs: 1}}}}
	names := map[cluster.MemberNo]string{1: "a", 2: "b"}
	text := func() string {
		reg := prometheus.NewRegistry()
		reg.MustRegister(collected(func(ch chan<- prometheus.Metric) { figures(ch).copies("db", &st, names) }))
		w := httptest.NewRecorder()
		promhttp.HandlerFor(reg, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
		return w.Body.String()
	}
	got := text()
	for _, want := range []string{
		`hanode_volume_position{service="db"} 900`,
		`hanode_volume_lag_operations{member="b",service="db"} 30`,
		`hanode_volume_lag_bytes{member="b",service="db"} 4096`,
		`hanode_volume_lag_seconds{member="b",service="db"} 1.5`,
		`hanode_volume_written_bytes_total{service="db",volume="data"} 1.048576e+06`,
		`hanode_volume_operations_total{service="db",volume="data"} 880`,
		"# TYPE hanode_volume_ack_seconds histogram",
		`hanode_volume_ack_seconds_bucket{service="db",volume="data",le="3.2e-05"} 1`,
		`hanode_volume_ack_seconds_bucket{service="db",volume="data",le="6.4e-05"} 11`,
		`hanode_volume_ack_seconds_bucket{service="db",volume="data",le="0.000128"} 16`,
		`hanode_volume_ack_seconds_bucket{service="db",volume="data",le="4.194304"} 16`,
		`hanode_volume_ack_seconds_bucket{service="db",volume="data",le="+Inf"} 18`,
		`hanode_volume_ack_seconds_sum{service="db",volume="data"} 0.0025`,
		`hanode_volume_ack_seconds_count{service="db",volume="data"} 18`,
		`hanode_volume_sync_seconds_count{service="db",volume="data"} 18`,
	} {
		if !strings.Contains(got, want+"\n") {
			t.Errorf("%s is missing", want)
		}
	}
	if strings.Contains(got, "resync") {
		t.Error("there is no resync")
	}
	st = server.Status{Role: "standby", Own: cluster.Copy{Member: 2, Resync: &cluster.Resync{DoneBytes: 10, TotalBytes: 40}}}
	got += text()
	for _, want := range []string{`hanode_volume_resync_done_bytes{member="b",service="db"} 10`, `hanode_volume_resync_total_bytes{member="b",service="db"} 40`} {
		if !strings.Contains(got, want+"\n") {
			t.Errorf("%s is missing", want)
		}
	}
	if t.Failed() {
		t.Log(got)
	}
}

func TestMetricsOmitWhatIsUnknownBeforeAdmission(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		exported := func(protection string, provisional bool) (names string) {
			v := &api.Service{Name: "db", Protection: protection, Provisional: provisional, Volumes: []api.Volume{{Copies: []api.Copy{{Member: "a"}}}}}
			reg := prometheus.NewRegistry()
			reg.MustRegister(collected(func(ch chan<- prometheus.Metric) {
				figures(ch).protection(v)
				n.volumeFigures(ch, v)
			}))
			families, err := reg.Gather()
			r.must(err)
			for _, f := range families {
				names += " " + f.GetName()
			}
			return names
		}
		r.equal("admitted", exported(api.Degraded, false), " hanode_service_epoch hanode_service_protected hanode_volume_in_sync")
		r.equal("replaying the log", exported(api.ProtectionUnknown, true), "")
		r.equal("started without a quorum", exported(api.Down, true), " hanode_service_protected")
	})
}
