package node

import (
	"log/slog"
	"testing"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/base/rt"
)

func TestAlarmsAboutAMemberEndWithItsRemoval(t *testing.T) {
	n := &Node{log: slog.New(slog.DiscardHandler), alerts: notify.New(notify.Config{Now: rt.Now})}
	n.raise(alarm.CertExpires, "b", "ends in 5 days")
	n.raise(alarm.CertExpires, "c", "ends in 5 days")
	n.raise(alarm.Gate, "b", "of a service named b")
	n.forgetMembers([]string{"a", "c"})
	for _, a := range n.standing() {
		if a.Code == alarm.CertExpires.Code && a.Object == "b" {
			t.Errorf("it stands after b was removed: %+v", a)
		}
	}
	if l := n.standing(); len(l) != 2 {
		t.Errorf("of the two others there stand %+v", l)
	}
}
