package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/member"
)

func TestAlarmsOfTheRaftStoreAlertsAndReplicasBeginAndEnd(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	n := &Node{log: log, dir: &member.Dir{Identity: member.Identity{Name: "a"}}, alerts: notify.New(notify.Config{Now: rt.Now, Log: log})}
	wantAlarms := func(kinds ...*alarm.Kind) {
		t.Helper()
		got, want := map[string]bool{}, map[string]bool{}
		for _, a := range n.standing() {
			got[a.Code] = true
		}
		for _, k := range kinds {
			want[k.Code] = true
		}
		if !maps.Equal(got, want) {
			t.Errorf("the alarms are %v, want %v", got, want)
		}
	}
	n.onRaftAlarm(raft.Alarm{Kind: raft.AlarmSetBack, Member: "b"})
	n.onRaftAlarm(raft.Alarm{Kind: raft.AlarmStalled})
	wantAlarms(alarm.SetBack, alarm.StoreStalled)
	n.onRaftAlarm(raft.Alarm{Kind: raft.AlarmReplaced, Member: "b"})
	n.onRaftAlarm(raft.Alarm{Kind: raft.AlarmHopeless})
	if wantAlarms(alarm.StoreStalled, alarm.StoreHopeless); !n.logStall.get().Lasting {
		t.Error("the stall does not count as lasting")
	}
	n.onRaftAlarm(raft.Alarm{Kind: raft.AlarmRecovered})
	n.alertBroken("pager", errors.New("no modem"))
	n.raise(alarm.Lag, "db", "b is behind")
	n.clearCopy("web")
	wantAlarms(alarm.AlertBroken, alarm.Lag)
	n.alertBroken("pager", nil)
	n.clearCopy("db")
	n.onRaftAlarm(raft.Alarm{Kind: raft.AlarmDiskFull})
	n.onRaftAlarm(raft.Alarm{Kind: raft.AlarmBallast})
	wantAlarms(alarm.StoreDiskFull, alarm.StoreBallast)
}

func TestMetricsOfJobsAndRegionsLeaveOutWhatIsUnknown(t *testing.T) {
	var db api.Service
	if err := json.Unmarshal([]byte(`{"jobs": [{}, {}, {"last_success": {}}], "regions": [{}, {}]}`), &db); err != nil {
		t.Fatal(err)
	}
	for i := range db.Jobs {
		db.Jobs[i].Name = fmt.Sprint(i)
	}
	db.Jobs[0].Elsewhere, db.Jobs[1].Overdue, db.Jobs[2].Failing = true, true, true
	db.Jobs[2].LastSuccess.Started, db.Jobs[2].LastSuccess.Ended = api.At(time.Unix(100, 0)), api.At(time.Unix(107, 0))
	db.Regions[0].Name, db.Regions[0].AgeMs = "a", -1
	db.Regions[1].Name, db.Regions[1].State, db.Regions[1].SizeBytes, db.Regions[1].AgeMs = "b", "all", 64, api.Ms(2*time.Second)

	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.CollectorFunc(func(f chan<- prometheus.Metric) {
		jobFigures(f, &db)
		figures(f).regions(&db)
	}))
	families, err := registry.Gather()
	got := map[string][]float64{}
	for _, family := range families {
		name := strings.TrimPrefix(family.GetName(), "hanode_")
		for _, m := range family.Metric {
			got[name] = append(got[name], m.Gauge.GetValue())
		}
	}
	want := map[string][]float64{"job_running": {0, 0}, "job_overdue": {1, 0}, "job_failed": {1},
		"job_last_success_timestamp_seconds": {100}, "job_last_success_duration_seconds": {7},
		"region_protected": {0, 1}, "region_bytes": {0, 64}, "region_age_seconds": {2}}
	if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v (%v), want %v", got, err, want)
	}
}
