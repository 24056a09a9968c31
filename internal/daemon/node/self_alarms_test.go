package node

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/member"
)

// alarmOnlyNode returns a node named a that has only what it needs to raise alarms.
func alarmOnlyNode() *Node {
	log := slog.New(slog.DiscardHandler)
	return &Node{log: log, dir: &member.Dir{Identity: member.Identity{Name: "a"}},
		alerts: notify.New(notify.Config{Now: rt.Now, Log: log})}
}

func TestTheCertificateAlarmEscalatesTowardsExpiry(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		left           time.Duration
		severity, text string
	}{
		{29 * day, "", ""},
		{29*day - time.Second, alarm.Info, "in 28 days"},
		{7 * day, alarm.Info, "in 7 days"},
		{7*day - time.Second, alarm.Warn, "in 6 days"},
		{day, alarm.Warn, "in 1 day and"},
		{day - time.Second, alarm.Crit, "within a day"},
		{0, alarm.Crit, "has expired"},
	} {
		severity, text := certAlarm(api.Cert{LeftMs: api.Ms(c.left)})
		if severity != c.severity || !strings.Contains(text, c.text) {
			t.Errorf("%v left: got %q, %q, want %q, %q", c.left, severity, text, c.severity, c.text)
		}
	}
}

func TestAServiceWithoutCgroupsRaisesNoGuard(t *testing.T) {
	n := alarmOnlyNode()
	if err := n.guardAdd(hostedWith(t, cluster.ServiceSpec{Name: "web"})); err != nil {
		t.Fatal(err)
	}
	if got := n.standing(); len(got) != 1 || got[0].Code != alarm.NoGuard.Code || got[0].Object != "web" {
		t.Errorf("the alarms are %+v, want no-guard for web", got)
	}
}

func TestTheLateAlarmLastsWhileTheRaftDiskIsStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := alarmOnlyNode()
		go n.examine(t.Context())
		n.conscience.onDisk(true)
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if got := n.standing(); len(got) != 1 || got[0].Code != alarm.Late.Code || got[0].Object != "a" {
			t.Errorf("the alarms are %+v, want late for a", got)
		}
		n.conscience.onDisk(false)
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if got := n.standing(); len(got) != 0 {
			t.Errorf("the alarms after the stall are %+v", got)
		}
	})
}
