package data

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/replication/server"
)

func TestAScrubThatCouldNotCompareAnImageClearsNoAlarm(t *testing.T) {
	for _, c := range []struct {
		layout    string
		undecided int
		clears    bool
	}{{"image", 1, false}, {"image", 0, true}, {"", 1, true}} {
		cleared := false
		v := &Copy{Config: Config{World: World{Log: slog.New(slog.DiscardHandler), Clear: func(*alarm.Kind, string) { cleared = true }}}}
		v.scrubbed(&cluster.VolumeSpec{Name: "data", Layout: c.layout}, &server.Verified{Undecided: c.undecided})
		if cleared != c.clears {
			t.Errorf("layout %q with %d changing files: cleared is %v", c.layout, c.undecided, cleared)
		}
	}
}

func TestAScrubIntervalBelowAMinuteIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.spec.Volumes[0].Scrub, r.status.Own = 2*time.Second, cluster.Copy{State: "following", Good: true}
		r.run()
		r.pass(4 * time.Second)
		r.want(server.OrderVerify)
	})
}
