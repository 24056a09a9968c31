package service

import (
	"log/slog"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
)

func TestTheServiceOfAFullDiskGoesOnlyWhenThatLasts(t *testing.T) {
	var d Needs
	now := cluster.Instant(1e9)
	if !d.SetFull(now, "full") || d.noRoom(now.Add(LookAgain)) != "" {
		t.Error("it would go before the standby has checked its own disk")
	}
	if now = now.Add(fullLasts); d.noRoom(now) != "full" {
		t.Error("it stays for ever")
	}
	if !d.SetFull(now, "") || d.noRoom(now) != "" || d.SetFull(now, "") {
		t.Error("there is room again")
	}
}

// Half a second later would be too late: this node would have been called a standby that is ready, which lacks what the service has just failed for.
func TestANodeOnWhichAServiceFailsLooksAtOnceForWhatIsMissing(t *testing.T) {
	s, wake := &Runner{No: 1, Name: "web", w: World{Now: func() cluster.Instant { return 1 }, Step: func(decide.Event) {}, Log: slog.New(slog.DiscardHandler)}}, make(chan struct{}, 1)
	s.terms.Store(&cluster.ServiceSpec{Name: "web"})
	s.Needs.WakeBy(wake)
	s.noteFailure("check question: no such file", "failover")
	s.noteFailure("check question: no such file", "failover") // nobody waits for who looks
	select {
	case <-wake:
	default:
		t.Error("the node is not told")
	}
}

func TestFastDetectionReportsALostLinkSooner(t *testing.T) {
	for _, fast := range []bool{false, true} {
		var d Needs
		now := cluster.Instant(1e9)
		d.setFast(fast)
		d.SetNetwork(now, true, "no carrier")
		if why, _ := d.CutOff(now.Add(cluster.FastLinkLost)); (why != "") != fast {
			t.Errorf("fast %v: %q", fast, why)
		}
	}
}

func TestALostOrRestoredLinkCountsOnlyWhenItLasts(t *testing.T) {
	var d Needs
	for i, c := range []struct{ seen, cutOff, forTakeover string }{ // one per second
		{"down", "", "down"}, {"down", "", "down"}, {"down", "down", "down"},
		{"", "", "down"}, {"", "", "down"}, {"", "", ""},
	} {
		now := cluster.Instant(0).Add(time.Hour + time.Duration(i)*time.Second)
		d.SetNetwork(now, true, c.seen)
		if why, _ := d.CutOff(now); why != c.cutOff || d.ForTakeover(now) != c.forTakeover {
			t.Errorf("after %d s: got %q and %q, want %+v", i, why, d.ForTakeover(now), c)
		}
	}
}

func TestTheSpecDecidesHowSoonALostLinkIsAnOutage(t *testing.T) {
	withRig(t, "fast", func(r *rig) {
		r.serve()
		r.Needs.SetNetwork(r.w.Now(), true, "no carrier")
		if time.Sleep(cluster.FastLinkLost); r.WhyDown() != "no carrier" {
			r.t.Errorf("with fast detection, the cause is %q", r.WhyDown())
		}
		if r.change(func(s *cluster.ServiceSpec) { s.Detection = "" }); r.WhyDown() != "" {
			r.t.Errorf("with normal detection, the cause is %q", r.WhyDown())
		}
	})
}

func TestAFullDiskIsReportedToTheCore(t *testing.T) {
	withRig(t, "data", func(r *rig) {
		r.serve()
		for _, c := range []struct{ seen, leave string }{{"full", ""}, {"full", "full"}, {"", ""}} {
			if r.NoteFull(c.seen); r.health.Leave != c.leave {
				r.t.Errorf("%+v: the health is %+v", c, r.health)
			}
			time.Sleep(fullLasts)
		}
	})
}
