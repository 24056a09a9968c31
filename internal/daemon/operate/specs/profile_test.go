package specs

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/daemon/membership"
)

func TestAShortLeaseWithoutEvidenceCausesAWarning(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		profile                   string
		lateness, observed, fsync time.Duration
		want                      string
	}{
		{"ultrafast", 0, 0, 0, "timer lateness has not been measured yet on a"},
		{"ultrafast", ms, time.Minute, ms, "heartbeat delays have not been measured"},
		{"ultrafast", ms, time.Hour, 30 * ms, "the disk of a takes 30 ms"},
		{"ultrafast", ms, time.Hour, ms, ""},
		{"fastest", 0, 0, 0, "timer lateness"},
		{"fastest", ms, 0, ms, ""},
		{"normal", 0, 0, 0, ""},
	} {
		next := &cluster.Spec{Profile: c.profile}
		members := []membership.Fitness{{Name: "a", Known: true, Realtime: true, EBPF: true, Lateness: c.lateness, Observed: c.observed, Fsync: c.fsync}}
		refused, warned := unkept(next, nil, members)
		if len(refused) > 0 || (len(warned) == 0) != (c.want == "") || len(warned) > 0 && !strings.Contains(warned[0].What, c.want) {
			t.Errorf("%+v: refused %v, warned %v", c, refused, warned)
		}
		if _, warned := unkept(next, next, members); len(warned) > 0 {
			t.Errorf("%+v: an unchanged profile causes %v", c, warned)
		}
	}
}
